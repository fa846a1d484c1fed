"""Makes up values that fit the schema of a field.

A made-up text has the field's name, as `test-service-labels` does. So a child that lacks it shows
which field was lost.
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import suppress
from math import inf
from typing import Any, Final

from conclave.tools.explore.properties import known_types
from conclave.tools.explore.properties.desired import MARK
from conclave.tools.kube.client import Document

NAME_MAX: Final = 40
"""With a suffix, a name is still a valid DNS label."""
ENUM_MAX: Final = 3
TEXT: Final = {"type": "string"}
NUMBERS: Final = {"port$": 18_000, "(user|group|uid|gid)$": 1_200, "seconds$": 40}
"""By a field's name: the number after which its values begin."""
USUAL_TEXTS: Final = {
    "image$": ("example.com/test/image:1", "example.com/test/image:2"),
    "version$": ("1.2.3", "1.2.4", "v1.2.3", "v1.2.4"),
    "cpu": ("201m", "202m"),
    "memory": ("1201Mi", "1202Mi"),
    "size|storage|capacity|request$|limit$": ("21Gi", "22Gi"),
    "duration|timeout|interval|period|ttl|delay": ("41s", "42s"),
    "schedule|cron": ("1 0 * * *", "2 0 * * *"),
    "ur[il]$|endpoint$": ("https://one.example", "https://two.example"),
    "cidrs?$|ranges?$": ("192.0.2.0/25", "192.0.2.128/25"),
    "ips?$|^ipv4$": ("192.0.2.1", "192.0.2.2"),
    "email$": ("one@example.com", "two@example.com"),
    "path$|dir$": ("/test/one", "/test/two"),
    "^date-time$": ("2001-01-01T00:00:00Z", "2002-01-01T00:00:00Z"),
    "^number$": ("1", "2"),
}
"""By a field's name or format. All are tried if a schema has a pattern."""
BASE64: Final = re.compile(r"(?:[A-Za-z0-9+/]{4})+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
LAST_NUMBER: Final = re.compile(r"([0-9]{1,9})([A-Za-z%]{0,2})$")


def mark_of(names: Sequence[str]) -> str:
    """Return the text that stands for the field with this path."""
    words = re.findall("[a-z0-9]+", "-".join(it for it in names if it != "spec").lower())
    while words[1:] and len("-".join(words)) > NAME_MAX:
        del words[0]
    return MARK + "-".join(words)[:NAME_MAX]


def values_for(
    names: Sequence[str], schema: Document, old: Any = None, parent: Document | None = None
) -> list[Any]:
    """Return other values for a field, the most promising first; [] = none is known.

    Args:
        names: its path.
        old: its value; None = it is absent.
    """
    found = list[Any]()
    for value in _candidates(names, schema, old, parent or {}):
        if value != old and value not in found and _fits(value, schema):
            found.append(value)
    return found[: ENUM_MAX if "enum" in schema else 2]


def required_values(names: Sequence[str], schema: Document) -> Document:
    """Return the smallest valid object, as far as values are known."""
    found: Document = {}
    for name in schema.get("required") or ():
        inner = (schema.get("properties") or {}).get(name, {})
        if "default" in inner:
            continue
        if values := values_for([*names, name], inner, None, schema):
            found[name] = values[0]
    return found


def _candidates(
    names: Sequence[str], schema: Document, old: Any, parent: Document
) -> Sequence[Any]:
    if "enum" in schema:
        return [each for each in schema["enum"] if each not in (None, "")]
    if known_types.is_whole(schema):
        return known_types.whole_values(schema, mark_of(names))
    named = known_types.named_values(names, parent)
    if named is not None and all(_has_type(each, schema) for each in named):
        return named
    match schema.get("type"):
        case "boolean":
            return [True, False]
        case "integer" | "number":
            return _numbers(names[-1], schema, old)
        case "array":
            items = values_for(names, schema.get("items") or {}, None, parent)
            return [[*(old or ()), each] for each in items if each not in (old or ())]
        case "object":
            return _objects(names, schema, old or {})
        case "string":
            return list(_texts(names, schema, old))
    if not schema.get("x-kubernetes-int-or-string"):
        return []
    if "pattern" in schema or isinstance(old, str):  # a quantity, or a percentage
        return [each for each in _texts(names, schema, old) if each[0].isdigit()]
    return _numbers(names[-1], schema, old)


def _numbers(name: str, schema: Document, old: Any) -> list[int]:
    """Some sizes must be odd, and some numbers are at their maximum."""
    usual = (first for end, first in NUMBERS.items() if re.search(end, name.lower()))
    base = int(next(usual, max(0, schema.get("minimum", 0))) if old is None else old)
    return [base + 1, base + 2, base - 1]


def _texts(names: Sequence[str], schema: Document, old: str | int | None) -> Iterator[str]:
    name, mark, text = names[-1].lower(), mark_of(names), "" if old is None else str(old)
    if schema.get("format") == "byte" or ("data" in names and BASE64.fullmatch(text)):
        yield from (b64encode(f"{mark}-{n}".encode()).decode() for n in (1, 2))
    elif number := LAST_NUMBER.search(text):  # a version, a quantity or a duration
        yield from (f"{text[: number.start()]}{int(number[1]) + n}{number[2]}" for n in (1, 2))
    elif text:
        yield from (f"{text}-{MARK}{n}" for n in (1, 2))
    elif name.endswith(("config", "conf")):  # most formats of such a file have this comment
        yield from (f"# {mark}-{n}" for n in (1, 2))
    for pattern, texts in USUAL_TEXTS.items():
        if re.search(pattern, schema.get("format", name)):
            yield from texts
    yield from (f"{mark}-1", f"{mark}-2", "one", "two")
    if "pattern" in schema:
        yield from (text for texts in USUAL_TEXTS.values() for text in texts)


def _objects(names: Sequence[str], schema: Document, old: Document) -> list[Document]:
    """A map gets another key. Any other object has its required fields, or else its name."""
    mark, entry = mark_of(names), schema.get("additionalProperties")
    if not (fields := schema.get("properties")):
        inner = entry if isinstance(entry, dict) and "type" in entry else TEXT
        values = ["one", "two"] if inner == TEXT else values_for([*names, "value"], inner)
        return [{**old, mark: each} for each in values]
    least = required_values(names, schema)
    if known_types.is_container(schema):
        return [least | {"name": mark, "image": each} for each in USUAL_TEXTS["image$"]]
    if "name" not in fields:
        return [least]
    return [least | {"name": each} for each in values_for([*names, "name"], fields["name"])]


def _has_type(value: Any, schema: Document) -> bool:
    return schema.get("type") == ("object" if isinstance(value, dict) else "string")


def _fits(value: Any, schema: Document) -> bool:
    """The API server checks the other rules, such as those in CEL."""
    if isinstance(value, str):
        if not schema.get("minLength", 0) <= len(value) <= schema.get("maxLength", inf):
            return False
        with suppress(re.error):  # Go has some syntax that Python lacks
            return bool(re.search(schema.get("pattern", ""), value))
    elif isinstance(value, int | float) and not isinstance(value, bool):
        return bool(schema.get("minimum", 0) <= value <= schema.get("maximum", inf))
    return True

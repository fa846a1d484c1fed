"""Proposes numbers and texts for a field, the most promising first.

A made-up text has the field's name, as `test-service-labels` does. So a child that lacks it shows
which field was lost.
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Iterator, Sequence
from fractions import Fraction
from math import inf
from typing import Any, Final

from conclave.tools.explore.guesses import field_names
from conclave.tools.explore.properties.desired import MARK
from conclave.tools.explore.properties.schema import patterns
from conclave.tools.kube.client import Document

NAME_MAX: Final = 40
"""With a suffix, a name is still a valid DNS label."""
DIGITS: Final = range(1, 10)
"""A field needs two values. A list of unique items may need more."""
FORMATS: Final = {
    "bsonobjectid": "00000000000000000000000{}",
    "cidr": "192.0.2.{}/32",
    "date": "200{}-01-01",
    "datetime": "200{}-01-01T00:00:00Z",
    "duration": "4{}s",
    "email": "test-{}@example.com",
    "hexcolor": "#00000{}",
    "hostname": "test-{}.example",
    "ipv4": "192.0.2.{}",
    "ipv6": "2001:db8::{}",
    "mac": "02:00:00:00:00:0{}",
    "rgbcolor": "rgb(0,0,{})",
    "uri": "https://test-{}.example",
    "uuid": "00000000-0000-4000-8000-00000000000{}",
    "uuid3": "00000000-0000-3000-8000-00000000000{}",
    "uuid4": "00000000-0000-4000-8000-00000000000{}",
    "uuid5": "00000000-0000-5000-8000-00000000000{}",
}
"""Formats that the API server checks, without their hyphens. A digit completes each text."""
BASE64: Final = re.compile(r"(?:[A-Za-z0-9+/]{4})+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
LAST_NUMBER: Final = re.compile(r"([0-9]{1,9})([A-Za-z%]{0,2})$")


def mark_of(names: Sequence[str]) -> str:
    """Return the text that stands for the field with this path."""
    words = re.findall("[a-z0-9]+", "-".join(it for it in names if it != "spec").lower())
    while words[1:] and len("-".join(words)) > NAME_MAX:
        del words[0]
    return MARK + "-".join(words)[:NAME_MAX]


def numbers(name: str, schema: Document, old: Any) -> Iterator[float]:
    """Yield the next two first, because some sizes must be odd. A number is negative only if the
    schema or the sample shows that it may be."""
    low, high = schema.get("minimum", -inf), schema.get("maximum", inf)
    start = old if isinstance(old, int | float) else field_names.usual_number(name)
    start = min(max(low, start), high)
    step = Fraction(str(schema.get("multipleOf") or 1))
    base = Fraction(str(start)) // step
    found = [(base + each) * step for each in (1, 2, -1, 0, *DIGITS[2:], -2)]
    if schema.get("type") == "number" and high - low < inf:  # as a ratio between 0 and 1
        found += (Fraction(f"{low + (high - low) / each:.12g}") for each in (2, 4))
    for each in found:
        if each >= 0 or start < 0 or high <= 0 or "minimum" in schema:
            yield int(each) if each.denominator == 1 else float(each)


def texts(names: Sequence[str], schema: Document, old: Any) -> Iterator[str]:
    """Yield texts of the schema's format, or else texts that resemble the old one or the name."""
    mark, text = mark_of(names), "" if old is None else str(old)
    form, length_min = schema.get("format", ""), schema.get("minLength", 0)
    if template := FORMATS.get(form.replace("-", "")):
        if text and form in ("uri", "duration"):  # the operator may need the scheme or the unit
            yield from _successors(text)
        yield from map(template.format, DIGITS)
    elif form == "byte" or (field_names.may_hold_base64(names) and BASE64.fullmatch(text)):
        for stem in (f"{mark}-".ljust(length_min * 3 // 4 - 1, "x"), ""):
            yield from (b64encode(f"{stem}{n}".encode()).decode() for n in DIGITS)
    if not template and form != "byte":
        yield from _successors(text) if text else field_names.file_contents(names[-1], mark)
        yield from field_names.usual_texts(form or names[-1])
        yield from (f"{mark}-1", f"{mark}-2", "one", "two")
        if "pattern" in schema:
            yield from (each for usual in field_names.USUAL_TEXTS.values() for each in usual)
        stem = f"{mark}-".ljust(length_min - 1, "x")
        yield from (f"{stem[: schema.get('maxLength', len(stem) + 1) - 1]}{n}" for n in DIGITS)
    if "pattern" in schema:
        yield from filter(None, patterns.texts_for(schema["pattern"], length_min))


def _successors(text: str) -> list[str]:
    if number := LAST_NUMBER.search(text):  # a version, a quantity or a duration
        return [f"{text[: number.start()]}{int(number[1]) + n}{number[2]}" for n in (1, 2)]
    return [f"{text}-{MARK}{n}" for n in (1, 2)]

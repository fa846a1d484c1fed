"""Translates etcd's configuration file to flags. Pure.

    name: m1                           --name=m1
    log-outputs: [stderr, a.log]       --log-outputs=stderr,a.log
    client-transport-security:         --cert-file=c.pem
      cert-file: c.pem
    peer-transport-security:           --peer-cert-file=p.pem
      cert-file: p.pem

As in etcd, keys count in any letter case, and those without a value are ignored. So is an empty
text, which templates write for a variable that is not set. Unlike in etcd, an unknown key is
refused if it has a value that may have been meant to restrict access.

Source: etcd etcd.conf.yml.sample, server/embed/config.go (configFromFile, securityConfig);
go-yaml v2 (resolve.go).
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import yaml

from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import ValueType, current_name
from conclave.node.flags.flag_table import FLAGS, SECTIONS
from conclave.node.flags.restrictions import RESTRICTIONS, WORDS, misspelt, unknown
from conclave.spelling import meant
from conclave.transport.text_file import BadText
from conclave.transport.yaml_tree import BadYaml, parse_yaml, yaml_text

_SECTIONS: Final = {"client-transport-security": "", "peer-transport-security": "peer-"}
"""Section → prefix of its flags."""
_KEYS: Final = (
    *("cert-file", "key-file", "client-cert-file", "client-key-file", "auto-tls"),
    *("client-cert-auth", "trusted-ca-file", "allowed-cn", "allowed-hostname"),
    "skip-client-san-verification",
)
"""The keys that etcd has in both sections."""
_ELSEWHERE: Final = {
    "allowed-cn": "client-cert-allowed-cn",
    "allowed-hostname": "client-cert-allowed-hostname",
    "peer-allowed-hostname": "peer-cert-allowed-hostname",
    "peer-allowed-cn": "peer-cert-allowed-cn",
}
"""Keys of sections whose flags have another name."""
_OF_SECURITY: Final = frozenset(flag.name for flag in SECTIONS["Security"])
_NOT_SETTINGS: Final = frozenset({"help", "h", *(flag.name for flag in SECTIONS["Program"])})
_NO_DEFAULT_IF_EMPTY: Final = ("name", "initial-cluster", "initial-cluster-token")
"""They identify the member. With their defaults, it could found another cluster."""
_LISTS: Final = ("log-outputs", "cipher-suites")
_NUMBERS: Final = (ValueType.COUNT, ValueType.NUMBER, ValueType.SPAN)
_EXPONENT: Final = re.compile(r"\d{1,20}(\.\d*)?[eE]\+?\d{1,2}")
_LETTERS: Final = {"y": True, "Y": True, "n": False, "N": False}
"""Numbers such as 8e9, and these booleans, are text for PyYAML."""


class _Constructor(yaml.constructor.SafeConstructor):
    """Keeps dates and `=` as text, as etcd does."""

    yaml_constructors = yaml.constructor.SafeConstructor.yaml_constructors | dict.fromkeys(
        ("tag:yaml.org,2002:timestamp", "tag:yaml.org,2002:value"),
        yaml.constructor.SafeConstructor.construct_yaml_str,
    )


def words_of(
    content: str | bytes, path: str = "the configuration file", *, guards_access: bool = True
) -> list[str]:
    """Return the flags of a configuration file; `path` is used in messages.

    Args:
        guards_access: refuse a restriction that etcd would ignore. False = read as etcd does.

    Raises:
        Refused: the file is invalid.
    """
    try:
        text = content if isinstance(content, str) else yaml_text(content, path)
    except BadText as error:
        raise Refused(error.message, error.hint) from error
    document = _document(text, path, guards_access)
    texts: dict[str, str] = {}
    for name, value in _flags(document, path, guards_access):
        if name in _NOT_SETTINGS or (value == "" and _has_default_if_empty(name)):
            continue
        if not guards_access and name in _LISTS and not isinstance(value, list):
            raise Refused(f"{path}: {name} must be a list")
        text = _text(name, value)
        if guards_access and name in RESTRICTIONS:
            _check_restriction(name, value, path, differs=texts.get(name, text) != text)
        texts[name] = text
    return [f"--{name}={text}" for name, text in texts.items()]


def _document(text: str, path: str, guards_access: bool) -> dict[Any, Any]:
    try:
        root = parse_yaml(_first_document(_without_inner_tabs(text), guards_access))
        document = _Constructor().construct_document(root) if root else None
    except BadYaml as error:
        raise Refused(f"{path}:{error.line}: {error.problem}") from error
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark is not None else 1
        raise Refused(f"{path}:{line}: {error.problem}") from error
    except (ValueError, KeyError) as error:  # a value contradicts its tag, such as `!!int many`
        raise Refused(f"{path}: invalid YAML value: {error}") from error
    if not isinstance(document, dict | None):
        raise Refused("the configuration file must be a YAML mapping", "name: m1")
    return document or {}


def _without_inner_tabs(text: str) -> str:
    """YAML permits a tab wherever a space separates, except in the indentation. PyYAML does not."""
    return re.sub(r"\S.*", lambda line: line[0].replace("\t", " "), text)


def _first_document(text: str, guards_access: bool) -> str:
    """etcd reads no further. `parse_yaml` reports the errors, and limits the depth."""
    with suppress(yaml.YAMLError):
        for event in yaml.parse(text if "\n---" in text else "", Loader=yaml.SafeLoader):
            if isinstance(event, yaml.DocumentEndEvent) and event.end_mark is not None:
                if guards_access:
                    _check_ignored(text[event.end_mark.index :])
                return text[: event.end_mark.index]
    return text


def _check_ignored(rest: str) -> None:
    """Raises Refused if a later document names a restriction."""
    keys = re.findall(r"^[ -]*([\w-]+) *:", rest.lower(), re.MULTILINE)
    if lost := [key for key in keys if key in (*_SECTIONS, *RESTRICTIONS) or WORDS.search(key)]:
        raise Refused(
            f"{lost[0]} would have no effect, because only the first YAML document counts",
            "remove the line --- before it",
        )


def _has_default_if_empty(name: str) -> bool:
    """An empty switch is an error, as in etcd, because it may have been meant to be on."""
    flag = FLAGS.get(current_name(name))
    return (
        flag is not None and flag.kind is not ValueType.SWITCH and name not in _NO_DEFAULT_IF_EMPTY
    )


def _flags(document: dict[Any, Any], path: str, guards_access: bool) -> Iterator[tuple[str, Any]]:
    """Yield all flags with their values, including those in sections."""
    for name, value in _entries(document):
        if name in _SECTIONS:
            yield from _section_flags(name, value, path, guards_access)
            continue
        if name == "discovery-config" and isinstance(value, dict):
            yield "discovery-token", dict(_entries(value)).get("token", "")
            continue
        if guards_access and current_name(name) not in FLAGS and value not in ("", []):
            _check_unknown(name, value, path)
        yield name, value


def _section_flags(
    section: str, content: Any, path: str, guards_access: bool
) -> Iterator[tuple[str, Any]]:
    if not isinstance(content, dict):
        raise Refused(
            f"{path}: {section} must be a YAML mapping", f"{section}: {{cert-file: FILE}}"
        )
    for key, value in _entries(content):
        flag = _SECTIONS[section] + key
        flag = _ELSEWHERE.get(flag, flag)
        if flag in _OF_SECURITY:
            yield flag, value
        # The remaining one of `_KEYS` skips a check that only peers undergo.
        elif guards_access and value and key not in _KEYS:
            raise unknown(f"{path}: unknown key {section}.{key}", meant(key, _KEYS))


def _entries(mapping: dict[Any, Any]) -> Iterator[tuple[str, Any]]:
    return ((str(key).lower(), value) for key, value in mapping.items() if value is not None)


def _check_unknown(name: str, value: Any, path: str) -> None:
    """Raises Refused if an unknown key at the top level looks like a restriction."""
    if name in _ELSEWHERE:
        raise Refused(f"{path}: {name} belongs in {' or '.join(_SECTIONS)}", "indent it there")
    near = misspelt(name, (*_SECTIONS, *RESTRICTIONS, *_ELSEWHERE))
    inner = {key for key, _ in _entries(value)} if isinstance(value, dict) else set()
    if near or WORDS.search(name) or inner & {*_KEYS, *RESTRICTIONS}:
        raise unknown(f"{path}: unknown key {name}", near)


def _check_restriction(name: str, value: Any, path: str, *, differs: bool) -> None:
    """Raises Refused if the flag would admit more than the file says.

    Args:
        differs: an earlier key has given the flag another value.
    """
    if differs:
        raise Refused(f"{path}: {name} is set twice, with different values", "remove one of them")
    items = ["" if item is None else str(item) for item in value] if isinstance(value, list) else ()
    if name in _ELSEWHERE.values() and any(not item or "," in item for item in items):
        raise Refused(
            f"{path}: an item of {name} is empty or has a comma",
            "list one name in each item; names with a comma are not supported",
        )


def _text(name: str, value: Any) -> str:
    """Return a value as text. Durations are nanoseconds in the file."""
    flag = FLAGS.get(current_name(name))
    kind = flag.kind if flag else ValueType.TEXT
    if isinstance(value, str) and kind is ValueType.SWITCH:
        value = _LETTERS.get(value, value)
    elif isinstance(value, str) and kind in _NUMBERS and _EXPONENT.fullmatch(value):
        value = float(value)
    if name == "proxy" and value is False:  # `off` without quotes
        return "off"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list):
        return ",".join("" if item is None else str(item) for item in value)
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return f"{value}ns" if kind is ValueType.SPAN and isinstance(value, int) else str(value)

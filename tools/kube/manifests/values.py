"""Reads a text in YAML or JSON into the values that kubectl and Helm would read. Pure.

Only PyYAML's parser is used. Its loader differs from go-yaml in merges, anchors, tags and keys.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import yaml

from conclave.tools.kube.manifests.scalars import (
    TAG,
    Scalar,
    json_key,
    json_value,
    read_plain,
    read_tagged,
)

PARSER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


def read_values(text: str) -> list[Any]:
    """Return the value of each document. An alias shares its anchor's value, which may contain it.

    Raises:
        yaml.YAMLError, RecursionError: the text is not valid.
    """
    with suppress(ValueError):  # JSON may have tabs, unlike YAML
        return [json.loads(text, parse_int=_number, parse_float=_number, parse_constant=_number)]
    events = yaml.parse(text, PARSER)
    values = []
    for event in events:
        if isinstance(event, yaml.DocumentStartEvent):
            values.append(_Builder(events).value(next(events)))
    return values


class _Builder:
    """Builds the value of one document from the parser's events."""

    def __init__(self, events: Iterator[yaml.Event]) -> None:
        self._events = events
        self._anchors: dict[str, Any] = {}
        """A list, a map, or the event of a scalar, which may be read as a value and as a key."""

    def value(self, event: yaml.Event) -> Any:
        """Return the value that starts with this event."""
        node = self._node(event)
        if not isinstance(node, yaml.ScalarEvent):
            return node
        try:
            return json_value(_scalar(node))
        except ValueError as error:
            raise _error_at(event, str(error)) from error

    def _key(self, event: yaml.Event) -> str:
        node = self._node(event)
        if not isinstance(node, yaml.ScalarEvent):
            raise _error_at(event, "a key cannot be a list or a map")
        try:
            return json_key(_scalar(node))
        except ValueError as error:
            raise _error_at(event, str(error)) from error

    def _node(self, event: yaml.Event) -> Any:
        """Return a list, a map, or the event of a scalar."""
        assert isinstance(event, yaml.NodeEvent)
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise _error_at(event, f"the anchor {event.anchor!r} is not defined")
            return self._anchors[event.anchor]
        node: Any = event
        if isinstance(event, yaml.CollectionStartEvent):
            node = [] if isinstance(event, yaml.SequenceStartEvent) else {}
        if event.anchor is not None:
            self._anchors[event.anchor] = node
        if isinstance(node, list):
            self._fill_list(node)
        elif isinstance(node, dict):
            self._fill_map(node)
        return node

    def _fill_list(self, items: list[Any]) -> None:
        while not isinstance(event := next(self._events), yaml.SequenceEndEvent):
            items.append(self.value(event))

    def _fill_map(self, fields: dict[str, Any]) -> None:
        """A later key replaces an earlier one, even if a merge brings it."""
        while not isinstance(event := next(self._events), yaml.MappingEndEvent):
            if _is_merge(event):
                self._merge(fields, next(self._events))
            else:
                key = self._key(event)
                fields[key] = self.value(next(self._events))

    def _merge(self, fields: dict[str, Any], event: yaml.Event) -> None:
        value = self.value(event)
        sources = value if isinstance(value, list) else [value]
        for source in reversed(sources):  # the first map wins
            if not isinstance(source, dict):
                raise _error_at(event, "the key << needs a map, or a list of maps")
            fields.update(source)


def _number(text: str) -> Scalar:
    return json_value(read_plain(text))


def _scalar(event: yaml.ScalarEvent) -> Scalar:
    if event.tag is not None:
        return read_tagged(event.value, event.tag)
    is_plain, _ = event.implicit
    return read_plain(event.value) if is_plain else event.value


def _is_merge(event: yaml.Event) -> bool:
    if not isinstance(event, yaml.ScalarEvent) or event.value != "<<":
        return False
    is_plain, _ = event.implicit
    return bool(is_plain) or event.tag == f"{TAG}merge"


def _error_at(event: yaml.Event, problem: str) -> yaml.YAMLError:
    assert event.start_mark is not None
    return yaml.YAMLError(f"{problem} at line {event.start_mark.line + 1}")

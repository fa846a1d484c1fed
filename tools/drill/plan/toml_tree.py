"""Parses TOML into the tree that YAML files have, so that both are read by the same code. Pure."""

from __future__ import annotations

import re
import tomllib
from typing import Any

import yaml

from conclave.tools.settings.yaml_tree import DEPTH_MAX, BadYaml
from conclave.transport.text_file import DEEP_KEY

LINE = re.compile(r"at line (\d+)")


def parse_toml(text: str) -> yaml.Node:
    """Return the root of a TOML document.

    Raises:
        BadYaml: it is no TOML, or nested too deep.
    """
    if DEEP_KEY.search(text):
        raise BadYaml(f"nested deeper than {DEPTH_MAX}", 1)
    try:
        found = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        line = LINE.search(str(error))
        raise BadYaml(f"invalid TOML: {error}", int(line[1]) if line else 1) from error
    except RecursionError as error:
        raise BadYaml(f"nested deeper than {DEPTH_MAX}", 1) from error
    return _node(found, text.splitlines(), 0)


def _node(value: Any, lines: list[str], line: int) -> yaml.Node:
    if isinstance(value, dict):
        pairs = []
        for key, inner in value.items():
            place = _line_of(key, lines, line)
            pairs.append((_scalar(key, place), _node(inner, lines, place)))
        return yaml.MappingNode("tag:yaml.org,2002:map", pairs, _mark(line))
    if isinstance(value, list):
        inner_nodes = [_node(each, lines, line) for each in value]
        return yaml.SequenceNode("tag:yaml.org,2002:seq", inner_nodes, _mark(line))
    return _scalar(value, line)


def _scalar(value: object, line: int) -> yaml.Node:
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return yaml.ScalarNode("tag:yaml.org,2002:str", text, _mark(line))


def _mark(line: int) -> yaml.Mark:
    return yaml.Mark("", 0, line, 0, None, 0)


def _line_of(key: str, lines: list[str], first: int) -> int:
    """The first line that has the key, from the line of its table on. Python's parser does not tell
    where a key stands."""
    word = re.compile(rf"(?<![\w-]){re.escape(key)}(?![\w-])")
    return next((n for n in range(first, len(lines)) if word.search(lines[n])), first)

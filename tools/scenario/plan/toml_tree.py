"""Parses TOML into the tree that YAML files have, so that both are read by the same code. Pure."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from typing import Any

import yaml

from conclave.tools.scenario.plan.toml_lines import ValuePath, value_lines
from conclave.transport.text_file import DEEP_KEY
from conclave.transport.yaml_tree import DEPTH_MAX, BadYaml

LINE = re.compile(r"at line (\d+)")
"""The position in an error of `tomllib`: `Invalid value (at line 3, column 7)`."""


def parse_toml(text: str) -> yaml.Node:
    """Return the root of a TOML document.

    Raises:
        BadYaml: it is no TOML, or nested too deep.
    """
    if DEEP_KEY.search(text):
        raise BadYaml(f"nested deeper than {DEPTH_MAX}", 1)
    try:
        return _node(tomllib.loads(text), (), value_lines(text))
    except tomllib.TOMLDecodeError as error:
        line = LINE.search(str(error))
        last = text.rstrip().count("\n") + 1
        raise BadYaml(f"invalid TOML: {error}", int(line[1]) if line else last) from error
    except RecursionError as error:
        raise BadYaml(f"nested deeper than {DEPTH_MAX}", 1) from error


def _node(value: Any, path: ValuePath, lines: Mapping[ValuePath, int]) -> yaml.Node:
    line = lines[path]
    if isinstance(value, dict):
        pairs = [
            (_scalar(key, lines[*path, key]), _node(inner, (*path, key), lines))
            for key, inner in value.items()
        ]
        return yaml.MappingNode("tag:yaml.org,2002:map", pairs, _mark(line))
    if isinstance(value, list):
        inner_nodes = [_node(each, (*path, index), lines) for index, each in enumerate(value)]
        return yaml.SequenceNode("tag:yaml.org,2002:seq", inner_nodes, _mark(line))
    return _scalar(value, line)


def _scalar(value: object, line: int) -> yaml.Node:
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return yaml.ScalarNode("tag:yaml.org,2002:str", text, _mark(line))


def _mark(line: int) -> yaml.Mark:
    return yaml.Mark("", 0, line, 0, None, 0)

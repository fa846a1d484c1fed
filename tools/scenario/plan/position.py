"""Adds the file and the line to errors that are found after a drill has been read.

A check names the wrong value by its path, as `data={"key": "steps[2].for"}` or with `at_key`.
`naming_lines` looks that path up in the file. `locator` does so for the reasons of a report.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from conclave.cluster.model.errors import ClusterError
from conclave.tools.scenario.errors import BadDrill, add_position
from conclave.tools.scenario.plan.yaml_value import YamlValue, open_tree
from conclave.transport.text_file import BadText
from conclave.transport.yaml_tree import read_yaml_text

Locate = Callable[[str], str]
"""Returns `file:line: ` for the path of a value; "" = it is not in a file."""


def nowhere(_key: str) -> str:
    """Locate a value of a drill that has no file."""
    return ""


def locator(path: Path) -> Locate:
    """Read a file now, because the user may edit it during the run."""
    root = _tree_of(path, os.environ)
    return nowhere if root is None else partial(_position, root)


@contextmanager
def at_key(key: str) -> Iterator[None]:
    """Attribute errors to the value with this path, unless they have a path already."""
    try:
        yield
    except ClusterError as error:
        error.data.setdefault("key", key)
        raise


@contextmanager
def naming_lines(path: Path, variables: Mapping[str, str] = os.environ) -> Iterator[None]:
    """Let errors about the values of this file begin with `file:line: `."""
    try:
        yield
    except ClusterError as error:
        if "key" in error.data and "line" not in error.data:
            root = _tree_of(path, variables)
            if value := root and _find(root, error.data["key"]):
                add_position(error, value.file, value.line)
        raise


def _tree_of(path: Path, variables: Mapping[str, str]) -> YamlValue | None:
    # A pipe cannot be read again, and a file may have changed.
    with suppress(OSError, BadText, BadDrill):
        if path.is_file() and path.suffix.lower() != ".py":
            return open_tree(read_yaml_text(path), path.name, variables)
    return None


def _position(root: YamlValue, key: str) -> str:
    value = _find(root, key) if key else None
    return f"{value.file}:{value.line}: " if value else ""


def _find(root: YamlValue, key: str) -> YamlValue | None:
    """Return the value with a path; None = it comes from an option or a default."""
    value = root
    with suppress(BadDrill):
        # `steps[2].for` has the parts `steps`, `[2]` and `for`.
        for part in re.findall(r"\[\d+\]|[^.[]+", key):
            # Short forms lack parts of a path: `{repeat: 2, kill: n1}` has no `steps[0]`.
            value = _child(value, part) or value
            if value is root:
                return None
    return value


def _child(value: YamlValue, part: str) -> YamlValue | None:
    if value.is_list:
        return next((each for each in value.elements() if each.path.endswith(part)), None)
    items = value.items() if value.is_mapping else {}
    return items.get(part) or items.get(part.replace("_", "-"))

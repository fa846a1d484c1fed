"""Adds the file and the line to errors that are found after a drill has been read.

A check names the wrong value by its path, as `data={"key": "steps[2].for"}` or with `at_key`.
`naming_lines` looks that path up in the file.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from conclave.cluster.model.errors import ClusterError
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.yaml_value import YamlValue, open_tree
from conclave.tools.settings.yaml_tree import read_yaml_text
from conclave.transport.text_file import BadText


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
        # A pipe cannot be read again, and a file may have changed.
        with suppress(OSError, BadText, BadDrill):
            if "key" in error.data and "line" not in error.data and path.is_file():
                _add_position(error, open_tree(read_yaml_text(path), path.name, variables))
        raise


def _add_position(error: ClusterError, root: YamlValue) -> None:
    value, key = root, error.data["key"]
    # `steps[2].for` has the parts `steps`, `[2]` and `for`.
    for part in re.findall(r"\[\d+\]|[^.[]+", key):
        # Short forms lack parts of a path: `{repeat: 2, kill: n1}` has no `steps[0]`.
        value = _child(value, part) or value
        if value is root:
            return  # the value comes from an option or a default
    error.message = f"{value.file}:{value.line}: {error.message}"
    error.args = (error.message,)
    error.data |= {"file": value.file, "line": value.line}


def _child(value: YamlValue, part: str) -> YamlValue | None:
    if value.is_list:
        return next((each for each in value.elements() if each.path.endswith(part)), None)
    items = value.items() if value.is_mapping else {}
    return items.get(part) or items.get(part.replace("_", "-"))

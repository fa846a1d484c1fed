"""A pytest plug-in that puts each test into one group. `--group NAME` selects a group.

`make test` runs the group `quick`, and `make test-NAME` each of the others. CI runs all except
`long`. What a test needs decides before where it is, so a group of CI needs containers or
Kubernetes only if it is named after them.
"""

from __future__ import annotations

import re
from collections.abc import Container

import pytest

QUICK, LONG = "quick", "long"
SLOW_GROUPS = {
    "containers": ("needs_containers", ""),
    "kubernetes-searches": ("needs_kubernetes", "explore|stand_in"),
    "kubernetes": ("needs_kubernetes", ""),
    "simulations": ("slow", ""),
    "pages": ("e2e", "^tests/docs/"),
    "searches": ("e2e", "explore"),
    "drills": ("e2e", "drill|/scenario/|/test_(target|weakness|planted_bugs)"),
    "clusters": ("e2e", ""),
}
"""Each group with the mark of its tests, and a pattern for the paths of their files."""


def group_of(path: str, marks: Container[str]) -> str:
    """Return the first group that fits a test with these marks, in the file `path`."""
    if LONG in marks:
        return LONG
    if "smoke" in marks or not ("e2e" in marks or "slow" in marks):
        return QUICK
    return next(
        group
        for group, (mark, pattern) in SLOW_GROUPS.items()
        if mark in marks and re.search(pattern, path)
    )


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--group",
        action="append",
        choices=(QUICK, *SLOW_GROUPS, LONG),
        help="run only the tests of this group; may be repeated",
    )


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Runs after the plug-in `marks` has added the mark `e2e`."""
    chosen, others = [], []
    for item in items:
        marks = {mark.name for mark in item.iter_markers()}
        group = group_of(item.nodeid.partition("::")[0], marks)
        item.user_properties.append(("group", group))
        is_chosen = not config.option.group or group in config.option.group
        (chosen if is_chosen else others).append(item)
    config.hook.pytest_deselected(items=others)
    items[:] = chosen

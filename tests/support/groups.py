"""A pytest plug-in that puts each test into one group. `--group NAME` selects a group.

`make test` runs the group `quick`, and `make test-NAME` each of the others. What a test needs
decides before where it is, so only one group needs containers, and only one needs Kubernetes.
"""

from __future__ import annotations

import re
from collections.abc import Container

import pytest

QUICK = "quick"
BY_MARK = {
    "containers": "needs_containers",
    "kubernetes": "needs_kubernetes",
    "simulations": "slow",
}
BY_PATH = {
    "pages": re.compile(r"^tests/docs/"),
    "searches": re.compile(r"explore"),
    "drills": re.compile(r"drill|/test_(target|weakness|planted_bugs)"),
}
OTHERS = "clusters"
SLOW_GROUPS = (*BY_MARK, *BY_PATH, OTHERS)


def group_of(path: str, marks: Container[str]) -> str:
    """Return the first group that fits a test with these marks, in the file `path`."""
    if "smoke" in marks or not ("e2e" in marks or "slow" in marks):
        return QUICK
    fitting = [group for group, mark in BY_MARK.items() if mark in marks]
    fitting += [group for group, pattern in BY_PATH.items() if pattern.search(path)]
    return fitting[0] if fitting else OTHERS


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--group",
        action="append",
        choices=(QUICK, *SLOW_GROUPS),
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

"""The JSON document of `plan`: what an operation does on the machines of a connected cluster."""

from __future__ import annotations

from typing import TypedDict


class PlannedStep(TypedDict):
    """Commands on one machine, or a request to the cluster."""

    node: str | None
    """The member whose machine runs the commands; null = it is a request, in etcdctl's words."""
    via: str
    """As in the target file."""
    sudo: bool
    commands: list[str]


class MachinePlan(TypedDict):
    """The response to `plan`."""

    command: str
    nodes: list[str]
    """The members that the selectors match."""
    steps: list[PlannedStep]
    """In their order; empty = there is nothing to do."""

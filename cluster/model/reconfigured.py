"""The JSON document of a rolling change of settings."""

from __future__ import annotations

from typing import TypedDict


class Reconfigured(TypedDict):
    """The result of a rolling change of settings."""

    changed: list[str]
    """The settings that have another value now."""
    restarted: list[str]
    """The nodes, in the order of their restarts."""
    warnings: list[str]
    """An outage, a node that is down, or an alarm that is still active."""
    ms: float

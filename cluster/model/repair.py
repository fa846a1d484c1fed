"""The JSON documents of `conclave repair`."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias, TypedDict

from conclave.cluster.model.document import HealthDocument

REPAIR_SCHEMA: Final = "conclave/repair.v1"
Action: TypeAlias = Literal[
    "start", "replace", "compact", "defrag", "disarm", "transfer", "recover", "enlarge", "examine"
]


class NextStep(TypedDict):
    """What would repair one problem."""

    id: str
    """The action and the node, such as `start n2`."""
    action: Action
    """`compact` saves a snapshot first, and then does what `defrag` does. Both disarm NOSPACE.
    conclave never performs `recover`, `enlarge` (the quota) or `examine`."""
    node: str | None
    """The member with the problem; null = the cluster as a whole."""
    finding: str
    """The evidence, as human-readable text."""
    hint: str
    """The commands or the procedure with which a person takes the step."""
    loses: str
    """What the step gives up; "" = nothing."""
    obstacle: str
    """Why conclave does not perform it; "" = it does."""


class PerformedStep(NextStep):
    """A step that conclave has tried."""

    ms: float
    snapshot: str
    """Where the history was saved before a compaction; "" = there was none."""
    error: str
    """"" = it has succeeded."""


class RepairDocument(TypedDict):
    """conclave/repair.v1: the response to `repair`."""

    schema: str
    cluster: str
    performed: list[PerformedStep]
    """Oldest first."""
    steps: list[NextStep]
    """Those that remain, in the order in which they are due."""
    health: HealthDocument
    """After the last step."""


class AutoRepairDocument(TypedDict):
    """The response to `repair.pause` and `repair.resume`."""

    paused: bool
    until: str | None
    """When the pause ends, RFC 3339 UTC; null = at `repair.resume`, or there is no pause."""

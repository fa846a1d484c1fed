"""The JSON documents of `conclave recover` and `conclave snapshot restore`."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias, TypedDict

from conclave.cluster.model.errors import Conflict, Degraded
from conclave.cluster.model.hints import then

RECOVER_SCHEMA: Final = "conclave/recover.v1"
BUMP: Final = 1_000_000_000
"""The usual jump of the revision: more than a week of 1,500 writes per second."""
Bump: TypeAlias = int | Literal["auto"]
"""The revisions to add to those of a snapshot; 0 = keep its revisions and its history."""
Condition: TypeAlias = Literal["intact", "unverified", "corrupt", "foreign", "empty", "lost"]
OperationName: TypeAlias = Literal["recover", "restore"]


class NodeData(TypedDict):
    """The data that a node still has."""

    name: str
    state: str
    """The state of its process."""
    learner: bool
    store: Condition
    """`unverified`: readable, but it may lack writes. `corrupt`: readable, but it differs from the
    other members. `foreign`: of another cluster, or from before a recovery or a restore.
    `empty`: the node has never had data."""
    detail: str
    """The reason, if the store is not intact."""
    term: int | None
    index: int | None
    """Its last log entry; null = the store is not readable."""
    revision: int | None
    """The revision after that entry; null = unknown."""


class RecoveryPlan(TypedDict):
    """The result of examining all nodes."""

    needed: bool
    """The majority is lost for good."""
    reason: str
    serving: bool
    nodes: list[NodeData]
    survivor: str | None
    """The node whose data a recovery keeps; null = none is needed, or no node has data."""
    why: str
    """The reason for that choice, or why none can be made although nodes have data."""
    warnings: list[str]
    """The data that may be lost, and other consequences."""
    instead: list[str]
    """The commands to run in this order if there is no survivor. Each names the cluster."""


class Replaced(TypedDict):
    """The result of a recovery or a restore. All nodes have new stores."""

    operation: OperationName
    source: str
    """The surviving node, or the path of the snapshot."""
    sha256: str
    revision: int
    keys: int
    bytes: int
    """Of the data as a snapshot."""
    bumped_to: int | None
    """The revision at which the cluster continues; null = `revision`."""
    nodes: list[str]
    set_aside: str
    """The directory with the old stores. On a connected cluster, it is on each machine, and begins
    with `DATA_DIR`."""
    undo: str
    """The command that brings their data back; "" = none of them was readable, or they are on other
    machines."""
    warnings: list[str]
    restarted: list[str]
    """The services that were restarted because they cache the data."""


class Recovery(TypedDict):
    """The response to `recover`."""

    schema: str
    cluster: str
    plan: RecoveryPlan | None
    """null = an earlier recovery or restore was unfinished, and takes the place of a new one."""
    result: Replaced | None
    """null = nothing was changed."""


def check_plan(made: RecoveryPlan) -> None:
    """Check that the cluster serves after a plan: because it is recovered, or does already.

    Raises:
        Degraded: no node has data.
        Conflict: other commands bring the quorum back, or the survivors differ.
    """
    hint, data = then(*made["instead"]), {"plan": made}
    if made["needed"] and made["survivor"] is None and made["why"]:
        raise Conflict(f"cannot choose a survivor: {made['why']}", hint=hint, data=data)
    if made["needed"] and made["survivor"] is None:
        text = "no node has readable data of this cluster, so it needs a restore"
        raise Degraded(text, hint=hint, data=data)
    if not made["needed"] and not made["serving"] and hint:
        raise Conflict("no recovery is needed, and nothing was changed", hint=hint, data=data)


def has_done(earlier: Replaced, sha256: str, bump: Bump) -> bool:
    """Whether an operation has done what the restore of a snapshot would do. A user repeats an
    interrupted command, and a second restore would set the restored data aside as the old."""
    jump = (earlier["bumped_to"] or earlier["revision"]) - earlier["revision"]
    jump_min = 1 if bump == "auto" else bump
    return earlier["sha256"] == sha256 and (jump >= jump_min if jump_min else jump == 0)

"""The methods for the processes of nodes. Most of them take services too."""

from __future__ import annotations

from typing import TypedDict

from conclave.cluster.methods.method import (
    REWRITE_MS,
    Method,
    Milliseconds,
    Params,
    Share,
    declare,
)
from conclave.cluster.model.capabilities import (
    always,
    injects_faults,
    maintains,
)
from conclave.cluster.model.document import (
    Affected,
)


class OnNodes(Params, frozen=True):
    """Base class of commands for nodes."""

    nodes: tuple[str, ...]
    """Names or selectors."""


class Resolved(TypedDict):
    """The nodes and services that a selector matches now."""

    selector: str
    resolved: list[str]


@declare("resolve", needs=always)
class Resolve(Method[Resolved], frozen=True):
    """Return the nodes that match a selector now."""

    selector: str
    """For example `followers`."""


class LogPaths(TypedDict):
    """The log files of nodes and services."""

    paths: dict[str, str]
    """Name → path."""


@declare("logs", needs=always)
class Logs(OnNodes, Method[LogPaths], frozen=True):
    """Return the paths of the log files."""


@declare("start", needs=maintains)
class Start(OnNodes, Method[Affected], frozen=True):
    """Start nodes."""

    wait: bool = True
    """Wait until the nodes serve clients."""


@declare("stop", needs=injects_faults)
class Stop(OnNodes, Method[Affected], frozen=True):
    """Stop nodes. A leader transfers leadership first."""

    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""


@declare("restart", needs=maintains)
class RestartNodes(OnNodes, Method[Affected], frozen=True):
    """Stop nodes and start them again."""

    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""
    rolling: bool = False
    """One node at a time, each after the previous has caught up. Refused if the others are not a
    healthy quorum. Selectors are processed in order, and within each the leader is last.
    The command stops when its client disconnects."""
    force: bool = False
    """Continue a rolling restart even if quorum is lost."""


@declare("kill", needs=injects_faults)
class Kill(OnNodes, Method[Affected], frozen=True):
    """Kill nodes without warning, or send them another signal."""

    signal: str = "SIGKILL"
    """With or without `SIG`."""
    power_loss: bool = False
    """Also discard everything that the nodes had not synced to disk."""
    restart_after_ms: Milliseconds | None = None
    """Start the nodes again after this time."""
    rolling: bool = False
    """One node at a time. Each is started again and has caught up before the next. The order and
    the quorum check are the same as in a rolling restart."""
    gap_ms: Milliseconds = 0
    """Kill one node at a time, with this pause between two nodes."""
    force: bool = False
    """Continue a rolling kill even if quorum is lost."""
    lose_disk: bool = False
    """Also set the nodes' data aside, even if they are already down. They cannot start until they
    are replaced, or the cluster is recovered or restored."""


@declare("pause", needs=injects_faults)
class Pause(OnNodes, Method[Affected], frozen=True):
    """Pause node processes (SIGSTOP)."""

    for_ms: Milliseconds | None = None
    """Resume the nodes after this time."""


@declare("resume", needs=injects_faults)
class Resume(OnNodes, Method[Affected], frozen=True):
    """Resume paused nodes (SIGCONT)."""


Transferred = TypedDict("Transferred", {"from": str, "to": str, "term": int, "ms": float})
Transferred.__doc__ = "The old leader, the new leader, its term, and the time of the transfer."


@declare("transfer", needs=maintains)
class Transfer(Method[Transferred], frozen=True):
    """Transfer leadership to another node."""

    to: str | None = None
    """The new leader. Default: the most up-to-date follower."""
    timeout_ms: Milliseconds = 5_000
    """Time out after this duration."""


@declare("defrag", needs=maintains, limit_ms=REWRITE_MS)
class Defrag(OnNodes, Method[Affected], frozen=True):
    """Defragment the nodes' databases, one node at a time and the leader last, until one fails.
    Learners are skipped. A real etcd does not serve requests during defragmentation, so its leader
    first hands over the leadership."""

    timeout_ms: Milliseconds | None = None
    """Time out after this duration. Default: after 2 minutes without progress."""
    if_free: Share | None = None
    """Skip the nodes whose database has a smaller fraction of unused space."""

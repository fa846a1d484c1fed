"""Refuses a fault on a target (an etcd that others run) while it is not healthy. Pure.

To *hit* a member is to stop, kill, pause or cut it off. That is allowed if three things hold: every
member that conclave has not hit is healthy, no alarm is raised, and a majority remains.
"""

from __future__ import annotations

from collections.abc import Collection

from conclave.cluster.model.errors import Unsafe
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.table import Node, Table
from conclave.node.metrics.status_page import AlarmFlag

SILENT_NS = 2_000_000_000
"""A member that has not answered for this long is not healthy."""
HINT = "wait until all members are healthy, then run the drill again"


def check_hit(
    nodes: Table, hit: Collection[str], cut: Collection[str], now_ns: int, *, quorum_loss: bool
) -> None:
    """Check that members may be hit.

    Args:
        hit: names of the members that will be down at the same time.
        cut: names of the members that conclave has cut off.
        now_ns: monotonic clock, as in the status pages.
        quorum_loss: whether the cluster may lose its majority.

    Raises:
        Unsafe: they may not.
    """
    _check_others_are_healthy(nodes, cut, now_ns)
    if not quorum_loss:
        _check_quorum_remains(nodes, hit, cut)


def _check_others_are_healthy(nodes: Table, cut: Collection[str], now_ns: int) -> None:
    """A problem that the drill has not caused may be a real incident. A fault would worsen it."""
    for node in nodes:
        if is_hit(node) or node.name in cut:
            continue
        if reason := _unhealthy_reason(node, now_ns):
            raise Unsafe(f"refusing to inject a fault: {node.name} {reason}", hint=HINT)


def _check_quorum_remains(nodes: Table, hit: Collection[str], cut: Collection[str]) -> None:
    """Without a quorum, the target's other clients can neither write nor read."""
    voters = [node for node in nodes.serving if not node.learner]
    left = [node for node in voters if node.name not in hit and node.name not in cut]
    if len(left) < nodes.quorum_needed:
        raise Unsafe(
            f"{len(left)} of {nodes.voters} members would remain, but quorum requires "
            f"{nodes.quorum_needed}",
            hint="add --allow-quorum-loss if no client needs the cluster",
        )


def is_hit(node: Node) -> bool:
    """Whether a member is down or paused because of conclave."""
    if node.state is State.EXITED:  # a kill and a crash both lead to this state
        return node.exit is not None and node.exit["expected"]
    return node.state in (State.PAUSED, State.STOPPED, State.STOPPING)


def _unhealthy_reason(node: Node, now_ns: int) -> str | None:
    """Why a member is not healthy; None = it is."""
    if node.state is not State.RUNNING:
        return f"is {node.state.value}"
    page = node.page.status()
    if page is None or now_ns - page.updated_at_ns > SILENT_NS:
        return "is not responding"
    if page.alarms:
        names = ", ".join(str(flag.name) for flag in AlarmFlag if page.alarms & flag)
        return f"has raised an alarm: {names}"
    if not page.leader:
        return "has no leader"
    return None

"""The sums of frames over all nodes."""

from conclave.cluster.supervisor.frame_totals import FrameTotals
from conclave.node.metrics.status_page import NodeStatus


def page(member: int, incarnation: int, frames: int) -> NodeStatus:
    return NodeStatus(
        pid=1,
        member_id=member,
        incarnation=incarnation,
        started_at_ns=1,
        updated_at_ns=1,
        zeromq_frames=frames,
        shared_memory_frames=10 * frames,
    )


def test_sums_keep_the_frames_of_restarted_and_removed_nodes() -> None:
    totals = FrameTotals()

    assert totals.update([page(1, 11, 5), page(2, 21, 3)]) == {"zeromq": 8, "shared_memory": 80}
    assert totals.update([page(1, 11, 6), page(2, 22, 1)]) == {"zeromq": 10, "shared_memory": 100}
    assert totals.update([None, page(2, 22, 2)]) == {"zeromq": 11, "shared_memory": 110}

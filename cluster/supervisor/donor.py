"""Chooses whether a new node copies the leader's files, or gets its records from Raft.

A copy is several times as fast (`store.donor`). Records are used in these cases:

- The state is small, so a copy would gain nothing.
- Most of the leader's state is deleted records, which only a copy would bring along.
- A fault is active. A copy would bypass faults on links, and the failpoints of a snapshot.
"""

from __future__ import annotations

from typing import Final

from conclave.cluster.model.state import State
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.faults.failpoint_list import COPY_POINTS
from conclave.node.faults.schema import PointFault

STATE_BYTES_MIN: Final = 32 << 20
IN_USE_FRACTION_MIN: Final = 0.5


def choose_donor(supervisor: Supervisor, node: Node) -> Node | None:
    """The node whose files a node may copy at its first start; None = it must not."""
    leader = supervisor.nodes.get(supervisor.readiness.leadership.leader or "")
    if supervisor.config.engine != "conclave" or not node.learner:
        return None
    if leader is None or leader is node or leader.state is not State.RUNNING:
        return None
    faults = (entry.fault for entry in supervisor.faults)
    if not all(isinstance(each, PointFault) and each.point in COPY_POINTS for each in faults):
        return None
    totals = leader.page.totals()
    if totals is None or totals.database_bytes < STATE_BYTES_MIN:
        return None
    # The size in use is 0 from a compaction until it has been measured again.
    is_sparse = 0 < totals.in_use_bytes < IN_USE_FRACTION_MIN * totals.database_bytes
    return None if is_sparse else leader

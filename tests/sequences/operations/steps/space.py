"""The steps in which nothing waits: commands as in a script, and space that is needed at once."""

from tests.sequences.operations.checks.space import MIB, used_bytes
from tests.sequences.operations.cluster import Cluster
from tests.sequences.operations.shell import WORK
from tests.sequences.operations.steps.commands import Operation, prepare

GARBAGE_MIB = 24
KEPT_PERCENT = 25
"""A defragmentation may leave this much of the garbage."""
WRITE = "for n in {1..%d}; do head -c 1M /dev/urandom | %s put garbage || exit; done > /dev/null"
"""Overwrites, as `WASTE` in `care.py` does."""


def hurry(cluster: Cluster, operations: list[Operation]) -> None:
    """Run each command at the moment at which the previous one has succeeded."""
    cluster.perform_back_to_back(prepare(cluster, *operations))


def reclaim_space(cluster: Cluster, before: list[Operation], has_stalled_reader: bool) -> None:
    """Write garbage, and run `compact` and `defrag`. The space must be free when that returns."""
    commands, login, etcdctl = prepare(cluster, *before), cluster.setup.login, cluster.seen.etcdctl
    voters = cluster.seen.state.voters
    stores = {node: WORK / cluster.data / node / "db" for node in voters}
    # The Raft log keeps its copy of the garbage. etcd has it in another directory.
    log_bytes = GARBAGE_MIB * MIB if cluster.setup.engine == "conclave" else 0
    if cluster.setup.engine == "etcd":
        stores = {node: store / "member/snap" for node, store in stores.items()}
    clean = {node: used_bytes(store) for node, store in stores.items()}

    cluster.shell.require(WRITE % (GARBAGE_MIB, etcdctl) + f" && {etcdctl} put garbage small")
    # A real etcd does not defragment while a snapshot is read.
    if has_stalled_reader and cluster.setup.engine == "conclave":
        cluster.shell.require(f"stall_snapshot {etcdctl}")
    commands += [f"conclave compact{login}", f"conclave defrag {' '.join(voters)}{login}"]
    cluster.perform_back_to_back(commands, relief="end_stalled_snapshot")

    for node, store in stores.items():
        kept = used_bytes(store) - clean[node] - log_bytes
        if kept > GARBAGE_MIB * MIB * KEPT_PERCENT // 100:
            cluster.shell.report(
                f"defrag has succeeded, but {node} keeps {kept / MIB:.0f} of {GARBAGE_MIB} MiB"
            )
    cluster.shell.require("end_stalled_snapshot")

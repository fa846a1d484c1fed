"""The steps with full, low, read-only, damaged and absent disks."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from tests.sequences.operations.checks.space import MIB, free_space_samples, reserve_on_disk
from tests.sequences.operations.cluster import Cluster
from tests.sequences.operations.hints import hint_in
from tests.sequences.operations.model import BACKUP_KEYS
from tests.sequences.operations.shell import WORK, Result, Violation
from tests.sequences.operations.steps.commands import Interruption, Operation, prepare

WRITER_BYTES = {"conclave": MIB, "etcd": 3 * MIB}
"""The most space that the client's writes take at one node."""


def fill_disk(cluster: Cluster, operation: Operation, free_kib: int) -> None:
    (command,) = prepare(cluster, operation)
    cluster.has_fault = True
    cluster.conclude((command, run_with_free_space(cluster, command, free_kib)))


def maintain_on_low_disk(cluster: Cluster, operation: Operation, percent: int) -> None:
    """Leave a percentage of the data's size free. This is not a fault: the writes still fit."""
    # The nodes now have no compaction of their own ahead of them.
    cluster.perform(f"conclave defrag all{cluster.setup.login}")
    (command,) = prepare(cluster, operation)
    free_kib = cluster.setup.ballast_mib * 1024 * percent // 100
    if cluster.setup.engine == "etcd":  # a small put makes it copy the large values beside it
        free_kib += WRITER_BYTES["etcd"] // 1024 * len(cluster.seen.state.voters)
    stores = [*(WORK / cluster.data).glob("n*/db")]
    reserve = reserve_on_disk(stores)
    with low_disk(cluster, free_kib), free_space_samples() as free:
        result = cluster.run(f"with_writer {command}")
    reserve = min(reserve, reserve_on_disk(stores)) // (8 if operation.name == "compact" else 1)
    if min(free) < min(free[0], reserve) - WRITER_BYTES[cluster.setup.engine] * len(stores):
        cluster.shell.report(
            f"a command uses the reserve of {reserve / MIB:.1f} MiB: {min(free) / MIB:.1f} of "
            f"{free[0] / MIB:.1f} MiB were left during {command}"
        )
    if result.code and not hint_in(result.output).startswith("free "):
        cluster.shell.report(f"a command fails on a low disk, and asks for no space: {command}")
    cluster.conclude((command, result))


def run_with_free_space(cluster: Cluster, line: str, free_kib: int) -> Result:
    with low_disk(cluster, free_kib):
        return cluster.run(line)


@contextmanager
def low_disk(cluster: Cluster, free_kib: int) -> Iterator[None]:
    # The resize fails if a log grows between the measurement and the resize.
    cluster.shell.require(f"until fill_disk {free_kib}; do :; done")
    yield
    cluster.shell.require("free_disk")


def boot_read_only(cluster: Cluster, node: int | None) -> None:
    """Run `up` while the data's disk is read-only, or only the directory of one voter."""
    voters = cluster.seen.state.voters
    place = "volume" if cluster.setup.has_volume else "disk"
    if node is not None:
        place = f"{cluster.data}/{voters[node % len(voters)]}"
    cluster.perform("conclave down")
    cluster.has_fault = True
    cluster.shell.require(f"mount_read_only {place}")
    result = cluster.run("conclave up -q")
    cluster.shell.require(f"mount_writable {place}")
    cluster.conclude(("conclave up -q", result))


def damage_disks(
    cluster: Cluster,
    how: str,
    extent: str,
    first: int,
    is_stopped: bool,
    interruption: Interruption | None,
) -> None:
    """Destroy the data of some voters. The interruption hits the repair that a hint advises."""
    voters = cluster.seen.state.voters
    number = {"one": 1, "majority": len(voters) // 2 + 1, "all": len(voters)}[extent]
    nodes = [voters[(first + offset) % len(voters)] for offset in range(number)]
    cluster.check()  # reads from each voter, so each survivor has the last write
    cluster.perform("conclave down" if is_stopped else f"conclave kill {' '.join(nodes)}")
    cluster.shell.require(" ".join([how, *(f"{cluster.data}/{node}" for node in nodes)]))
    cluster.forget_lost_stores()
    cluster.has_fault = True
    if number == len(voters):
        cluster.intended |= {replace(state, keys=BACKUP_KEYS) for state in cluster.intended}
    if interruption:
        is_minority = 2 * number < len(voters)
        cluster.user.interruption = interruption.prefix("replace" if is_minority else "restore")
    command = "conclave up -q" if is_stopped else f"conclave start {' '.join(nodes)}"
    cluster.conclude((command, cluster.run(command)))


def boot_without_data(cluster: Cluster) -> None:
    """Run `up` while the volume is absent. A cluster without a volume lacks `cluster.json`."""
    hide, bring_back = f"mv {cluster.data}/cluster.json .", f"mv cluster.json {cluster.data}"
    if cluster.setup.has_volume:
        hide, bring_back = "unmount_volume", "mount_volume"
    cluster.perform("conclave down")
    cluster.shell.require(f"rm -rf run/conclave/default && {hide}")
    result = cluster.run("conclave up -q")
    if result.code == 0:
        raise Violation(f"up starts a cluster although data is missing, after {hide}")
    if cluster.data not in result.output:
        raise Violation("up does not name the directory whose data is missing")
    if cluster.setup.has_volume and any((WORK / "volume").iterdir()):
        raise Violation("up writes to the mount point of the absent volume")
    cluster.shell.require(bring_back)
    cluster.perform("conclave up -q")

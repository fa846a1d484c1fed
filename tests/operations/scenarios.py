"""The steps of a sequence. Each one begins with a healthy cluster, and is followed by a check."""

from dataclasses import dataclass, replace
from hashlib import sha256

from tests.operations.cluster import Cluster
from tests.operations.model import BACKUP_KEYS
from tests.operations.observation import stores_in
from tests.operations.shell import WORK, Violation

OPERATIONS = {
    "replace": ("replace {node}{login}", 36),
    "add": ("add{login}", 28),
    "add-learner": ("add --learner{login}", 26),
    "remove": ("remove {node}{login}", 18),
    "promote": ("promote {learner}{login}", 2),
    "wipe": ("down --wipe --yes", 36),
    "restore": ("snapshot restore backup.db --yes", 80),
    "save": ("snapshot save copy.db{login}", 8),
    "recover": ("recover --yes", 3),
    "defrag": ("defrag all{login}", 5),
    "down": ("down", 16),
    "up": ("up -q", 34),
    "put": ("", 2),
}
"""Each operation's arguments, and about how many effects it has (see `failpoints.py`)."""


@dataclass(frozen=True)
class Operation:
    name: str
    node: int
    """An index into the voters, modulo their number."""


@dataclass(frozen=True)
class Interruption:
    how: str
    percent: int
    """How far the operation gets."""

    def prefix(self, operation: str) -> str:
        return f"interrupt {self.how} {1 + OPERATIONS[operation][1] * self.percent // 100} "


def prepare(cluster: Cluster, *operations: Operation) -> list[str]:
    """Bring the cluster into a state in which the operations are valid, and return their lines."""
    names = [operation.name for operation in operations]
    voters_min = 1 + names.count("remove") + ("replace" in names)
    while len(cluster.seen.state.voters) < voters_min:
        cluster.perform("conclave add")
        cluster.check()
    if "promote" in names and not cluster.seen.state.learners:
        cluster.perform("conclave add --learner")
        cluster.check()
    if set(names) == {"up"}:
        cluster.perform("conclave down")
    return [command_for(cluster, operation) for operation in operations]


def command_for(cluster: Cluster, operation: Operation) -> str:
    if operation.name == "put":
        return cluster.next_put()
    state = cluster.seen.state
    return "conclave " + OPERATIONS[operation.name][0].format(
        node=state.voters[operation.node % len(state.voters)],
        learner=min(state.learners, default=""),
        login=cluster.setup.login,
    )


def operate(cluster: Cluster, operation: Operation) -> None:
    cluster.perform(*prepare(cluster, operation))


def interrupt(cluster: Cluster, operation: Operation, interruption: Interruption) -> None:
    (command,) = prepare(cluster, operation)
    before = cluster.intended
    result = cluster.shell.run(interruption.prefix(operation.name) + command)
    cluster.conclude((command, result))
    is_silent = result.code != 0 and result.output.startswith("failpoint: ")
    if interruption.how == "ctrl-c" and is_silent and operation.name != "put":
        cluster.shell.script.append("# The command has printed nothing, so nothing may change.")
        cluster.intended = before
    require_whole_snapshot(operation)


def overlap(cluster: Cluster, first: Operation, second: Operation | None) -> None:
    """Run two commands at once. Without `second`, run the same command twice."""
    commands = prepare(cluster, first, second or first)
    cluster.conclude(*zip(commands, cluster.shell.overlap(*commands), strict=True))
    require_whole_snapshot(first)


def fill_disk(cluster: Cluster, operation: Operation, free_kib: int) -> None:
    (command,) = prepare(cluster, operation)
    # The resize fails if a log grows between the measurement and the resize.
    cluster.shell.require(f"until fill_disk {free_kib}; do :; done")
    result = cluster.shell.run(command)
    cluster.shell.require("free_disk")
    cluster.conclude((command, result))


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
    cluster.seen = replace(cluster.seen, stores=stores_in(WORK / cluster.data))
    if number == len(voters):
        cluster.intended |= {replace(state, keys=BACKUP_KEYS) for state in cluster.intended}
    if interruption:
        is_minority = 2 * number < len(voters)
        cluster.user.interruption = interruption.prefix("replace" if is_minority else "restore")
    command = "conclave up -q" if is_stopped else f"conclave start {' '.join(nodes)}"
    cluster.conclude((command, cluster.shell.run(command)))


def boot_without_data(cluster: Cluster) -> None:
    """Run `up` while the volume is absent. A cluster without a volume lacks `cluster.json`."""
    hide, bring_back = f"mv {cluster.data}/cluster.json .", f"mv cluster.json {cluster.data}"
    if cluster.setup.has_volume:
        hide, bring_back = "unmount_volume", "mount_volume"
    cluster.perform("conclave down")
    cluster.shell.require(f"rm -rf run/* && {hide}")
    result = cluster.shell.run("conclave up -q")
    if result.code == 0:
        raise Violation(f"up starts a cluster although data is missing, after {hide}")
    if cluster.data not in result.output:
        raise Violation("up does not name the directory whose data is missing")
    if cluster.setup.has_volume and any((WORK / "volume").iterdir()):
        raise Violation("up writes to the mount point of the absent volume")
    cluster.shell.require(bring_back)
    cluster.perform("conclave up -q")


def upgrade(cluster: Cluster, operation: Operation) -> None:
    """Replace the installation. The restarted node has served no request, so it imports more."""
    cluster.shell.require("install_next_version")
    cluster.perform(f"conclave restart {cluster.seen.state.voters[0]}")
    cluster.check()
    cluster.write()
    operate(cluster, operation)


def restart(cluster: Cluster) -> None:
    """Ends each sequence, because only a start reads all the files that the steps have written."""
    cluster.perform("conclave down")
    cluster.perform("conclave up -q")


def require_whole_snapshot(operation: Operation) -> None:
    if operation.name == "save" and (WORK / "copy.db").exists():
        content = (WORK / "copy.db").read_bytes()
        if sha256(content[:-32]).digest() != content[-32:]:
            raise Violation("copy.db is not a whole snapshot")

"""The steps that run, interrupt and overlap commands."""

from dataclasses import dataclass

from tests.sequences.operations.cluster import Cluster

OPERATIONS = {
    "replace": ("replace {node}{login}", 36),
    "add": ("add{login}", 28),
    "add-learner": ("add --learner{login}", 26),
    "remove": ("remove {node}{login}", 18),
    "promote": ("promote {learner}{login}", 2),
    "wipe": ("down --wipe --yes", 36),
    "restore": ("snapshot restore backup.db --yes", 80),
    "copy": ("snapshot restore backup.db --keep-revisions --yes", 80),
    "save": ("snapshot save copy.db{login}", 8),
    "save-beside-data": ("snapshot save disk/home/copy.db{login}", 8),
    "compact": ("compact{login}", 3),
    "recover": ("recover --yes", 3),
    "defrag": ("defrag all{login}", 5),
    "down": ("down", 16),
    "up": ("up -q", 34),
    "put": ("", 2),
}
"""Each operation's arguments, and about how many effects it has (see `sandbox/failpoints.py`)."""
EFFECTS = {name: effects for name, (_, effects) in OPERATIONS.items()} | {"roll": 40, "undo": 5}
"""Also of the commands in `care.py`."""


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
        return f"interrupt {self.how} {1 + EFFECTS[operation] * self.percent // 100} "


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


def operate_while_stopped(cluster: Cluster, operation: Operation, is_quiet: bool) -> None:
    """A script goes on, although an earlier line or another person has stopped the cluster."""
    (command,) = prepare(cluster, operation)
    if operation.name != "up":
        cluster.perform("conclave down")
        command += " -q" * is_quiet
    cluster.conclude((command, cluster.run(command)))


def create_from_backup(cluster: Cluster, interruption: Interruption | None) -> None:
    cluster.require("conclave down --wipe --yes")
    command = f"{cluster.first_up()} --from-snapshot backup.db"
    if interruption:
        cluster.has_fault = True
        cluster.run(interruption.prefix("restore") + command)
    cluster.require(command)
    cluster.adopt()


def interrupt(cluster: Cluster, operation: Operation, interruption: Interruption) -> None:
    (command,) = prepare(cluster, operation)
    before = cluster.intended
    cluster.has_fault = interruption.how in ("kill-supervisor", "kill-both")
    result = cluster.run(interruption.prefix(operation.name) + command)
    cluster.conclude((command, result))
    is_silent = result.code != 0 and result.output.startswith("failpoint: ")
    if interruption.how == "ctrl-c" and is_silent and operation.name != "put":
        cluster.shell.script.append("# The command has printed nothing, so nothing may change.")
        cluster.intended = before


def overlap(cluster: Cluster, first: Operation, second: Operation | None) -> None:
    """Run two commands at once. Without `second`, run the same command twice."""
    # One command may stop the cluster, and the other would then choose a neighbour.
    commands = [cluster.named(line) for line in prepare(cluster, first, second or first)]
    cluster.conclude(*zip(commands, cluster.shell.overlap(*commands), strict=True))


def upgrade(cluster: Cluster, operation: Operation) -> None:
    """Replace the installation. The restarted node has served no request, so it imports more."""
    cluster.shell.require("install_next_version")
    cluster.perform(f"conclave restart {cluster.seen.state.voters[0]}")
    cluster.check()
    cluster.write()
    operate(cluster, operation)


def restart(cluster: Cluster) -> None:
    """Ends a sequence, because only a start reads all the files that the steps have written."""
    cluster.perform("conclave down")
    cluster.perform("conclave up -q")

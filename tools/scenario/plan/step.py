"""The steps of a drill or a scenario, such as `kill` or `exec`, as values.

A `Command` is one call of the management API. It has the parameters of the call, from
`cluster.methods.nodes`, and adds what the report needs: whether it is a fault, and which events
end it. The other steps act as a client, run a program, wait, or contain steps.

    Pause(nodes=("leader",)).params(9_000)  ──►  pause {"nodes": ["leader"], "for_ms": 9000}

The fields of a class are the keys of the step in a drill file (`notation`). The first field may
stand alone: `kill: leader`. The docstrings of steps and fields are the text of
`docs/reference/drill-files.md`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, ClassVar

import msgspec

from conclave.cluster.client.client import ROLLING_MS
from conclave.cluster.members.process_commands import signal_of
from conclave.cluster.methods import faults as fault_methods
from conclave.cluster.methods import members as member_methods
from conclave.cluster.methods import nodes as node_methods
from conclave.cluster.methods.data import RESTORE_MS
from conclave.cluster.methods.method import ignore_case
from conclave.cluster.methods.table import METHODS
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.process.process import HARMLESS

COMMAND_MS = 10_000.0
"""The longest time of one call on a busy machine. Part of the lifetime that faults get."""
NEW_LEADER = "new leader"
"""A condition of drills only: the term is higher than before the last fault."""
COMPACTED = "compacted"
"""A condition of drills only: every voting member has applied the last step `compact`."""
NODE_STARTS = frozenset({"node.starting", "service.starting", "member.removed"})
"""Events that end the downtime of a node."""


class Step(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of `steps` or `always`."""

    @property
    def duration_ms(self) -> int | None:
        """The time after which the step's fault ends by itself; None = it has no such time."""
        return None

    def longest_ms(self) -> float:
        """Return how long the step may take at most."""
        return 0.0


class Command(Step, frozen=True, kw_only=True):
    """One call of the management API. The class has the name of the command."""

    harmful: ClassVar[bool] = True
    """Whether the step can be a fault. `run.done_step` decides whether it was one."""
    duration_field: ClassVar[str] = ""
    """The parameter with the duration of the fault; "" = the command has none."""
    end_events: ClassVar[frozenset[str]] = frozenset()
    """Types of events that end the fault; none = it has ended when the call returns."""
    must_change: ClassVar[bool] = False
    """The step fails if it had no effect, such as killing a node that is already down."""
    attempts: ClassVar[int] = 1
    """Attempts before the step fails. On a busy machine, a transfer may exceed its time limit."""
    local_fields: ClassVar[frozenset[str]] = frozenset()
    """Fields that are not sent to the supervisor."""

    def __post_init__(self) -> None:
        ignore_case(self)

    @property
    def duration_ms(self) -> int | None:
        return getattr(self, self.duration_field, None)

    def params(self, lifetime_ms: float) -> dict[str, Any]:
        """Return the parameters of the call. A fault without a duration gets `lifetime_ms`.

        Raises:
            BadRequest: the fault would end as it begins.
        """
        if getattr(self, "for_ms", None) == 0:
            raise BadRequest(
                "'for' must be longer than 0", hint="without 'for', the fault lasts until the end"
            )
        names = [name for name in self.__struct_fields__ if name not in self.local_fields]
        params = {name: getattr(self, name) for name in names}
        if self.duration_field and self.duration_ms is None:
            params[self.duration_field] = round(lifetime_ms)
        return params

    def longest_ms(self) -> float:
        own_ms = ROLLING_MS if getattr(self, "rolling", False) else getattr(self, "timeout_ms", 0)
        return max(COMMAND_MS, METHODS[step_name(self)].limit_ms if own_ms is None else own_ms)


class Start(node_methods.Start, Command, frozen=True):
    harmful: ClassVar[bool] = False
    nodes: tuple[str, ...] = ("down",)


class Stop(node_methods.Stop, Command, frozen=True):
    end_events: ClassVar[frozenset[str]] = NODE_STARTS
    must_change: ClassVar[bool] = True


class Restart(node_methods.RestartNodes, Command, frozen=True):
    pass


class Kill(node_methods.Kill, Command, frozen=True):
    duration_field: ClassVar[str] = "restart_after_ms"
    end_events: ClassVar[frozenset[str]] = NODE_STARTS
    must_change: ClassVar[bool] = True

    @property
    def is_harmless(self) -> bool:
        """Whether its signal does not end a process."""
        return signal_of(self) in HARMLESS

    def params(self, lifetime_ms: float) -> dict[str, Any]:
        if self.lose_disk or self.is_harmless:  # the node cannot start again, or keeps running
            return super().params(0) | {"restart_after_ms": self.restart_after_ms}
        # A rolling kill starts each node again at once.
        return super().params(0 if self.rolling else lifetime_ms)


class Pause(node_methods.Pause, Command, frozen=True):
    duration_field: ClassVar[str] = "for_ms"
    end_events: ClassVar[frozenset[str]] = frozenset(
        {"node.resumed", "node.exited", "service.resumed", "service.exited"}
    )
    must_change: ClassVar[bool] = True


class Resume(node_methods.Resume, Command, frozen=True):
    harmful: ClassVar[bool] = False
    nodes: tuple[str, ...] = ("paused",)


class Transfer(node_methods.Transfer, Command, frozen=True):
    attempts: ClassVar[int] = 5


class Defrag(node_methods.Defrag, Command, frozen=True):
    must_change: ClassVar[bool] = True


class Add(member_methods.Add, Command, frozen=True):
    pass


class Promote(member_methods.Promote, Command, frozen=True):
    nodes: tuple[str, ...] = ("learners",)


class Remove(member_methods.Remove, Command, frozen=True):
    pass


class Replace(member_methods.Replace, Command, frozen=True):
    pass


class DataStep(Command, frozen=True, kw_only=True):
    """A step on the data of the whole cluster. `run.data_steps` makes its calls."""

    harmful: ClassVar[bool] = False

    def longest_ms(self) -> float:
        return RESTORE_MS


class Snapshot(DataStep, frozen=True, kw_only=True):
    """Take a snapshot for a later `restore`. It needs a quorum, and is discarded after the run."""

    name: str = ""
    """A label that tells several snapshots apart. No file with this name is written."""


class Restore(DataStep, frozen=True, kw_only=True):
    """Restore a snapshot of this run, as `conclave snapshot restore` does. The
    writes after the snapshot are given up."""

    harmful: ClassVar[bool] = True
    name: str = ""
    """The label of the snapshot. Default: the latest one."""


class Recover(DataStep, frozen=True, kw_only=True):
    """Bring back a cluster whose majority has lost its disks, as `conclave recover` does. The
    writes that reached no survivor are given up."""


class InjectFault(Command, frozen=True):
    """A command whose fault lasts until `heal`, or for the time in `for`."""

    duration_field: ClassVar[str] = "for_ms"
    end_events: ClassVar[frozenset[str]] = frozenset({"fault.expired", "fault.cleared"})


class Partition(fault_methods.Partition, InjectFault, frozen=True):
    local_fields: ClassVar[frozenset[str]] = frozenset({"majority_lost"})
    majority_lost: bool = False
    """Allow a partition in which no group has a majority, so that all writes fail."""


class Link(fault_methods.Link, InjectFault, frozen=True):
    pass


class Slow(fault_methods.Slow, InjectFault, frozen=True):
    pass


class Failpoint(fault_methods.Failpoint, InjectFault, frozen=True):
    pass


class Heal(Command, frozen=True, kw_only=True):
    """Remove faults and resume paused nodes. Without keys, all faults are removed."""

    # Not from `fault_methods.Heal`: a file cannot name faults by their IDs.
    harmful: ClassVar[bool] = False
    nodes: tuple[str, ...] = ()
    """Remove only the faults on these nodes and services."""
    ways: tuple[str, ...] = ()
    """Remove only the faults on these links."""


class Compact(Step, frozen=True, kw_only=True):
    """Compact the history up to the current revision, as an etcd client does."""

    def longest_ms(self) -> float:
        return COMMAND_MS


class Shell(Step, frozen=True, kw_only=True):
    """A step that runs a command of the user."""

    command: str
    """The command, run by /bin/sh."""
    timeout_ms: float

    def longest_ms(self) -> float:
        return self.timeout_ms


class Exec(Shell, frozen=True, kw_only=True):
    """Run a shell command with the cluster's environment variables.

    It must exit with code 0. For a service `lockd`, the variable `LOCKD_PORT` holds its port.
    """

    timeout_ms: float = 60_000.0
    """The command is killed after this time, and the step fails."""
    allow_failure: bool = False
    """Accept any exit code. `conclave explore` does not retry the command after a fault."""


class Expect(Shell, frozen=True, kw_only=True):
    """Retry a shell command until it exits with code 0. It gets the same variables as `exec`."""

    timeout_ms: float = 10_000.0
    """The step fails if the command has not succeeded within this time."""


class Test(Shell, frozen=True, kw_only=True):
    """Run a test once. It gets the same variables as `exec`, and must exit with code 0.

    `conclave explore` never retries it, and tells the injected error from a wrong result.
    """

    __test__ = False  # pytest would collect the class

    timeout_ms: float = 600_000.0
    """The command is killed after this time, and the step fails."""


class Sleep(Step, frozen=True, kw_only=True):
    """Wait while the load continues."""

    for_ms: float
    """How long to wait."""

    def longest_ms(self) -> float:
        return self.for_ms


class Wait(Step, frozen=True, kw_only=True):
    """Wait for a condition. The drill is aborted if the wait times out."""

    until: str
    """`new leader`, `compacted` (every voting member has applied the last `compact`), or a
    condition of `conclave wait`, such as `ready` or `term>7`."""
    timeout_ms: float = 30_000.0
    """Abort the drill after this time."""
    for_ms: float = 0.0
    """The condition must hold continuously for this long."""

    def longest_ms(self) -> float:
        return self.timeout_ms


class Parallel(Step, frozen=True, kw_only=True):
    """Run several lists of steps at the same time, and wait for all of them."""

    branches: tuple[tuple[Step, ...], ...]

    def longest_ms(self) -> float:
        return max(map(longest_ms, self.branches), default=0.0)


class Repeat(Step, frozen=True, kw_only=True):
    """Run steps several times."""

    times: int
    steps: tuple[Step, ...]

    def longest_ms(self) -> float:
        return self.times * longest_ms(self.steps)


class At(Step, frozen=True, kw_only=True):
    """Run steps at a given time after the drill's first step, or immediately if it has passed."""

    at_ms: float
    steps: tuple[Step, ...]

    def longest_ms(self) -> float:
        return self.at_ms + longest_ms(self.steps)


class Every(Step, frozen=True, kw_only=True):
    """Run steps repeatedly for a given time, with a random delay before each round."""

    least_ms: float
    most_ms: float
    for_ms: float
    steps: tuple[Step, ...]

    def longest_ms(self) -> float:
        return self.for_ms + longest_ms(self.steps)


STEP_TYPES: Mapping[str, type[Step]] = {
    kind.__name__.lower(): kind
    for kind in (
        *(Start, Stop, Restart, Kill, Pause, Resume, Transfer, Add, Promote, Remove, Replace),
        *(Snapshot, Restore, Recover),
        *(Defrag, Partition, Link, Slow, Failpoint, Heal, Compact, Exec, Expect, Test, Sleep, Wait),
    )
}
"""Steps that hold no other steps, by their names in a drill file."""

COUNTED_FAULTS = frozenset({"link", "disk", "point"})
"""Kinds of faults that have an effect only if a message, a write or a failpoint is reached. The
events `fault.hit` show that."""
SHELL_STEPS = frozenset(name for name, kind in STEP_TYPES.items() if issubclass(kind, Shell))


def step_name(step: Step) -> str:
    """Return the name in a drill file: `kill` for a `Kill`."""
    return type(step).__name__.lower()


def single_steps(steps: Sequence[Step], path: str) -> Iterator[tuple[str, Step]]:
    """Yield the steps that hold no others, each with its place in the file."""
    for number, step in enumerate(steps):
        place = f"{path}[{number}]"
        if isinstance(step, Parallel):
            for branch, inner in enumerate(step.branches):
                yield from single_steps(inner, f"{place}.parallel[{branch}]")
        elif inner := getattr(step, "steps", ()):
            yield from single_steps(inner, f"{place}.steps")
        else:
            yield place, step


def path_of(step: Step, steps: Sequence[Step], path: str) -> str:
    """Return the place of this very step among others, which may equal it."""
    return next((place for place, each in single_steps(steps, path) if each is step), "")


def longest_ms(steps: tuple[Step, ...]) -> float:
    """Return how long steps may take one after the other."""
    return sum(step.longest_ms() for step in steps)

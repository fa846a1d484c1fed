"""The members' disks in a simulation: their speed, their faults and their damage.

`PacedWriter` replaces the writer thread. It takes time for each group of writes, and the loop
sometimes runs between a write and its acknowledgement.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random
from typing import TYPE_CHECKING

from conclave.node.machine.envelope import RequestKind
from conclave.node.raft.message import Entry
from conclave.node.storage.first_copy import donor_for
from conclave.store.donor import Donor
from conclave.store.errors import DiskFailed, Quarantined
from tests.simulator.churn import add, ask
from tests.simulator.disk_fault import STAGES, Fault, MachineDied
from tests.simulator.observer import Observer, fail
from tests.simulator.simulated_disk import SimulatedDisk
from tests.support.member_cluster import Node
from tests.support.memory.store import MemoryStore, SteppedWriter

if TYPE_CHECKING:
    from tests.simulator.world import World

__all__ = [
    "DISK_ACTIONS",
    "DISK_WEIGHTS",
    "MachineDied",
    "SimulatedDisk",
    "disk_of",
    "make_disk",
    "open_store",
]


RARE_KINDS = ("chunk", "chunk", "flip", "flip", "sweep", "floor", "conf")
WAITING_MAX = 3
"""Faults that wait for a write of a rare kind, at one disk."""


class PacedWriter(SteppedWriter):
    """A writer with the speed of its disk."""

    def __init__(
        self, writer: SteppedWriter, disk: SimulatedDisk, clock: Callable[[], float]
    ) -> None:
        """Replace a writer that is still empty."""
        super().__init__(writer._committer, writer._validator)
        self._disk = disk
        self._clock = clock
        self._due = 0.0

    def step(self, batches_max: int | None = None) -> bool:
        """Do the work that is due. Returns False if nothing was acknowledged."""
        disk = self._disk
        if disk.stalled:
            return False
        if disk.latency[1] == 0.0 and not self.busy:
            return super().step(batches_max)
        if not self.busy:
            if not self.take(batches_max):
                return False
            self._due = self._clock() + disk.rng.uniform(*disk.latency)
        # The current group becomes fast together with the disk.
        if disk.latency[1] and self._clock() < self._due:
            return False
        if not self.written:
            self.write()
            if disk.latency[1] and disk.rng.random() < 0.5:
                return False  # the loop may run before it learns of the write
        self.acknowledge()
        return True


class DiskFaults(Observer):
    """Ends processes in the middle of a turn, and ends all disk faults when the liveness phase
    begins.

    It also stops members whose damaged disk was not noticed yet.
    """

    def __init__(self, world: World) -> None:
        self._world = world

    def started(self, node: Node) -> None:
        applier, disk = node.parts.applier, disk_of(node)
        apply = applier.apply

        def watched(entries_max: int, has_time: Callable[[], bool]) -> Entry | None:
            if disk.faults:
                disk.reach("before_apply")
            last = apply(entries_max, has_time)
            if disk.faults:
                disk.reach("after_apply")
            return last

        setattr(applier, "apply", watched)  # noqa: B010  mypy calls an assignment an error

    def ended(self, node: Node) -> None:
        """When a process is killed, its current write may or may not have completed."""
        disk, writer = disk_of(node), node.process.store.writer
        if writer.busy and not writer.written and not disk.failed and disk.rng.random() < 0.5:
            with suppress(MachineDied):
                writer.write()

    def calming(self) -> None:
        for node in self._world.nodes:
            disk = disk_of(node)
            disk.mend()
            if disk.damaged or disk.must_refuse:
                self._world.lose(node, disk.damaged or disk.must_refuse)


def make_disk(world: World, member: int) -> SimulatedDisk:
    """Create the disk of a member."""
    if not any(isinstance(observer, DiskFaults) for observer in world.observers):
        world.observers.append(DiskFaults(world))
    disk = SimulatedDisk(Random(f"disk/{world.plan.seed}/{member}"), world.hit)
    if "crash_at_boot" in world.plan.weights and disk.rng.random() < 0.2:  # during the first start
        disk.faults.append(Fault(disk.rng.choice(STAGES)))
    return disk


def disk_of(node: Node) -> SimulatedDisk:
    assert isinstance(node.engine, SimulatedDisk)
    return node.engine


def choose_donor(world: World, node: Node) -> Donor | None:
    """Every second start of an added member may copy any running member, however far behind. The
    supervisor would take only the leader."""
    disk = disk_of(node)
    donors = [each for each in world.nodes if each.up and not disk_of(each).must_refuse]
    if node.id <= world.plan.members or disk.known or not donors or disk.rng.random() < 0.5:
        return None
    chosen = disk.rng.choice(donors)
    copy = partial(disk.copy_of, disk_of(chosen), world.plan.store_config)
    return replace(
        donor_for(node.id, chosen.id, copy, node.journal),
        on_used=lambda _: world.hit("copy_used"),
        on_discarded=lambda _: world.hit("copy_discarded"),
    )


def open_store(world: World, node: Node) -> MemoryStore:
    """Open a member's disk as the product does at start.

    Raises: Quarantined: the disk is damaged. MachineDied: the process ended during the start, or
    the disk cannot be opened now. SimulationFailed: a damaged disk was accepted, or an intact one
    was refused.
    """
    disk = disk_of(node)
    try:
        if disk.found:  # the supervisor does not restart such a member
            raise Quarantined("found while serving")
        store = node.open_store(choose_donor(world, node))
    except MachineDied:
        world.hit("crash_at_boot")
        raise
    except DiskFailed as failure:
        world.hit("disk_full_start")
        raise MachineDied(failure.reason) from failure
    except Quarantined as refusal:
        if not disk.damaged:
            fail("a good disk is refused", member=node.id, because=refusal.reason)
        world.hit("quarantine_entered")
        raise
    if disk.must_refuse:
        fail("a disk was trusted that must not be", member=node.id, because=disk.must_refuse)
    if store.image.write_seq < disk.acknowledged:
        fail("an acknowledged batch was lost", member=node.id, wanted=disk.acknowledged)
    writer = PacedWriter(store.writer, disk, lambda: world.now)
    return replace(store, writer=writer)


# Actions.


def crash_at_write(world: World, node: Node) -> None:
    """End the process in one of its next writes, or in the current one."""
    rng = world.rng
    skip = rng.choice([0, 0, 0, 1, 3])
    disk_of(node).faults.append(Fault(rng.choice(STAGES), skip=skip, power=is_power(world)))
    world.sync(node, rng.choice([1, 2, None]))


def crash_at_kind(world: World, node: Node) -> None:
    """End the process in the next write of a rare kind."""
    rng, faults = world.rng, disk_of(node).faults
    if len(faults) < WAITING_MAX:
        faults.append(Fault(rng.choice(STAGES), rng.choice(RARE_KINDS), power=is_power(world)))


def crash_at_apply(world: World, node: Node) -> None:
    """End the process in the middle of one of its next turns."""
    stage = world.rng.choice(["before_apply", "after_apply"])
    disk_of(node).faults.append(Fault(stage, skip=world.rng.randrange(3)))


def crash_at_boot(world: World, node: Node) -> None:
    """End the next process while it starts."""
    if not node.up:
        disk_of(node).faults.append(Fault(world.rng.choice(STAGES), power=is_power(world)))


def is_power(world: World) -> bool:
    """Whether the machine loses its power together with the process."""
    return world.rng.random() < 0.4


def write_fails(world: World, node: Node) -> None:
    """Let one of the next writes fail, or fill the disk."""
    rng, disk = world.rng, disk_of(node)
    if rng.random() < 0.3:
        disk.full = True
        world.later(rng.uniform(0, 5), lambda: make_room(disk))
        return
    stage, error = rng.choice(
        [
            ("before_write", "no space left on device"),
            ("before_write", "input/output error"),
            ("before_sync", "input/output error"),
        ]
    )
    disk.faults.append(Fault(stage, skip=rng.randrange(4), error=error))


def make_room(disk: SimulatedDisk) -> None:
    disk.full = False


def slow_disk(world: World, node: Node) -> None:
    """Slow the disk down for a while."""
    rng, disk = world.rng, disk_of(node)
    worst = rng.choice([0.02, 0.1, 0.1, 0.5, 0.5, 5.0])
    disk.latency = (rng.choice([0.0, worst / 2]), worst)
    world.later(rng.uniform(0, 10), lambda: hurry_up(disk))


def hurry_up(disk: SimulatedDisk) -> None:
    disk.latency = (0.0, 0.0)


def hang_disk(world: World, node: Node) -> None:
    """Stall the disk for a while."""
    disk = disk_of(node)
    disk.stalled = True
    world.later(world.rng.uniform(0, world.rng.choice([1, 3, 10])), lambda: resume_disk(disk))


def resume_disk(disk: SimulatedDisk) -> None:
    disk.stalled = False


def power_loss(world: World, node: Node) -> None:
    """Cut the power of one member's machine."""
    if node.up:
        die_writing(world, node)
        world.crash(node, why="power loss")
    disk_of(node).power_loss()


def blackout(world: World, node: Node) -> None:
    """Cut the power of all members."""
    for each in world.nodes:
        power_loss(world, each)


def die_writing(world: World, node: Node) -> None:
    """Let the current write reach the page cache, but not the disk."""
    if world.rng.random() < 0.7:
        fault = Fault("before_sync")
        disk_of(node).faults.insert(0, fault)
        world.sync(node)
        if fault in disk_of(node).faults:
            disk_of(node).faults.remove(fault)


def lose_tail(world: World, node: Node) -> None:
    """Remove the last writes of a stopped member."""
    disk = disk_of(node)
    if may_damage(world, node):
        world.crash(node, why="before damage")
        disk.lose(world.rng.choice([1, 2, 5, 20]))


def lose_middle(world: World, node: Node) -> None:
    """Remove some of the last writes of a stopped member, but keep newer ones."""
    if may_damage(world, node):
        world.crash(node, why="before damage")
        kept = world.rng.choice([1, 1, 2, 5])
        disk_of(node).lose(kept + world.rng.choice([1, 2, 5]), kept)


def damage_record(world: World, node: Node) -> None:
    """Make a record unreadable."""
    disk = disk_of(node)
    if may_damage(world, node):
        world.crash(node, why="before damage")
        if world.rng.random() < 0.1:
            disk.damage_mark()
        else:
            world.trace.say(node.id, "is damaged", what=disk.damage())


def replace_lost(world: World, node: Node) -> None:
    """Replace a member whose disk is lost, as an operator would do."""
    if node.runs and world.plan.spares:
        members = {*node.parts.conf.voters, *node.parts.conf.learners}
        lost = [member for member in world.gone if member in members]
        if lost:
            ask(world, node, RequestKind.MEMBER_REMOVE, lost[0])
            add(world, node)


def may_damage(world: World, node: Node) -> bool:
    """Whether the cluster can lose this member forever."""
    disk = disk_of(node)
    return not (world.quiet or disk.damaged or disk.must_refuse) and world.can_lose(node)


DISK_ACTIONS = {
    "crash_at_write": crash_at_write,
    "crash_at_kind": crash_at_kind,
    "crash_at_apply": crash_at_apply,
    "crash_at_boot": crash_at_boot,
    "write_fails": write_fails,
    "slow_disk": slow_disk,
    "hang_disk": hang_disk,
    "power_loss": power_loss,
    "blackout": blackout,
    "lose_tail": lose_tail,
    "lose_middle": lose_middle,
    "damage_record": damage_record,
    "replace_lost": replace_lost,
}

DISK_WEIGHTS = {
    "crash_at_write": 0.6,
    "crash_at_kind": 0.5,
    "crash_at_apply": 0.2,
    "crash_at_boot": 0.2,
    "write_fails": 0.3,
    "slow_disk": 0.4,
    "hang_disk": 0.2,
    "power_loss": 0.2,
    "blackout": 0.05,
    "lose_tail": 0.04,
    "lose_middle": 0.03,
    "damage_record": 0.05,
    "replace_lost": 0.5,
}

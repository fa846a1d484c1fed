"""A store on a simulated disk through many crashes and restarts.

Either all acknowledged batches are present and nothing else, or the start refuses the disk. A disk
that ignores syncs must violate this rule, which proves that the test works.
"""

from __future__ import annotations

from random import Random

import pytest

from conclave.store.config import StoreConfig
from conclave.store.errors import DiskFailed, Quarantined
from tests.simulator.disk_fault import KINDS, STAGES, Fault, MachineDied
from tests.simulator.simulated_disk import SimulatedDisk
from tests.store.crash.script import Content, Performer, content_of, script
from tests.support.memory.store import MemoryStore, open_memory_store
from tests.support.store_parts import CLUSTER, CONF, MEMBER

CONFIG = StoreConfig(sweep_records=3, tail_bytes_max=100_000)


def opened(disk: SimulatedDisk) -> MemoryStore:
    return open_memory_store(disk, CLUSTER, MEMBER, CONFIG, first_conf=CONF)


class CrashingStore:
    """One disk with random crashes, and its acknowledged batches."""

    def __init__(self, seed: int, *, syncs: bool = True) -> None:
        self.rng = Random(seed)
        self.marks: list[str] = []
        self.disk = SimulatedDisk(Random(seed + 1), self.marks.append, syncs=syncs)
        self.contents = {1: Content()}
        """The content after each batch, by its number."""
        self.acknowledged = 0
        self.store = self.start()

    def start(self) -> MemoryStore:
        """Start until it succeeds, and check the content."""
        while True:
            try:
                store = opened(self.disk)
                break
            except (MachineDied, DiskFailed):
                self.disk.mend()
        assert not self.disk.must_refuse
        found = content_of(store)
        assert found.write_seq >= self.acknowledged, "an acknowledged batch is lost"
        assert found == self.contents[found.write_seq]
        tail = tuple(store.image.tail)
        assert tail == found.entries[len(found.entries) - len(tail) :]
        self.contents = {found.write_seq: found}
        return store

    def live(self, steps: int) -> None:
        """Write until the process ends, or for this number of steps."""
        performer = Performer(self.store)
        (start,) = self.contents.values()
        story = script(self.rng.getrandbits(32), start)
        for _ in range(steps):
            step, content = next(story)
            self.contents[content.write_seq] = content
            try:
                assert performer.submit(step) == content.write_seq
                if self.rng.random() < 0.6:
                    self.store.writer.step(self.rng.choice([1, 2, None]))
                if self.rng.random() < 0.3:
                    self.store.writer.tidy()
            except MachineDied:
                return
            finally:
                durable = self.store.writer.take_durable()
                self.acknowledged = max(self.acknowledged, durable)

    def die(self) -> bool:
        """End the process in a random way. Returns False if the disk was damaged for good."""
        disk, rng = self.disk, self.rng
        disk.mend()
        if rng.random() < 0.3:
            disk.power_loss()
        if rng.random() < 0.1:
            disk.lose(rng.randrange(1, 6), rng.choice([0, 0, 1, 2]))
        if disk.must_refuse:
            with pytest.raises(Quarantined):
                opened(disk)
            return False
        return True

    def arm(self) -> None:
        rng = self.rng
        self.disk.faults.append(
            Fault(
                rng.choice(STAGES),
                rng.choice(["any", *KINDS]),
                skip=rng.choice([0, 0, 1, 3]),
                power=rng.random() < 0.5,
                error="input/output error" if rng.random() < 0.1 else "",
            )
        )

    def run(self, lives: int) -> None:
        for _ in range(lives):
            if self.rng.random() < 0.8:
                self.arm()
            self.live(self.rng.randrange(1, 30))
            if not self.die():
                return
            self.store = self.start()


@pytest.mark.slow
def test_whatever_happens_every_acknowledged_batch_is_there_or_the_start_refuses() -> None:
    marks: set[str] = set()
    quarantined = 0
    for seed in range(100):
        life = CrashingStore(seed)
        life.run(15)
        marks.update(life.marks)
        quarantined += bool(life.disk.must_refuse)

    assert quarantined > 10
    assert marks >= {f"crash_{stage}" for stage in STAGES}
    assert marks >= {"power_loss_kept_prefix", "power_loss_lost_all", "crash_in_snapshot_chunk"}
    assert marks >= {"crash_at_flip", "crash_in_sweep", "crash_at_compaction"}


def test_disk_that_lies_about_its_syncs_is_found_out() -> None:
    """Older writes are lost and newer ones kept, and the mark may be as old as both."""
    broken: set[str] = set()
    for seed in range(40):
        try:
            CrashingStore(seed, syncs=False).run(15)
        except (AssertionError, Quarantined) as error:
            broken.add(str(error).partition("\n")[0])

    assert any("an acknowledged batch is lost" in text for text in broken)
    assert any("is missing" in text for text in broken), broken


def test_same_seed_same_run() -> None:
    def outcome() -> tuple[list[str], list[tuple[bytes, bytes]]]:
        life = CrashingStore(7)
        life.run(15)
        return life.marks, list(life.disk._values.items())

    first = outcome()

    assert first == outcome()

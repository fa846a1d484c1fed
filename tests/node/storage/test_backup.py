"""A backup is the same file, whatever room the data disk has."""

import tracemalloc
from collections.abc import Callable
from functools import cache
from hashlib import sha256
from io import BytesIO
from pathlib import Path

from conclave.node.machine.export import Origin, buckets
from conclave.node.storage.backup import Backup
from conclave.node.storage.spool import Spool
from conclave.store.bolt import BoltWriter
from conclave.store.room import Room
from conclave.store.space import RESERVE_BYTES_MIN, free_bytes
from tests.support.machine import Replica
from tests.support.small_disk import leave_free, run_on_small_disk

MIB = 1 << 20
ORIGIN = Origin(index=7, term=3, voters=(1,), learners=(), version="3.6.0")


@cache
def state() -> Replica:
    """About 8 MiB, in small and large values."""
    replica = Replica()
    for number in range(800):
        replica.put(b"k%d" % number, b"%4d" % number * (25_000 if number % 10 == 0 else 10))
    return replica


@cache
def expected_digest() -> bytes:
    writer = BoltWriter(file := BytesIO())
    for name, items in buckets(state().view, ORIGIN):
        writer.begin(name)
        writer.take(items)
    writer.close()
    return sha256(file.getvalue()).digest()


def converted(spool: Spool, meanwhile: Callable[[], object] = lambda: None) -> Backup:
    backup = Backup(state().view, ORIGIN, spool, lambda: None)
    while not backup.work(16):
        meanwhile()
    return backup


def read_until(backup: Backup, remaining: int) -> None:
    while backup.remaining > remaining:
        if not backup.read(30_000):
            while not backup.work(16):
                pass


def assert_completes(backup: Backup) -> None:
    read_until(backup, 0)
    assert backup.digest == expected_digest()
    backup.close()


def test_backup_uses_its_spool_if_the_disk_has_room(tmp_path: Path) -> None:
    spool = Spool(Room(tmp_path))
    backup = converted(spool)

    read_until(backup, 0)

    assert not spool.is_discarded
    assert_completes(backup)


def test_backup_releases_the_state_when_its_spool_has_the_whole_file(tmp_path: Path) -> None:
    releases = []
    backup = Backup(state().view, ORIGIN, Spool(Room(tmp_path)), lambda: releases.append(1))

    while not backup.work(16):
        assert not releases

    assert releases == [1]
    assert_completes(backup)
    assert releases == [1]


def test_backup_continues_if_it_loses_its_spool_during_the_conversion(tmp_path: Path) -> None:
    spool = Spool(Room(tmp_path))

    assert_completes(converted(spool, meanwhile=spool.discard))


def test_backup_needs_no_writable_directory() -> None:
    assert_completes(converted(Spool(Room(Path("/proc/self/fd")))))


def test_backup_without_a_spool_holds_little_memory() -> None:
    expected_digest()
    tracemalloc.start()
    try:
        assert_completes(converted(Spool()))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert peak < 2 * MIB


def test_backups_leave_the_reserve_of_all_members(tmp_path: Path) -> None:
    run_on_small_disk(leave_the_reserve, tmp_path)


def leave_the_reserve(disk: Path) -> None:
    (disk / "db").mkdir()
    room, reserve = Room(disk / "db"), 3 * RESERVE_BYTES_MIN
    room.members = lambda: 3
    for free in (0, reserve + MIB, reserve + 20 * MIB):
        leave_free(disk, free)
        seen = [free]

        def measure(seen: list[int] = seen) -> None:
            seen.append(free_bytes(disk))

        for backup in [converted(Spool(room), measure) for _ in range(3)]:
            assert_completes(backup)
        assert min(seen) >= min(free, reserve)

    leave_free(disk, 100 * MIB)
    backup = converted(Spool(room))
    backup.check_room()
    assert not backup.is_lost
    leave_free(disk, reserve - MIB)
    backup.check_room()
    assert backup.is_lost

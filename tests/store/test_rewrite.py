"""The thread that compacts the database to free disk space, while writes continue."""

from __future__ import annotations

import threading
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from conclave.store import leveldb
from conclave.store.boot import Store, open_store
from conclave.store.config import StoreConfig
from conclave.store.directory import DataDirectory
from conclave.store.engine import Engine
from conclave.store.errors import InvariantViolated, StillRead
from conclave.store.leveldb import LevelDBEngine
from conclave.store.log import Batch
from conclave.store.record import HardState
from conclave.store.rewrite import EVERYTHING, ThreadRewriter
from conclave.store.room import NoRoom
from conclave.store.space import free_bytes
from tests.support.memory.engine import MemoryEngine, MemoryEngineFailed
from tests.support.memory.store import ImmediateRewriter
from tests.support.small_disk import leave_free, run_on_small_disk

DEADLINE_S = 60.0
MIB = 1 << 20


class Held(MemoryEngine):
    """An engine whose rewrite blocks until the test releases it."""

    def __init__(self) -> None:
        super().__init__()
        self.begun = threading.Event()
        self.go_on = threading.Event()
        self.failure: Exception | None = None

    def rewrite(self, lo: bytes, hi: bytes, clean=(), *, thorough=True) -> None:
        self.begun.set()
        assert self.go_on.wait(DEADLINE_S)
        if self.failure is not None:
            raise self.failure


def ended(rewriter: ThreadRewriter) -> None:
    thread = rewriter._thread
    assert thread is not None
    thread.join(DEADLINE_S)
    assert not thread.is_alive()


def never(error: BaseException) -> None:
    raise AssertionError(error)


def test_rewriter_is_busy_until_the_engine_is_done() -> None:
    engine = Held()
    rewriter = ThreadRewriter(engine, never)
    idle = rewriter.busy

    rewriter.begin()
    assert engine.begun.wait(DEADLINE_S)
    working = rewriter.busy
    engine.go_on.set()
    ended(rewriter)

    assert (idle, working, rewriter.busy) == (False, True, False)


def test_rewriter_runs_one_rewrite_at_a_time() -> None:
    engine = Held()
    rewriter = ThreadRewriter(engine, never)
    rewriter.begin()

    with pytest.raises(InvariantViolated):
        rewriter.begin()

    engine.go_on.set()
    ended(rewriter)
    rewriter.begin()
    ended(rewriter)


def test_rewriter_ends_the_process_if_the_disk_fails() -> None:
    engine = Held()
    engine.failure = MemoryEngineFailed()
    engine.go_on.set()
    deaths: list[BaseException] = []
    rewriter = ThreadRewriter(engine, deaths.append)

    rewriter.begin()
    ended(rewriter)

    assert deaths == [engine.failure]


def test_rewriter_reports_a_low_disk_and_continues() -> None:
    engine = Held()
    engine.failure = NoRoom(1, 2)
    engine.go_on.set()
    deaths: list[BaseException] = []
    rewriter = ThreadRewriter(engine, deaths.append)

    shortage = rewriter.begin()
    ended(rewriter)

    assert (shortage, deaths) == ([engine.failure], [])


def test_rewrite_on_a_low_disk_works_or_is_refused(tmp_path: Path) -> None:
    run_on_small_disk(rewrite_on_a_low_disk, tmp_path)


def rewrite_on_a_low_disk(disk: Path) -> None:
    leveldb._REWRITE_WAIT_SECONDS = 0.1  # this is a process of its own
    config = StoreConfig(write_buffer_bytes=MIB, group_bytes_max=MIB, table_bytes=MIB)
    engine = LevelDBEngine(disk / "db", config, create=True)
    rewriter, keys = ImmediateRewriter(engine), [b"k%03d" % number for number in range(400)]
    engine.load([(key, bytes(100_000))] for key in keys)
    assert not rewriter.begin()

    leave_free(disk, 0)
    (alone,) = rewriter.begin()
    assert rewriter.begin([(b"a", b"z")])
    engine.room.members = lambda: 3
    (together,) = rewriter.begin()
    assert together.needed_bytes == 3 * alone.needed_bytes

    engine.room.members = lambda: 1
    leave_free(disk, alone.needed_bytes + MIB)
    assert alone.needed_bytes < engine.size_on_disk() // 2
    assert not rewriter.begin()

    # Deleted records need no room, unless a snapshot keeps them.
    with engine.snapshot():
        engine.write([(key, None) for key in keys[1:]])
        leave_free(disk, 4 * MIB)
        assert rewriter.begin()
    assert not rewriter.begin()
    assert free_bytes(disk) > 40 * MIB
    engine.write([(b"last", b"v")])
    assert [key for key, _ in engine.scan(b"", b"")] == [keys[0], b"last"]


@pytest.fixture
def filled(tmp_path: Path):
    """20 MB, and the deletions of three quarters of them."""
    keys = [b"k%05d" % number for number in range(2_000)]
    with closing(LevelDBEngine(tmp_path, StoreConfig(), create=True)) as engine:
        engine.write((key, bytes(10_000)) for key in keys)
        engine.rewrite(*EVERYTHING)
        yield engine, [(key, None) for number, key in enumerate(keys) if number % 4]


def test_paused_scan_keeps_no_replaced_table(filled, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(leveldb, "_REWRITE_WAIT_SECONDS", 0.0)
    engine, deletions = filled
    engine.write(deletions)
    scan = engine.scan(b"", b"")
    next(scan)

    engine.rewrite(*EVERYTHING)

    assert engine.size_on_disk() < 6_000_000
    held = [each.path for each in psutil.Process().memory_maps()]
    held += [str(each.resolve()) for each in Path("/proc/self/fd").iterdir()]
    assert [each for each in held if str(tmp_path) in each and "(deleted)" in each] == []
    assert len(list(scan)) == 499


def test_rewrite_waits_for_a_scan_that_sees_the_deleted_records(filled) -> None:
    engine, deletions = filled
    scan, read = engine.scan(b"", b""), []
    engine.write(deletions)
    reader = threading.Timer(0.3, lambda: read.extend(scan))
    reader.start()

    engine.rewrite(*EVERYTHING)

    reader.join()
    assert (len(read), engine.size_on_disk() < 6_000_000) == (2_000, True)


def test_rewrite_fails_if_a_snapshot_keeps_the_space(filled, monkeypatch) -> None:
    monkeypatch.setattr(leveldb, "_REWRITE_WAIT_SECONDS", 0.0)
    engine, deletions = filled
    with engine.snapshot():
        engine.write(deletions)
        for _ in range(2):
            with pytest.raises(StillRead):
                engine.rewrite(*EVERYTHING)

    engine.rewrite(*EVERYTHING)

    assert engine.size_on_disk() < 6_000_000


@pytest.mark.parametrize("thorough", [True, False])
@pytest.mark.parametrize("clean", [(), [(b"a", b"k00100")]])
def test_rewrite_frees_what_a_snapshot_has_kept_on_the_lowest_level(tmp_path, clean, thorough):
    keys = [b"k%05d" % number for number in range(2_000)]
    with closing(LevelDBEngine(tmp_path, StoreConfig(table_bytes=MIB), create=True)) as engine:
        engine.write((key, bytes(10_000)) for key in keys)
        with engine.snapshot():
            engine.write((key, None) for key in keys[100:])
            for _ in range(2):
                engine.compact(*EVERYTHING)
        assert engine.size_on_disk() > 20_000_000

        engine.rewrite(*EVERYTHING, clean, thorough=thorough)

        assert engine.size_on_disk() < 2_000_000
        assert [key for key, _ in engine.scan(b"", b"")] == keys[:100]


def test_immediate_rewriter_finishes_within_begin() -> None:
    engine = Held()
    engine.go_on.set()
    rewriter = ImmediateRewriter(engine)

    rewriter.begin()

    assert engine.begun.is_set()
    assert not rewriter.busy


def opened(path: Path) -> Store:
    return open_store(DataDirectory(path), 1, 1, StoreConfig(), first_conf=b"conf")


def test_store_writes_during_a_rewrite(tmp_path: Path) -> None:
    store = opened(tmp_path / "db")
    engine: Engine = store.engine
    assert isinstance(engine, LevelDBEngine)

    store.rewriter.begin()
    for term in range(1, 50):
        store.writer.submit(Batch(hard_state=HardState(term, 1, 0)))
    ended(store.rewriter)
    store.close()
    again = opened(tmp_path / "db")

    assert again.image.hard_state == HardState(49, 1, 0)
    again.close()

"""The contract of `store.engine.Engine`, run over both implementations."""

import statistics
import time
import timeit
from collections.abc import Callable, Iterator
from operator import truediv
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.store.config import StoreConfig
from conclave.store.engine import Engine, Operation
from conclave.store.leveldb import LevelDBEngine, pause_after
from tests.support.memory.engine import MemoryEngine, MemoryEngineFailed
from tests.support.small_disk import leave_free, run_on_small_disk


@pytest.fixture(params=["memory", "leveldb"])
def engine(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Engine]:
    made: Engine
    if request.param == "memory":
        made = MemoryEngine()
    else:
        made = LevelDBEngine(tmp_path / "db", StoreConfig(), create=True)
    yield made
    made.close()


RECORDS: list[Operation] = [(b"a", b"1"), (b"b", b"2"), (b"b\x00", b"3"), (b"c", b"")]


def test_get_present_absent_and_empty_value(engine: Engine) -> None:
    engine.write(RECORDS)

    assert engine.get(b"b") == b"2"
    assert engine.get(b"c") == b""
    assert engine.get(b"d") is None


def test_write_applies_operations_in_order(engine: Engine) -> None:
    engine.write([(b"k", b"1"), (b"k", None), (b"k", b"2"), (b"gone", b"x"), (b"gone", None)])

    assert engine.get(b"k") == b"2"
    assert engine.get(b"gone") is None


def test_write_delete_of_absent_key(engine: Engine) -> None:
    engine.write([(b"never", None), (b"k", b"1")])

    assert list(engine.scan(b"", b"")) == [(b"k", b"1")]


@pytest.mark.parametrize(
    ("lo", "hi", "keys"),
    [
        (b"", b"", [b"a", b"b", b"b\x00", b"c"]),
        (b"b", b"", [b"b", b"b\x00", b"c"]),
        (b"", b"b", [b"a"]),
        (b"a", b"b\x00", [b"a", b"b"]),
        (b"b", b"b", []),
        (b"c", b"a", []),
        (b"d", b"", []),
    ],
)
def test_scan_is_half_open_in_both_directions(
    engine: Engine, lo: bytes, hi: bytes, keys: list[bytes]
) -> None:
    engine.write(RECORDS)

    assert [key for key, _ in engine.scan(lo, hi)] == keys
    assert [key for key, _ in engine.scan(lo, hi, reverse=True)] == keys[::-1]


def test_scan_down_to_the_only_record(engine: Engine) -> None:
    """plyvel loses a record that is both the first met on the way down and the lower bound."""
    engine.write(RECORDS)

    assert list(engine.scan(b"b", b"b\x00", reverse=True)) == [(b"b", b"2")]
    assert list(engine.scan(b"c", b"", reverse=True)) == [(b"c", b"")]
    assert list(engine.prefixed(b"b").scan(b"\x00", b"", reverse=True)) == [(b"\x00", b"3")]


def test_scan_shows_the_moment_of_the_call(engine: Engine) -> None:
    engine.write(RECORDS)
    scan = engine.scan(b"", b"")
    engine.write([(b"a", None), (b"b", b"new"), (b"z", b"new")])

    assert list(scan) == RECORDS


def test_snapshot_is_not_reached_by_later_writes(engine: Engine) -> None:
    engine.write(RECORDS)
    with engine.snapshot() as snapshot:
        engine.write([(b"a", None), (b"b", b"new")])

        assert snapshot.get(b"a") == b"1"
        assert list(snapshot.scan(b"a", b"c")) == RECORDS[:3]
        assert list(snapshot.scan(b"a", b"c", reverse=True)) == RECORDS[2::-1]
    assert engine.get(b"a") is None


@pytest.mark.parametrize("prefix", [b"s\x01", b"s\xff"])
def test_prefixed_hides_the_prefix_and_its_neighbours(engine: Engine, prefix: bytes) -> None:
    engine.write([(b"s\x00z", b"below"), (b"t", b"above"), (b"s\xfe\xff", b"below too")])
    engine.write([(prefix + key, value) for key, value in RECORDS])
    records = engine.prefixed(prefix)

    assert records.get(b"a") == b"1"
    assert records.get(b"z") is None
    assert list(records.scan(b"", b"")) == RECORDS
    assert list(records.scan(b"", b"", reverse=True)) == RECORDS[::-1]
    assert list(records.scan(b"b", b"c")) == RECORDS[1:3]
    assert list(records.scan(b"b", b"c", reverse=True)) == RECORDS[2:0:-1]
    assert list(records.scan(b"c", b"b")) == []


def test_compact_keeps_what_lives(engine: Engine) -> None:
    engine.write([(b"%04d" % number, b"x" * 100) for number in range(1000)])
    engine.write([(b"%04d" % number, None) for number in range(1, 999)])
    engine.compact(b"0001", b"0999")

    assert [key for key, _ in engine.scan(b"", b"")] == [b"0000", b"0999"]


def test_rewrite_keeps_what_lives(engine: Engine) -> None:
    engine.write(RECORDS)
    engine.write([(b"b", None)])

    engine.rewrite(b"\0", b"\xff")

    assert list(engine.scan(b"", b"")) == [RECORDS[0], *RECORDS[2:]]


MEGABYTE = 1 << 20


@pytest.mark.parametrize("count", [3, 40], ids=["in memory", "in tables"])
def test_rewrite_gives_back_what_is_dead(tmp_path: Path, count: int) -> None:
    """Also what LevelDB's own compaction of a range leaves: the overwritten in the lowest table."""
    engine = LevelDBEngine(tmp_path / "db", StoreConfig(), create=True)
    for number in range(count):
        engine.write([(b"s1", bytes(MEGABYTE)), (b"s2%d" % number, bytes(MEGABYTE))])
    engine.write([(b"s2%d" % number, None) for number in range(count)])
    before = engine.size_of(b"s", b"t") + engine.unsettled_bytes()

    engine.rewrite(b"\0", b"\xff")

    assert before > count * MEGABYTE
    assert MEGABYTE < engine.size_of(b"s", b"t") < 2 * MEGABYTE
    assert engine.unsettled_bytes() < MEGABYTE
    engine.close()


def test_rewrite_frees_both_sides_of_a_clean_range(tmp_path: Path) -> None:
    engine = LevelDBEngine(tmp_path / "db", StoreConfig(), create=True)
    for number in range(20):
        engine.write([(key, bytes(MEGABYTE)) for key in (b"a", b"m%02d" % number, b"z")])

    engine.rewrite(b"\0", b"\xff", clean=[(b"m", b"n")])

    assert engine.size_on_disk() // MEGABYTE == 22
    engine.close()


def test_load_shows_all_batches_but_the_last(engine: Engine) -> None:
    def batches():
        for number in range(20):
            assert number < 2 or engine.get(b"%d" % (number - 2)) == b"v"
            yield [(b"%d" % number, b"v")]

    engine.load(batches())

    assert len(list(engine.scan(b"", b""))) == 20


def test_load_puts_its_runs_below_a_prefix(engine: Engine) -> None:
    engine.load([[(b"b", b"1"), (b"c", b"2")], [], [(b"a", b"3"), (b"c", None)]], b"p")

    assert list(engine.scan(b"", b"")) == [(b"pa", b"3"), (b"pb", b"1")]
    assert engine.unsettled_bytes() < 100


@pytest.mark.parametrize("count", [1, 3])
def test_load_ends_at_a_failed_write(engine: Engine, count: int) -> None:
    def fail_once(*_):
        engine.before_write = None
        raise OSError("disk is full")

    engine.before_write = fail_once

    with pytest.raises(OSError, match="disk is full"):
        engine.load([RECORDS] * count)
    assert list(engine.scan(b"", b"")) == []


def test_size_of_counts_a_range(engine: Engine) -> None:
    engine.write([(b"a%d" % number, bytes(1000)) for number in range(100)])
    engine.write([(b"b%d" % number, bytes(1000)) for number in range(10)])
    engine.rewrite(b"\0", b"\xff")

    sizes = engine.size_of(b"a", b"b"), engine.size_of(b"b", b"c"), engine.size_of(b"c", b"d")

    assert 90_000 < sizes[0] < 130_000
    assert 9_000 < sizes[1] < 20_000
    assert sizes[2] == 0


def test_close_twice(engine: Engine) -> None:
    engine.close()
    engine.close()


def test_write_survives_reopen(tmp_path: Path) -> None:
    engine = LevelDBEngine(tmp_path / "db", StoreConfig(), create=True)
    engine.write(RECORDS)
    engine.close()
    again = LevelDBEngine(tmp_path / "db", StoreConfig())

    assert list(again.scan(b"", b"")) == RECORDS
    assert again.size_on_disk() > 0
    again.close()


def test_write_leaves_nothing_when_the_operations_raise(engine: Engine) -> None:
    def broken() -> Iterator[Operation]:
        yield b"half", b"written"
        raise RuntimeError("the caller's generator failed")

    with pytest.raises(RuntimeError):
        engine.write(broken())

    assert engine.get(b"half") is None


def test_open_of_what_is_not_there_is_a_failure(tmp_path: Path) -> None:
    with pytest.raises(LevelDBEngine.failures):
        LevelDBEngine(tmp_path / "db", StoreConfig())


def test_memory_fault_points_play_a_failing_disk() -> None:
    def fail(_: object) -> None:
        raise MemoryEngineFailed("no space left")

    engine = MemoryEngine(before_write=fail)
    with pytest.raises(engine.failures):
        engine.write([(b"not written", b"")])
    engine.before_write, engine.after_write = None, fail
    with pytest.raises(engine.failures):
        engine.write([(b"written unnoticed", b"")])

    assert [key for key, _ in engine.scan(b"", b"")] == [b"written unnoticed"]


keys = st.binary(min_size=1, max_size=3)
bounds = st.binary(max_size=3)
operations = st.lists(st.tuples(keys, st.none() | st.binary(max_size=2)), max_size=12)


@settings(deadline=None, max_examples=40)
@given(st.lists(operations, max_size=5), bounds, bounds)
def test_both_engines_agree_with_a_dict(
    tmp_path_factory: pytest.TempPathFactory, writes: list[list[Operation]], lo: bytes, hi: bytes
) -> None:
    leveldb = LevelDBEngine(tmp_path_factory.mktemp("db") / "db", StoreConfig(), create=True)
    memory = MemoryEngine()
    model: dict[bytes, bytes] = {}
    for write in writes:
        leveldb.write(write)
        memory.write(write)
        for key, value in write:
            if value is None:
                model.pop(key, None)
            else:
                model[key] = value
    expected = sorted(item for item in model.items() if lo <= item[0] and (not hi or item[0] < hi))

    for engine in (leveldb, memory):
        assert list(engine.scan(lo, hi)) == expected
        assert list(engine.scan(lo, hi, reverse=True)) == expected[::-1]
        assert all(engine.get(key) == model.get(key) for key in [b"?", *model])
    leveldb.close()


@pytest.mark.parametrize(
    ("size", "tables", "seconds"),
    [
        (4 << 20, 7, 0.0),
        (4 << 20, 8, 0.125),
        (1 << 20, 10, 0.125),
        (1 << 10, 11, 0.00025),
        (4 << 20, 11, 0.25),  # no longer than that, however much there is
        (4 << 20, 99, 0.25),
    ],
)
def test_writes_make_way_for_compactions(size: int, tables: int, seconds: float) -> None:
    assert pause_after(size, tables) == pytest.approx(seconds, rel=0.03)


def processor_seconds(work: Callable[[], object]) -> float:
    return timeit.timeit(work, timer=time.thread_time, number=1)


@pytest.mark.parametrize(("lo", "hi"), [(b"a", b"b"), (b"k", b"l")], ids=["before", "inside"])
def test_scan_passes_over_deleted_records_only_once(tmp_path: Path, lo: bytes, hi: bytes) -> None:
    """The loop cannot interrupt a pass. A second one would double the time."""
    engine = LevelDBEngine(tmp_path / "db", StoreConfig(), create=True)
    engine.write([(b"sa", b""), *((b"sk%06d" % n, None) for n in range(30_000)), (b"sz", b"")])
    records = engine.prefixed(b"s")

    scans, passes = [], []
    for _ in range(60):
        scans.append(processor_seconds(lambda: list(records.scan(lo, hi))))
        passes.append(processor_seconds(lambda: next(records.scan(b"k", b""))))
    engine.close()

    assert statistics.median(map(truediv, scans, passes)) < 1.5


@pytest.mark.parametrize("method", ["compact", "rewrite"])
def test_compaction_begins_after_a_full_write_buffer_has_become_a_table(
    tmp_path: Path, method: str
) -> None:
    """LevelDB would wait for that table at the head of its queue of writes."""
    path = tmp_path / "db"
    engine = LevelDBEngine(path, StoreConfig(write_buffer_bytes=4 << 20), create=True)
    database, logs = engine._db, []

    class Observed:
        write_batch, get_property = database.write_batch, database.get_property

        def compact_range(self, start: bytes, stop: bytes) -> None:
            logs.append(len(list(path.glob("*.log"))))
            database.compact_range(start=start, stop=stop)

    engine.write((b"k%06d" % n, bytes(100)) for n in range(200_000))
    engine.write([(b"next", b"")])  # LevelDB begins the table, and a second log
    engine._db = Observed()
    getattr(engine, method)(b"a", b"b")
    engine._db = database
    engine.close()

    assert set(logs) == {1}


@pytest.mark.parametrize("missing", [None, 0, 20, 39])
def test_get_all_equals_single_gets(engine: Engine, missing: int | None) -> None:
    keys = [b"%02d" % (number * 7 % 40) for number in range(40)]
    engine.write((b"p" + key, key) for key in keys)
    if missing is not None:
        engine.write([(b"p" + keys[missing], None)])
    records = engine.prefixed(b"p")

    assert [records.get_all(keys) for _ in range(2)] == [list(map(records.get, keys))] * 2


@pytest.mark.parametrize("value_bytes", [0, 100_000])
@pytest.mark.parametrize("count", [16, 17, 80, 90])
def test_scan_continues_across_chunks(engine: Engine, count: int, value_bytes: int) -> None:
    records = [(b"k" + bytes(number), bytes(value_bytes)) for number in range(count)]
    engine.write((b"p" + key, value) for key, value in records)
    reader = engine.prefixed(b"p")
    forward, backward = reader.scan(b"", b""), reader.scan(b"k", b"l", reverse=True)
    chunks = reader.chunks(b"k", b"l")

    engine.write((b"p" + key, None) for key, _ in records)

    assert list(forward) == list(backward)[::-1] == records
    assert [record for chunk in chunks for record in chunk] == records


def test_load_reports_a_table_that_cannot_be_written(tmp_path: Path) -> None:
    run_on_small_disk(load_too_much, tmp_path)


def load_too_much(disk: Path) -> None:
    """The write-ahead log fits, but it is not synced."""
    engine = LevelDBEngine(disk / "db", StoreConfig(), create=True)
    leave_free(disk, 3 << 20)

    with pytest.raises(engine.failures, match="No space"):
        engine.load([[(b"key", bytes(2 << 20))]])

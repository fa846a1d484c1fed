"""A torn end of a write-ahead log or a manifest loses only the torn write."""

import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from conclave.store.config import OFFLINE
from conclave.store.leveldb import LevelDBEngine
from conclave.store.repair import repair_copy

BLOCK, PAGE, HEADER = 32 << 10, 4 << 10, 7
Tear = Callable[[bytes, int], bytes]
TEARS: dict[str, Tear] = {
    "cut": lambda content, at: content[:at],
    "zeros": lambda content, at: content[:at].ljust(len(content), b"\0"),
    "zeros beyond the write": lambda content, at: content[:at].ljust(len(content) + BLOCK, b"\0"),
    "garbage": lambda content, at: content[:at] + Random(at).randbytes(len(content) - at),
    "one page of zeros": lambda content, at: content[:at] + bytes(PAGE) + content[at + PAGE :],
}


def only(path: Path, pattern: str) -> Path:
    (found,) = path.glob(pattern)
    return found


def written(path: Path, sizes: list[int]) -> list[int]:
    """Write one batch for each size. Returns the length of the log after each."""
    ends = []
    with closing(LevelDBEngine(path, OFFLINE, create=True)) as engine:
        for number, size in enumerate(sizes):
            engine.write([(b"%d" % number, b"v" * size)])
            ends.append(only(path, "*.log").stat().st_size)
    return ends


def recovered(source: Path, name: str, content: bytes) -> tuple[list[bytes], str]:
    """The keys of a copy in which one file has this content, and the damage that was repaired."""
    copy = source.with_name("copy")
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(source, copy)
    (copy / name).write_bytes(content)
    damage = repair_copy(copy)
    with closing(LevelDBEngine(copy, OFFLINE)) as engine:
        return [key for key, _ in engine.scan(b"", b"")], damage


@pytest.mark.slow
@pytest.mark.parametrize("tear", TEARS)
@pytest.mark.parametrize("room", [10_000, HEADER + 5, HEADER, 3, 0])
def test_torn_write_keeps_the_earlier_ones(tmp_path: Path, tear: str, room: int) -> None:
    """`room` is the rest of the block in which the last write begins."""
    db = tmp_path / "db"
    _, start, end = written(db, [10, BLOCK - room - 58, 70_000])
    assert start == BLOCK - room
    log = only(db, "*.log")
    inside = (0, 3, HEADER, PAGE)
    offsets = {start + 1, end - 1} | {
        at + each for at in (start, BLOCK, 2 * BLOCK) for each in inside
    }

    for at in sorted(offsets):
        keys, _ = recovered(db, log.name, TEARS[tear](log.read_bytes(), at))
        assert keys == [b"0", b"1"], at


@pytest.mark.parametrize("first", [0, 1, 2], ids=["earlier batch", "first", "middle"])
def test_stale_blocks_are_not_replayed(tmp_path: Path, first: int) -> None:
    """The blocks are from a log that was deleted, so their checksums are right."""
    written(tmp_path / "old", [BLOCK - 25, 70_000, 10])
    stale = only(tmp_path / "old", "*.log").read_bytes()[first * BLOCK :]
    assert written(tmp_path / "db", [10, BLOCK - 58])[-1] == BLOCK
    log = only(tmp_path / "db", "*.log")

    keys, damage = recovered(tmp_path / "db", log.name, log.read_bytes() + stale)

    assert (keys, damage) == ([b"0", b"1"], f"{log.name} is corrupt from byte {BLOCK} on")


@pytest.mark.parametrize("tear", TEARS)
def test_torn_manifest_loses_nothing(tmp_path: Path, tear: str) -> None:
    """The torn record replaces the log by a table. Its keys are so long that it has fragments."""
    db, keys = tmp_path / "db", [b"a" * 20_000, b"b" * 20_000]
    with closing(LevelDBEngine(db, OFFLINE, create=True)) as engine:
        engine.write([(key, b"v") for key in keys])
        log, manifest = only(db, "*.log"), only(db, "MANIFEST-*")
        logged, start = log.read_bytes(), manifest.stat().st_size
        engine.compact(b"y", b"z")
    log.write_bytes(logged)
    content = manifest.read_bytes()

    for at in (start, start + 3, start + HEADER, PAGE, BLOCK, BLOCK + 3, len(content) - 1):
        assert recovered(db, manifest.name, TEARS[tear](content, at))[0] == keys, at


def test_intact_files_need_no_repair(tmp_path: Path) -> None:
    written(tmp_path / "db", [10, BLOCK - HEADER - 58, 70_000, 10])

    assert repair_copy(tmp_path / "db") == ""


def test_damage_before_the_end_is_reported(tmp_path: Path) -> None:
    first, *_ = written(tmp_path / "db", [10, 70_000, 10])
    log = only(tmp_path / "db", "*.log")

    found = recovered(
        tmp_path / "db", log.name, TEARS["one page of zeros"](log.read_bytes(), BLOCK)
    )

    assert found == ([b"0"], f"{log.name} is corrupt from byte {first} on")

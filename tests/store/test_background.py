"""LevelDB's background work does not block the store: deleted files are freed on another thread,
its thread has a low priority, and members do not flush at the same time."""

from __future__ import annotations

import os
import resource
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

import pytest

from conclave.store.background import Background
from conclave.store.config import MIB, StoreConfig, write_buffer_of
from conclave.store.leveldb import LevelDBEngine
from tests.support.real_members import until
from tests.support.store_parts import SMALL

DELETED = " (deleted)"


@pytest.fixture
def background(tmp_path: Path) -> Iterator[Background]:
    made = Background(tmp_path)
    yield made
    made.close()


def open_files(directory: Path) -> set[str]:
    """Names of the files of a directory that this process has open, with the kernel's remark."""
    found = set()
    for descriptor in os.listdir("/proc/self/fd"):
        try:
            target = os.readlink(f"/proc/self/fd/{descriptor}")
        except FileNotFoundError:  # the one that listed them
            continue
        if target.startswith(f"{directory}/"):
            found.add(target.removeprefix(f"{directory}/"))
    return found


def test_deleted_files_are_freed_by_the_next_look(tmp_path: Path, background: Background) -> None:
    for name in ("000003.log", "000004.ldb", "000005.ldb", "CURRENT", "LOCK"):
        (tmp_path / name).write_bytes(b"some")
    background.look()
    assert open_files(tmp_path) == {"000003.log", "000004.ldb", "000005.ldb"}

    (tmp_path / "000004.ldb").unlink()
    (tmp_path / "000006.ldb").write_bytes(b"more")
    assert open_files(tmp_path) == {"000003.log", "000004.ldb" + DELETED, "000005.ldb"}

    background.look()
    assert open_files(tmp_path) == {"000003.log", "000005.ldb", "000006.ldb"}

    background.close()
    assert open_files(tmp_path) == set()


@contextmanager
def descriptors_limited_to(most: int) -> Iterator[None]:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_the_newest_files_are_held_and_most_descriptors_left_to_others(
    tmp_path: Path, background: Background
) -> None:
    with descriptors_limited_to(320):
        for number in (*range(999_900, 1_000_000), 1_000_001):
            (tmp_path / f"{number:06}.ldb").write_bytes(b"some")
            background.look()

    assert open_files(tmp_path) == {
        "1000001.ldb",
        *(f"{number}.ldb" for number in range(999_961, 1_000_000)),
    }


def test_check_without_free_descriptors_is_repeated(tmp_path: Path, background: Background) -> None:
    (tmp_path / "000004.ldb").write_bytes(b"some")
    background.look()
    (tmp_path / "000004.ldb").unlink()
    (tmp_path / "000005.ldb").write_bytes(b"more")

    with descriptors_limited_to(8), pytest.raises(OSError, match="Too many open files"):
        background.look()
    background.look()

    assert open_files(tmp_path) == {"000005.ldb"}


def test_an_open_database_keeps_nothing_that_was_deleted(tmp_path: Path) -> None:
    path = tmp_path / "db"
    engine = LevelDBEngine(path, SMALL, create=True)
    for number in range(200):
        engine.write([(b"%d" % (number % 10), os.urandom(2_000))])
    engine.compact(b"", b"")

    files = {file.name for file in path.iterdir() if file.suffix in (".ldb", ".log")}
    until(lambda: files <= open_files(path), "all files are held")
    until(
        lambda: not any(name.endswith(DELETED) for name in open_files(path)),
        "what was deleted is freed",
    )
    engine.close()
    assert open_files(path) == set()


def test_offline_store_keeps_the_priority_of_leveldbs_thread(tmp_path: Path) -> None:
    program = """
        import os, sys
        from pathlib import Path
        from conclave.store.config import OFFLINE
        from conclave.store.leveldb import LevelDBEngine

        engine = LevelDBEngine(Path(sys.argv[1]), OFFLINE, create=True)
        engine._background.close()  # only this thread looks
        engine.write([(b"key", b"value")])
        engine.compact(b"", b"")
        engine._background.look(), engine._background.look()
        threads = map(int, os.listdir("/proc/self/task"))
        print(len({os.getpriority(os.PRIO_PROCESS, thread) for thread in threads}))
        engine.close()
    """
    command = [sys.executable, "-c", textwrap.dedent(program), tmp_path / "db"]

    assert subprocess.check_output(command, text=True, timeout=60) == "1\n"


def test_only_leveldbs_thread_gets_a_lower_priority(tmp_path: Path) -> None:
    """In a process of its own: LevelDB has one such thread for all databases of a process."""
    program = """
        import os, sys, threading, time
        from pathlib import Path
        from conclave.store.leveldb import LevelDBEngine
        from tests.support.store_parts import SMALL

        def niceness():
            own = os.getpriority(os.PRIO_PROCESS, 0)
            threads = map(int, os.listdir("/proc/self/task"))
            return {thread: os.getpriority(os.PRIO_PROCESS, thread) - own for thread in threads}

        engine = LevelDBEngine(Path(sys.argv[1]), SMALL, create=True)
        engine.write([(b"key", b"value")])
        engine.compact(b"", b"")
        while not any(niceness().values()):
            time.sleep(0.01)
        pythons = {thread.native_id for thread in threading.enumerate()}
        print(sorted((steps, thread in pythons) for thread, steps in niceness().items()))
        engine.close()
    """
    done = subprocess.run(
        [sys.executable, "-c", textwrap.dedent(program), tmp_path / "db"],
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    assert done.stdout == "[(0, True), (0, True), (10, False)]\n"


@pytest.mark.parametrize("members", [1, 3, 5, 7])
def test_no_two_members_fill_their_buffers_together(members: int) -> None:
    sizes = sorted(write_buffer_of(place) for place in range(members))

    for size in sizes:
        assert 11 * MIB < size < 24 * MIB
        StoreConfig(write_buffer_bytes=size)  # which checks what must fit into it
    assert all(larger / smaller > 1.05 for smaller, larger in pairwise(sizes))

"""A failure of a memory-mapped file ends the process with an exit code and a reason, not with a
bare SIGBUS."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.store_parts import open_at, put_state

CHILD = """
import ctypes, os, signal, sys, threading
from pathlib import Path
from conclave.store.bus_error import end_on_bus_error
from conclave.store.directory import DataDirectory
from conclave.store.fatal import to_stderr
from tests.support.store_parts import appended, open_at, put_state, write_and_wait

PUNCH_HOLE = 3
path, how = Path(sys.argv[1]), sys.argv[2]
end_on_bus_error(DataDirectory(path), to_stderr)
store = open_at(path)

def cut_tables():
    for table in path.glob("*.ldb"):
        os.truncate(table, 4096)

def write():
    index = store.image.last.index + 1
    write_and_wait(store, appended(index, index + 1))

match how:
    case "read":
        cut_tables()
        list(store.engine.scan(b"", b""))
    case "compaction":
        store.engine.write([(b"s\\1key", b"v"), (b"s\\1key 0008", b"v")])
        cut_tables()
        store.engine.compact(b"a", b"z")
    case "mark":
        os.truncate(path.with_name("n1.mark"), 0)
        write()
    case "full":
        with open(path.with_name("n1.mark"), "rb+") as mark:  # a page that has yet to be given
            page = ctypes.c_long(0), ctypes.c_long(4096)
            assert ctypes.CDLL(None).fallocate(mark.fileno(), PUNCH_HOLE, *page) == 0
        with open(path.with_name("filler"), "wb", buffering=0) as filler:
            try:
                while filler.write(bytes(4096)):
                    pass
            except OSError:
                pass
        write()
    case "foreign":
        import mmap
        elsewhere = path.with_name("elsewhere")
        elsewhere.mkdir()
        with open(elsewhere / "other", "wb+") as file:
            file.truncate(4096)
            mapped = mmap.mmap(file.fileno(), 4096)
            file.truncate(0)
        mapped[0]
    case "sent":
        os.kill(os.getpid(), signal.SIGBUS)
print("still there")
"""


def run_child(path: Path, how: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        [sys.executable, "-c", CHILD, str(path), how], capture_output=True, text=True, timeout=60
    )


def fill(path: Path) -> None:
    """A database with tables of some pages."""
    store = open_at(path)
    put_state(store, 1, 800)
    store.engine.compact(b"a", b"z")
    store.close()


@pytest.mark.parametrize("how", ["read", "compaction"])
def test_table_that_is_cut_off_quarantines(tmp_path: Path, how: str) -> None:
    fill(tmp_path / "n1")

    child = run_child(tmp_path / "n1", how)

    assert child.returncode == 71, child.stderr
    assert ".ldb was truncated while in use: it has only 4096 bytes" in child.stderr
    assert ".ldb was truncated" in (tmp_path / "n1.fatal").read_text()


def test_mark_that_is_cut_off_quarantines(tmp_path: Path) -> None:
    fill(tmp_path / "n1")

    child = run_child(tmp_path / "n1", "mark")

    assert child.returncode == 71, child.stderr
    assert (
        "n1.mark was truncated while in use: it has only 0 bytes"
        in (tmp_path / "n1.fatal").read_text()
    )


def test_mark_on_a_full_copy_on_write_disk_is_a_refused_write(tmp_path: Path) -> None:
    """Each write to a mapped page wants a new block there; a hole in a full tmpfs does the same."""
    small, large = tmp_path / "small", tmp_path / "large"
    small.mkdir()
    large.mkdir()
    script = f"""
        mount -t tmpfs -o size=64k none {small} || exit 99
        ln -s {large} {small}/n1
        {sys.executable} -c "$CHILD" {small}/n1 full
        code=$?
        cat {small}/n1.fatal
        exit $code
    """

    child = subprocess.run(
        ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", script],
        env=os.environ | {"CHILD": CHILD},
        capture_output=True,
        text=True,
        timeout=60,
    )
    if child.returncode in (1, 99) and "ermi" in child.stderr:
        pytest.skip("this machine allows no mounts in a namespace")

    assert child.returncode == 70, child.stderr
    assert "failed to write to disk: n1.mark: No space left on device" in child.stderr


def test_other_mapped_file_that_is_cut_off_is_named(tmp_path: Path) -> None:
    """A library that an upgrade overwrites, for instance: the data is as good as before."""
    child = run_child(tmp_path / "n1", "foreign")

    assert child.returncode == 70, child.stdout + child.stderr
    assert f"{tmp_path}/elsewhere/other was truncated" in (tmp_path / "n1.fatal").read_text()


def test_sigbus_sent_by_a_process_has_its_default_effect(tmp_path: Path) -> None:
    child = run_child(tmp_path / "n1", "sent")

    assert child.returncode == -signal.SIGBUS, child.stdout + child.stderr
    assert not (tmp_path / "n1.fatal").exists()

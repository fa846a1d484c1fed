"""The simulated power cut, on the database of a killed process."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from conclave.store.directory import DataDirectory
from conclave.store.errors import DirectoryHeld
from conclave.store.power import cut_power, expect_power_cuts
from conclave.store.rewrite import EVERYTHING
from tests.support.cluster_daemon import open_files
from tests.support.store_parts import appended, open_at, wait_durable

WRITE = """
import os, sys
from pathlib import Path
from conclave.store.leveldb import LevelDBEngine
from conclave.store.power import expect_power_cuts
from tests.support.store_parts import appended, open_at, wait_durable

def careless(engine, operations):
    with engine._db.write_batch(transaction=True, sync=False) as batch:
        for key, value in operations:
            batch.delete(key) if value is None else batch.put(key, value)

store = open_at(Path(sys.argv[1]))
if sys.argv[2] == "noting":
    expect_power_cuts(store.engine, store.directory)
if sys.argv[3] == "careless":
    LevelDBEngine.write = careless
index = store.image.last.index
while True:
    index += 1
    wait_durable(store.writer, store.writer.submit(appended(index, index + 1)))
    os.write(1, b"%d\\n" % index)
"""


def killed(path: Path, *words: str, acknowledgements: int = 400) -> int:
    """Write, and kill the writer after so many acknowledgements: enough for several log files."""
    command = [sys.executable, "-c", WRITE, str(path), *words]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        assert child.stdout is not None
        heard = [child.stdout.readline() for _ in range(acknowledgements)]
        child.kill()
        heard += child.stdout.readlines()
    return max(int(line) for line in heard if line.endswith("\n"))


def last_index(path: Path) -> int:
    """The last index that a member finds when it starts on this directory."""
    store = open_at(path, first=False)
    last = store.image.last.index
    store.close()
    return last


def test_power_cut_takes_nothing_that_was_acknowledged(tmp_path: Path) -> None:
    for seed in range(4):
        acknowledged = killed(tmp_path / "n1", "noting", "careful")

        cut_power(tmp_path / "n1", Random(seed))

        assert last_index(tmp_path / "n1") >= acknowledged


def test_power_cut_reveals_an_answer_before_the_sync(tmp_path: Path) -> None:
    """A kill alone does not, and the mark does not warn of it: that is not synced either."""
    acknowledged = killed(tmp_path / "n1", "noting", "careless")

    assert cut_power(tmp_path / "n1", Random(1)) > 0
    assert last_index(tmp_path / "n1") < acknowledged


def test_power_cut_without_a_sync_record_changes_nothing(tmp_path: Path) -> None:
    killed(tmp_path / "n1", "noting", "careful")
    acknowledged = killed(tmp_path / "n1", "silent", "careless")

    assert cut_power(tmp_path / "n1", Random(1)) is None
    assert last_index(tmp_path / "n1") >= acknowledged


def test_defragmentation_frees_the_recorded_log(tmp_path: Path) -> None:
    store = open_at(tmp_path / "n1")
    expect_power_cuts(store.engine, store.directory)
    wait_durable(store.writer, store.writer.submit(appended(1, 2)))

    store.engine.rewrite(*EVERYTHING, thorough=False)
    held = [name for name in open_files(os.getpid()).values() if name.startswith(str(tmp_path))]
    wait_durable(store.writer, store.writer.submit(appended(2, 3)))
    store.close()

    assert [name for name in held if name.endswith(" (deleted)")] == []
    assert cut_power(tmp_path / "n1", Random(1)) == 0
    assert last_index(tmp_path / "n1") == 2


def test_second_power_cut_changes_nothing(tmp_path: Path) -> None:
    killed(tmp_path / "n1", "noting", "careless")
    cut_power(tmp_path / "n1", Random(1))

    assert not cut_power(tmp_path / "n1", Random(2))


def test_power_cut_of_a_living_owner_is_refused(tmp_path: Path) -> None:
    with DataDirectory(tmp_path / "n1"), pytest.raises(DirectoryHeld):
        cut_power(tmp_path / "n1", Random(1))

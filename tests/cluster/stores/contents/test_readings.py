"""A store is read again unless it is known to be unchanged."""

from contextlib import closing

import msgspec
import pytest

from conclave.cluster.stores.contents.readings import AGE_S_MAX, Readings
from conclave.cluster.stores.formats.interface import Contents
from conclave.cluster.stores.formats.own import OwnStores
from conclave.store.boot import open_store
from conclave.store.config import OFFLINE
from conclave.store.directory import DataDirectory

FIRST = Contents("intact", index=1, digest=b"\xff", voters=frozenset({2**64 - 1}))
SECOND = Contents("intact", index=2)


def test_next_process_does_not_read_an_unchanged_store():
    readings = Readings()
    readings.recall_or_read("same", lambda: FIRST)

    passed = msgspec.convert(msgspec.json.decode(msgspec.json.encode(readings)), Readings)

    assert passed.recall_or_read("same", lambda: SECOND) == FIRST
    assert passed.recall_or_read("other", lambda: SECOND) == SECOND


@pytest.mark.parametrize(("stamp", "first"), [("", FIRST), ("same", Contents("lost"))])
def test_store_without_a_stamp_and_a_lost_one_are_read_again(stamp, first):
    readings = Readings()
    readings.recall_or_read(stamp, lambda: first)

    assert readings.recall_or_read(stamp, lambda: SECOND) == SECOND


def test_old_reading_is_repeated():
    readings = Readings()
    readings.recall_or_read("same", lambda: FIRST)
    readings.by_stamp["same"] = readings.by_stamp["same"][0] - AGE_S_MAX, FIRST

    assert readings.recall_or_read("same", lambda: SECOND) == SECOND


def test_stamp_changes_with_a_write_and_without_the_mark(tmp_path):
    directory, stores = DataDirectory(tmp_path / "db"), OwnStores()
    with closing(open_store(directory, 1, 1, OFFLINE, first_conf=b"")) as store:
        before = stores.stamp(tmp_path / "db")
        assert stores.stamp(tmp_path / "db") == before != ""

        store.engine.write([(b"key", b"")])

        assert stores.stamp(tmp_path / "db") not in (before, "")
    directory.mark_path.unlink()
    assert stores.stamp(tmp_path / "db") == ""

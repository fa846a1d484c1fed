"""The measurement of the disks never blocks its caller."""

import os
import threading
import time

from conclave.cluster.supervisor.health_disks import Disks
from conclave.store.space import RESERVE_BYTES_MIN
from tests.support.polling import until


def measure(disks, stores):
    since_s = time.monotonic()
    until(lambda: disks.are_measured(stores, since_s))
    return disks.latest()


def test_file_system_is_named_once_with_the_nodes_that_have_a_store(tmp_path):
    disks, stores = Disks(), {name: tmp_path / name for name in ("n1", "n2", "lost")}
    for name in ("n1", "n2"):
        stores[name].mkdir()
    (stores["n2"] / "table").write_bytes(bytes(1_000))

    (disk,) = measure(disks, stores)

    assert (disk.nodes, disk.needed_bytes) == (("n1", "n2"), 2 * RESERVE_BYTES_MIN + 1_000)
    assert [each.nodes for each in measure(disks, {"n2": stores["n2"]})] == [("n2",)]


def test_hanging_disk_has_one_thread_and_keeps_its_last_measurement(tmp_path, monkeypatch):
    disks, stores, statvfs = Disks(), {"n1": tmp_path}, os.statvfs
    before, calls, released = measure(disks, stores), [], threading.Event()

    def hang(path):
        calls.append(threading.current_thread().daemon)
        released.wait(60)
        return statvfs(path)

    monkeypatch.setattr(os, "statvfs", hang)
    try:
        assert not any(disks.are_measured(stores, time.monotonic()) for _ in range(20))
        until(lambda: calls)
        assert (calls, disks.latest()) == ([True], before)
    finally:
        released.set()
    assert measure(disks, stores)

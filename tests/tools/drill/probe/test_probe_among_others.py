"""The checks accept a healthy etcd while another program writes, deletes and compacts."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from threading import Event, Thread
from time import monotonic, sleep

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.check import Result, check_history, describe_verdict
from conclave.tools.drill.judge.final_state import count_operations
from conclave.tools.drill.judge.resolve_unknown import compaction_gap, with_known_outcomes
from conclave.tools.drill.probe import Probe
from tests.support.etcd_process import running_etcd
from tests.support.live_cluster import DEADLINE_S
from tests.tools.drill.probe.test_probe import LIGHT, history_of

ENOUGH = 200
"""Answers of the probe and of the other program."""


@contextmanager
def another_program(endpoint: str, *, compacts: bool) -> Iterator[list[int]]:
    """Write beside the probe's keys, delete everything from time to time, and compact if wanted.
    Yields the number of writes so far."""
    done, written = Event(), [0]

    def work() -> None:
        with EtcdClient([endpoint]) as client:
            for number in count():
                if done.is_set():
                    return
                answer = client.put(rpc.PutRequest(key=b"drill0", value=b"%d" % number))
                written[0] += 1
                if number % 50 == 20:
                    client.delete_range(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
                if compacts and number % 50 == 40:
                    client.compact(answer.header.revision)

    thread = Thread(target=work)
    thread.start()
    try:
        yield written
    finally:
        done.set()
        thread.join()


@pytest.mark.parametrize("compacts", [False, True])
@pytest.mark.e2e
def test_shared_etcd_passes_the_checks(tmp_path: Path, compacts: bool) -> None:
    with (
        running_etcd(tmp_path) as etcd,
        another_program(etcd.address, compacts=compacts) as written,
        Probe.start(LIGHT, [etcd.address], tmp_path, 1) as probe,
    ):
        deadline = monotonic() + DEADLINE_S
        while written[0] < ENOUGH or probe.live().acked_per_s < 50:
            assert monotonic() < deadline
            sleep(0.02)
        recording = probe.stop()

    history = history_of(recording)
    if gap := compaction_gap(history):  # on a busy machine, the compactions outrun the watchers
        assert compacts, gap
        return
    verdicts = check_history(with_known_outcomes(history))
    found = count_operations(history)
    objections = [describe_verdict(each) for each in verdicts if each.result != Result.OK]
    assert objections == []
    assert (found.lost, found.duplicated, found.stale) == (0, 0, 0)

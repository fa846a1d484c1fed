"""One client that uses all members in turn, and the use of idle processes."""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.bench.errors import BenchFailed
from tests.bench.parts.idle import idle_percent, processor_seconds
from tests.bench.parts.one_client import Work, run_one_client
from tests.bench.parts.side import EtcdSide

FAST = ["--unsafe-no-fsync"]


@pytest.mark.parametrize(("work", "seconds"), [("put", 0.0), ("transaction", 0.3)])
@pytest.mark.e2e
def test_every_member_gets_writes_and_every_watcher_sees_them(work: Work, seconds: float) -> None:
    with EtcdSide(FAST) as side:
        waits = run_one_client(side.endpoints, work, seconds, b"one/", watched=True)

        with EtcdClient(side.endpoints) as client:
            found = client.range(rpc.RangeRequest(key=b"one/", range_end=b"one0"))

    assert waits.writes == sum(pair.version for pair in found.kvs) >= 3
    assert waits.answer_ms > 0
    assert waits.rate > 0


def test_endpoint_that_does_not_answer_is_an_error() -> None:
    with pytest.raises(BenchFailed, match="no response"):
        run_one_client(["127.0.0.1:1"], "put", 0.1, b"")


def test_processor_time_of_all_threads_is_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    def spin(seconds: float) -> None:
        while time.thread_time() < seconds:
            pass

    before, began = processor_seconds([os.getpid()]), time.monotonic()
    with ThreadPoolExecutor(1) as pool, monkeypatch.context() as patch:
        patch.setattr(time, "sleep", lambda seconds: pool.submit(spin, seconds).result())

        used, unused = idle_percent([[os.getpid()], []], 0.05)

        assert processor_seconds([os.getpid()]) - before > 0.03
    assert used / 100 * (time.monotonic() - began) > 0.03
    assert unused == 0

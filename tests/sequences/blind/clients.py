"""The clients of a case: a light one that measures what clients feel, and an ordinary load."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from statistics import fmean

from msgspec import Struct

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc

TIMEOUT_S = 2.0
PUTS_PER_S = 20
READS_PER_S = 20
"""Both are for all members together."""
Loop = Callable[[threading.Event], None]
"""Runs until the event is set."""


class Latency(Struct, frozen=True):
    count: int
    errors: int
    mean_ms: float
    p90_ms: float

    def is_clearly_worse_than(self, usual: Latency) -> bool:
        pairs = (self.mean_ms, usual.mean_ms), (self.p90_ms, usual.p90_ms)
        return self.errors > 0 or any(now >= max(2 * then, then + 10) for now, then in pairs)


class Feeling(Struct, frozen=True):
    before: dict[str, Latency]
    """By `put` and `read`, for all members together."""
    during: dict[str, dict[str, Latency]]
    """The same for each member."""

    @property
    def is_felt(self) -> bool:
        return any(
            latency.is_clearly_worse_than(self.before[kind])
            for kind, members in self.during.items()
            for latency in members.values()
        )


class _Call(Struct):
    kind: str
    member: str
    began: float
    ended: float | None = None
    has_failed: bool = False


class LightClient:
    """Puts and linearizable reads at each member. Run its `loops`."""

    def __init__(self, endpoints: Mapping[str, str]) -> None:
        self._endpoints = endpoints
        self._calls: list[_Call] = []
        self.loops = [
            partial(self._loop, kind, member, rate / len(endpoints))
            for kind, rate in (("put", PUTS_PER_S), ("read", READS_PER_S))
            for member in endpoints
        ]

    def feeling(self, calm_until: float, faulty_from: float) -> Feeling:
        """Compare the calls before the fault with those since. The times are monotonic."""
        before = [call for call in self._calls if call.ended and call.ended < calm_until]
        during = [call for call in self._calls if not call.ended or call.ended > faulty_from]
        kinds = "put", "read"
        return Feeling(
            {kind: _latency(before, kind) for kind in kinds},
            {
                kind: {member: _latency(during, kind, member) for member in self._endpoints}
                for kind in kinds
            },
        )

    def _loop(self, kind: str, member: str, rate: float, stop: threading.Event) -> None:
        key = f"/light/{member}".encode()
        with EtcdClient([self._endpoints[member]], timeout_s=TIMEOUT_S) as client:
            with suppress(ClientError):
                client.status()  # connects
            for _ in _paced(rate, stop):
                self._calls.append(call := _Call(kind, member, time.monotonic()))
                try:
                    if kind == "put":
                        client.put(rpc.PutRequest(key=key, value=random.randbytes(64)))
                    else:
                        client.range(rpc.RangeRequest(key=key))
                except ClientError:
                    call.has_failed = True
                call.ended = time.monotonic()


def _latency(calls: Sequence[_Call], kind: str, member: str = "") -> Latency:
    """A call that still waits counts with its age."""
    now = time.monotonic()
    chosen = [call for call in calls if call.kind == kind and member in ("", call.member)]
    times = sorted(1000 * ((call.ended or now) - call.began) for call in chosen) or [0.0]
    errors = sum(call.has_failed for call in chosen)
    p90_ms = times[(len(times) - 1) * 9 // 10]
    return Latency(len(chosen), errors, round(fmean(times), 1), round(p90_ms, 1))


def ordinary_load(endpoints: Sequence[str], rate: int) -> list[Loop]:
    """Two clients and a watcher at each member."""
    if not rate:
        return []
    clients = [partial(_use, endpoint, rate / len(endpoints) / 2) for endpoint in [*endpoints] * 2]
    return [*clients, *(partial(_watch, endpoint) for endpoint in endpoints)]


def _use(endpoint: str, rate: float, stop: threading.Event) -> None:
    lease = 0
    with EtcdClient([endpoint], timeout_s=TIMEOUT_S) as client:
        for _ in _paced(rate, stop):
            key, choice = b"/app/%02d" % random.randrange(100), random.random()
            put = rpc.PutRequest(key=key, value=random.randbytes(random.randint(50, 500)))
            with suppress(ClientError):
                if not lease:
                    lease = client.lease_grant(60)
                    client.put(rpc.PutRequest(key=b"/owners/%x" % lease, lease=lease))
                elif choice < 0.3:
                    client.put(put)
                elif choice < 0.4:
                    client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put)]))
                elif choice < 0.45:
                    client.lease_keep_alive(lease)
                elif choice < 0.5:
                    client.range(rpc.RangeRequest(key=b"/app/", range_end=b"/app0", limit=20))
                else:
                    client.range(rpc.RangeRequest(key=key))


def _watch(endpoint: str, stop: threading.Event) -> None:
    request = rpc.WatchCreateRequest(key=b"/app/", range_end=b"/app0")
    with EtcdClient([endpoint], timeout_s=TIMEOUT_S) as client:
        while not stop.wait(0.1):
            with suppress(ClientError), closing(client.watch(request, idle_s=0.1)) as responses:
                for _ in responses:
                    if stop.is_set():
                        return


def _paced(rate: float, stop: threading.Event) -> Iterator[None]:
    """Yield at random moments. Moments that were missed are not made up for."""
    due = time.monotonic() + random.random() / rate
    while not stop.wait(max(0.0, due - time.monotonic())):
        due = time.monotonic() + random.uniform(0.5, 1.5) / rate
        yield


@contextmanager
def running(loops: Sequence[Loop]) -> Iterator[None]:
    """Run each loop in a thread. An error of a loop is raised at the end."""
    stop, errors = threading.Event(), []

    def run(loop: Loop) -> None:
        try:
            loop(stop)
        except Exception as error:
            errors.append(error)

    threads = [threading.Thread(target=run, args=[loop], daemon=True) for loop in loops]
    try:
        for thread in threads:
            thread.start()
        yield
    finally:
        stop.set()
        for thread in filter(threading.Thread.is_alive, threads):
            thread.join(30)
    if errors:
        raise errors[0]

"""Measures tracing overhead by sending the same load to a cluster directly and through its proxy.

    python -m tests.bench.proxy [--rounds 9] [--seconds 2] [--minutes 1] [--only PART]
                                [--json]

The parts are `latency`, `load` and `memory`. The first two alternate between both paths, and each
ratio is the median of traced / direct over all rounds. A missed target is marked, and does not
change the exit code: a busy machine can be the cause.
"""

from __future__ import annotations

import argparse
import sys
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, Future, ProcessPoolExecutor, wait
from contextlib import ExitStack, closing
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from itertools import cycle
from multiprocessing import get_context
from statistics import median
from typing import Final, Literal, NamedTuple, TypeVar, get_args

import msgspec
import psutil

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.report import percentile_ms
from tests.bench.parts.idle import processor_seconds
from tests.bench.parts.one_client import PATIENCE_S, VALUE_BYTES, run_one_client
from tests.bench.parts.paced_load import run_paced
from tests.bench.parts.side import ConclaveSide

SCHEMA: Final = "conclave/bench-proxy.v1"
TAP: Final = "bench"
LATENCY_RATIO_MAX: Final = 1.5
RATE: Final = 2_000
RATE_RATIO_MIN: Final = 0.95
PING_ADDED_MS_MAX: Final = 1.0
PING_EVERY_S: Final = 0.01
MEMORY_RATE: Final = 500
GROWTH_MIB_MAX: Final = 2.0
MEMORY_SAMPLES: Final = 200
_MIB: Final = 1 << 20

Part = Literal["latency", "load", "memory"]
PARTS: Final[tuple[Part, ...]] = get_args(Part)
T = TypeVar("T")


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """One metric. With rounds, the values are medians."""

    title: str
    unit: str
    traced: float | None = None
    direct: float | None = None
    ratios: tuple[float, ...] = ()
    """One for each round."""
    target: str = ""
    met: bool | None = None
    """None = the metric has no target."""

    def with_target(self, target: str, *, met: bool) -> Result:
        """Return the result with its target."""
        return msgspec.structs.replace(self, target=target, met=met)

    def line(self) -> str:
        """Return the result as text."""
        traced, direct = (
            "" if each is None else f"{each:,.2f}" for each in (self.traced, self.direct)
        )
        ratio = ""
        if self.ratios:
            ratio = f"{median(self.ratios):.2f}×  {min(self.ratios):.2f}–{max(self.ratios):.2f}"
        verdict = f"{'met' if self.met else 'MISSED'}: {self.target}" if self.target else ""
        row = f"{self.title:<38} {traced:>9} {direct:>9} {self.unit:<4} {ratio:<17} {verdict}"
        return row.rstrip()


class Loaded(NamedTuple):
    """One round at a fixed rate."""

    rate: float
    ping_p50_ms: float
    ping_p99_ms: float
    proxy_percent: float
    """Of one CPU."""


class Bench:
    """Opens a tap of a running cluster, and measures. `worker` runs load in another process."""

    def __init__(
        self, client: ClusterClient, worker: Executor, rounds: int, seconds: float
    ) -> None:
        self._client = client
        self._worker = worker
        self._rounds = rounds
        self._seconds = seconds
        self._direct = client.status()["endpoints"]
        self._traced = client.trace_open(TAP)["variables"]["CONCLAVE_ENDPOINTS"].split(",")
        self._proxy = psutil.Process(proxy_pids(client)[-1])

    def latency(self) -> Iterator[Result]:
        """Measure the puts of one client that uses the members in turn."""
        pairs = self._in_turns(lambda way: run_one_client(way, "put", self._seconds, b"one/"))
        grpc = paired("put, 1 client, p50", "ms", pairs, lambda waits: waits.answer_ms)
        yield grpc.with_target(
            f"at most {LATENCY_RATIO_MAX}×", met=median(grpc.ratios) <= LATENCY_RATIO_MAX
        )
        times = self._in_turns(partial(gateway_put_ms, seconds=self._seconds))
        yield paired("put, 1 client, JSON gateway, p50", "ms", times, float)

    def load(self) -> Iterator[Result]:
        """Measure the supervisor's response time beside `RATE` puts a second."""
        pairs = self._in_turns(self._loaded)
        rate = paired(f"responses to {RATE:,} puts a second", "1/s", pairs, lambda one: one.rate)
        reached = median(traced.rate for traced, _ in pairs) >= RATE_RATIO_MIN * RATE
        yield rate.with_target(f"at least {RATE_RATIO_MIN * RATE:,.0f}", met=reached)
        ping = paired("ping of the supervisor, p50", "ms", pairs, lambda one: one.ping_p50_ms)
        added_ms = median(traced.ping_p50_ms - direct.ping_p50_ms for traced, direct in pairs)
        yield ping.with_target(
            f"at most {PING_ADDED_MS_MAX:g} ms more", met=added_ms <= PING_ADDED_MS_MAX
        )
        yield paired("ping of the supervisor, p99", "ms", pairs, lambda one: one.ping_p99_ms)
        percent = median(traced.proxy_percent for traced, _ in pairs)
        yield Result(title="proxy, percentage of one CPU", unit="%", traced=round(percent, 1))

    def memory(self, seconds: float) -> Iterator[Result]:
        """Measure the proxy's resident memory. The first quarter of the run is its warm-up."""
        load = self._worker.submit(run_paced, self._traced, MEMORY_RATE, seconds, sessions=True)
        samples = sampled(load, seconds / MEMORY_SAMPLES, self._memory_mib)
        quarter = max(1, len(samples) // 4)
        early, late = median(samples[quarter:][:quarter] or samples), median(samples[-quarter:])
        yield Result(title="proxy's memory, second quarter", unit="MiB", traced=early)
        last = Result(
            title=f"proxy's memory, last quarter of {seconds:g} s", unit="MiB", traced=late
        )
        yield last.with_target(
            f"at most {GROWTH_MIB_MAX:g} MiB more", met=late - early <= GROWTH_MIB_MAX
        )
        yield Result(title="proxy's memory, maximum", unit="MiB", traced=max(samples))

    def _memory_mib(self) -> float:
        return round(float(self._proxy.memory_info().rss) / _MIB, 2)

    def _in_turns(self, measure: Callable[[Sequence[str]], T]) -> list[tuple[T, T]]:
        """Return the traced and the direct result of each round. Their order alternates."""
        pairs = []
        for turn in range(self._rounds):
            if turn % 2:
                direct, traced = measure(self._direct), measure(self._traced)
            else:
                traced, direct = measure(self._traced), measure(self._direct)
            pairs.append((traced, direct))
        return pairs

    def _loaded(self, endpoints: Sequence[str]) -> Loaded:
        began, cpu_s = time.monotonic(), processor_seconds([self._proxy.pid])
        load = self._worker.submit(run_paced, endpoints, RATE, self._seconds)
        pings = sorted(sampled(load, PING_EVERY_S, self._ping_s))
        used = (processor_seconds([self._proxy.pid]) - cpu_s) / (time.monotonic() - began)
        p50, p99 = percentile_ms(pings, 0.5), percentile_ms(pings, 0.99)
        return Loaded(load.result(), p50, p99, 100 * used)

    def _ping_s(self) -> float:
        began = time.perf_counter()
        self._client.ping()
        return time.perf_counter() - began


def sampled(load: Future[float], every_s: float, sample: Callable[[], float]) -> list[float]:
    """Take samples until a load has ended, at least one. Raises the error of the load."""
    samples = [sample()]
    while wait([load], every_s).not_done:
        samples.append(sample())
    load.result()
    return samples


def paired(
    title: str, unit: str, pairs: Sequence[tuple[T, T]], metric: Callable[[T], float]
) -> Result:
    """Return one metric of rounds, each with a traced and a direct result."""
    values = [(metric(traced), metric(direct)) for traced, direct in pairs]
    return Result(
        title=title,
        unit=unit,
        traced=round(median(traced for traced, _ in values), 3),
        direct=round(median(direct for _, direct in values), 3),
        ratios=tuple(round(traced / direct, 3) for traced, direct in values),
    )


def gateway_put_ms(endpoints: Sequence[str], seconds: float) -> float:
    """Return the median latency of puts to the JSON gateway, over one connection to each member.

    Raises:
        BenchFailed: a put has failed.
    """
    put = {"key": b64encode(b"gateway").decode(), "value": b64encode(bytes(VALUE_BYTES)).decode()}
    body, times = msgspec.json.encode(put), list[float]()
    until = time.monotonic() + seconds
    with ExitStack() as stack:
        members = cycle(
            stack.enter_context(closing(HTTPConnection(endpoint, timeout=PATIENCE_S)))
            for endpoint in endpoints
        )
        while not times or time.monotonic() < until:
            member, began = next(members), time.perf_counter()
            try:
                member.request("POST", "/v3/kv/put", body)
                response = member.getresponse()
                text = response.read()
            except (OSError, HTTPException) as error:
                raise BenchFailed(f"no response from the JSON gateway: {error}") from error
            if response.status != HTTPStatus.OK:
                raise BenchFailed(f"the JSON gateway rejected a put: {text!r}")
            times.append(time.perf_counter() - began)
    return percentile_ms(sorted(times), 0.5)


def proxy_pids(client: ClusterClient) -> list[int]:
    """Return each process that the cluster has started as its proxy."""
    return [event["pid"] for event in client.events() if event["type"] == "proxy.started"]


def measure_proxy(
    client: ClusterClient, parts: Sequence[Part], rounds: int, seconds: float, memory_s: float
) -> Iterator[Result]:
    """Measure a running cluster that has had no trace yet.

    Raises:
        BenchFailed: a request has failed.
    """
    with ProcessPoolExecutor(1, get_context("spawn")) as worker:
        worker.submit(run_paced, client.status()["endpoints"], RATE, seconds).result()  # warm-up
        started = len(proxy_pids(client))
        untraced = Result(title="proxy processes without a trace", unit="", direct=started)
        yield untraced.with_target("none", met=not started)
        bench = Bench(client, worker, rounds, seconds)
        if "latency" in parts:
            yield from bench.latency()
        if "load" in parts:
            yield from bench.load()
        if "memory" in parts:
            yield from bench.memory(memory_s)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the measurements from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.bench.proxy",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--seconds", type=float, default=2.0, help="duration of each measurement")
    parser.add_argument("--minutes", type=float, default=1.0, help="duration of the `memory` part")
    parser.add_argument("--only", choices=PARTS, action="append", help="repeatable; default: all")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    if not (options.rounds > 0 and 0 < options.seconds <= 3_600 and 0 < options.minutes <= 60):
        parser.error("--rounds, --seconds and --minutes must be positive, and at most an hour")
    parts, memory_s = options.only or PARTS, 60 * options.minutes
    try:
        with ConclaveSide() as side:
            results = list(
                measure_proxy(side.client, parts, options.rounds, options.seconds, memory_s)
            )
    except (BenchFailed, ClusterError, psutil.Error) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    if options.json:
        print(msgspec.json.encode({"schema": SCHEMA, "rows": results}).decode())
    else:
        print(f"{'':<38} {'traced':>9} {'direct':>9}      ratio")
        print("\n".join(result.line() for result in results))
    return 0


if __name__ == "__main__":
    sys.exit(main())

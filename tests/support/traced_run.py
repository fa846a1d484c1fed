"""Runs of a traced service with two replicas, built from records, and their reports."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from conclave.cluster.model.trace import Record
from conclave.tools.drill.explain.excerpt import explained
from conclave.tools.drill.judge.judge import judge_run
from conclave.tools.drill.judge.run import Run
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.report.document import Injection, Report, ServiceTrace
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.plan.drill import Steady
from tests.tools.drill.judge.test_judge import play

END_S = 30
REPLICAS = ("app-1", "app-2")
TRACED = ServiceTrace(traced=REPLICAS, records=1, file="trace.jsonl")
PAUSE = Injection(
    number=1,
    verb="pause",
    text="pause app-1",
    nodes=("app-1",),
    harmful=True,
    at_ms=10_000.0,
    ended_ms=16_000.0,
)


def record(at_s: float, replica: int, verb: str, key: str = "", **more: Any) -> Record:
    fields = {"member": "n1", "outcome": "ok", "took_ms": 1.0, **more}
    return Record(time_ms=1e3 * at_s, service=f"app-{replica}", verb=verb, key=key, **fields)


def lock(at_s: float, replica: int, lease: str, until_s: float) -> list[Record]:
    """Return the records of a replica that takes a lock, and renews its lease each second."""
    renewal = {"lease": lease, "request": f"lease {lease}", "response": "ttl 3s", "ttl_s": 3}
    taken = {"lease": lease, "request": f"if create = 0: put with lease {lease}"}
    return [
        record(at_s, replica, "grant", lease=lease, response=f"lease {lease}, ttl 3s", ttl_s=3),
        record(at_s + 0.1, replica, "txn", "/lock", response="succeeded, rev 2", **taken),
        *(record(s, replica, "keep-alive", **renewal) for s in range(int(at_s) + 1, int(until_s))),
    ]


def reads(count: int) -> list[Record]:
    """Return reads of both replicas during the whole run, none of which repeats another."""
    return [
        record(END_S * n / count, 1 + n % 2, "range", f"/item/{n}", response="no key")
        for n in range(count)
    ]


def two_leaders(**more: Any) -> ServiceRun:
    """Return a service whose second replica takes over during the pause, and whose first one still
    leads after it."""
    leads = [
        (name, 1e3 * s, 1e3 * s + 1, s >= 13 if name == "app-2" else not 10 <= s < 16)
        for s in (n / 4 for n in range(4 * END_S))
        for name in REPLICAS
    ]
    return service(PromiseRun(keys=("leads",), leads=tuple(leads)), **more)


def service(promises: PromiseRun, **more: Any) -> ServiceRun:
    return ServiceRun(name="app", replicas=REPLICAS, promises=promises, **{"trace": TRACED, **more})


def run_of(recorded: ServiceRun, **known: Any) -> Run:
    run, _ = play(services=(recorded,), injections=(PAUSE,), steady=Steady(operations_min=0))
    return replace(run, recording=replace(run.recording, ended_ns=END_S * 10**9), **known)


def report_of(recorded: ServiceRun, records: Iterable[Record], **known: Any) -> Report:
    run = run_of(recorded, **known)
    ordered = sorted(records, key=lambda each: each.time_ms)
    return explained(judge_run(run, play()[1].history()), run, ordered)


def expired_lock() -> list[Record]:
    """Return the trace of `two_leaders`. The first lease is older than the run."""
    gone = {"lease": "aa", "request": "lease aa", "response": "expired or revoked"}
    return [
        *lock(-100, 1, "aa", until_s=10),
        *lock(12.5, 2, "bb", until_s=END_S),
        *(record(s, 1, "keep-alive", outcome="error", **gone) for s in range(17, END_S)),
    ]

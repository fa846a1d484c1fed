"""Runs one case: starts a cluster, causes the faults, and asks for a diagnosis."""

from __future__ import annotations

import json
import signal
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psutil

from tests.sequences.blind.clients import LightClient, ordinary_load, running
from tests.sequences.blind.cluster import NAME, Cluster, started
from tests.sequences.blind.faults import INJECT, Injection, missing_for
from tests.sequences.blind.kubernetes import missing_for_kubernetes, start_control_plane
from tests.sequences.blind.plan import Case
from tests.sequences.blind.score import Expected, Result
from tests.support.conclave_process import ConclaveHome
from tests.support.staging import runs

BASELINE_S = 1.0
PAST_BASELINE_S = 3.0
"""The supervisor's records need some calm samples."""
INCIDENT_S = 5.0
INTERRUPTS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@dataclass(frozen=True)
class Options:
    etcd: str = ""
    benchmark: str = "benchmark"
    duration: str = ""
    """For `diagnose --for`; "" = its default."""


def run_case(case: Case, options: Options) -> Result:
    missing = [missing_for(method, options.benchmark) for method in sorted(case.methods)]
    missing += [missing_for_kubernetes()] if case.has_kubernetes else []
    if any(missing):
        return Result(case, apart="left out", reason=f"needs {', '.join(filter(None, missing))}")
    result, began = Result(case), time.monotonic()
    try:
        with _cleanup() as stack:
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="blind-"))
            home = stack.enter_context(closing(ConclaveHome(Path(directory))))
            cluster = stack.enter_context(started(case, home, options.etcd))
            observe = {"healthy": _healthy, "past": _past}.get(case.group, _present)
            observe(result, cluster, options, stack)
    except Exception as error:
        result.apart, result.reason = "error", f"{type(error).__name__}: {error}".strip()
    result.seconds = round(time.monotonic() - began, 1)
    return result


@contextmanager
def _cleanup() -> Iterator[ExitStack]:
    """An exit stack whose cleanup cannot be interrupted."""
    handlers = {number: signal.getsignal(number) for number in INTERRUPTS}
    try:
        with ExitStack() as stack:
            try:
                yield stack
            finally:
                for number in INTERRUPTS:
                    signal.signal(number, signal.SIG_IGN)
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


def _healthy(result: Result, cluster: Cluster, options: Options, stack: ExitStack) -> None:
    loops = ordinary_load([*cluster.endpoints.values()], result.case.rate)
    if result.case.has_kubernetes:
        loops.append(start_control_plane(cluster.home))
    stack.enter_context(running(loops))
    result.diagnosis = _diagnose_endpoints(cluster, options)


def _present(result: Result, cluster: Cluster, options: Options, stack: ExitStack) -> None:
    client, injections = _begin(result, cluster, options, stack, BASELINE_S)
    calm_until = time.monotonic()
    for injection in injections:
        stack.enter_context(INJECT[injection.fault.method](injection))
    faulty_from = time.monotonic()
    result.diagnosis = _diagnose_endpoints(cluster, options)
    result.feeling = client.feeling(calm_until, faulty_from)
    if not (result.feeling.is_felt or [each.cause for each in result.expected] == ["space"]):
        result.apart = "not felt"


def _past(result: Result, cluster: Cluster, options: Options, stack: ExitStack) -> None:
    home, name = cluster.home, "connected" if result.case.is_connected else NAME
    if result.case.is_connected:
        home.done("connect", name, f"--endpoints={_urls(cluster)}")
    client, (injection,) = _begin(result, cluster, options, stack, PAST_BASELINE_S)
    supervisor, began = home.client(name), time.monotonic()
    term, states = supervisor.status()["term"], set()
    fault = stack.enter_context(ExitStack())
    fault.enter_context(INJECT[injection.fault.method](injection))
    while time.monotonic() < began + INCIDENT_S:
        time.sleep(0.25)
        states.add(supervisor.health()["state"])
    result.feeling = client.feeling(began, began)
    fault.close()
    if not runs(injection.pid):
        cluster.start(injection.node)
    home.done("-c", name, "wait", "healthy", "--for=1s")
    result.diagnosis = _diagnose(home, "-c", name, "--since=10m")
    if states == {"healthy"} and supervisor.status()["term"] == term:
        result.apart, result.reason = "not felt", "no election and no degraded period"
    elif not result.feeling.is_felt:
        result.apart = "not felt"


def _begin(
    result: Result, cluster: Cluster, options: Options, stack: ExitStack, baseline_s: float
) -> tuple[LightClient, list[Injection]]:
    """Start the clients, measure the sound cluster, and note what to expect."""
    client = LightClient(cluster.endpoints)
    load = ordinary_load([*cluster.endpoints.values()], result.case.rate)
    stack.enter_context(running([*client.loops, *load]))
    processes = {name: psutil.Process(pid) for name, pid in cluster.pids.items()}
    for process in processes.values():
        process.cpu_percent()
    time.sleep(baseline_s)
    injections = []
    for fault in result.case.faults:
        node = [*cluster.endpoints][fault.place]
        at = Injection(fault, cluster, node, processes[node].cpu_percent(), options.benchmark)
        injections.append(at)
        peer = at.peers[0] if len(at.peers) == 1 else ""
        result.expected.append(Expected(fault.cause, node, peer))
    return client, injections


def _urls(cluster: Cluster) -> str:
    """Sorted, so that their order does not show the leader."""
    return ",".join(sorted(cluster.endpoints.values()))


def _diagnose_endpoints(cluster: Cluster, options: Options) -> dict[str, Any]:
    """The command runs in an empty home, where it cannot find the cluster's supervisor."""
    (directory := cluster.home.directory / "observer").mkdir()
    duration = [f"--for={options.duration}"] * bool(options.duration)
    with closing(ConclaveHome(directory)) as home:
        return _diagnose(home, f"--endpoints={_urls(cluster)}", *duration)


def _diagnose(home: ConclaveHome, *arguments: str) -> dict[str, Any]:
    ran = home("diagnose", *arguments, "--json")
    assert ran.returncode in (0, 5), f"diagnose exits with {ran.returncode}: {ran.stderr}"
    document = json.loads(ran.stdout)
    assert ran.returncode == (5 if document["causes"] else 0), "the exit code belies the causes"
    return document

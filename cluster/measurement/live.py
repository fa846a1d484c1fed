"""Observes a cluster for some seconds, and applies the rules to the samples.

Each member gets about 16 small requests a second: the probes, and one for its metrics. Keys are
read only if space is short, and the sizes do not show why.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

from conclave.cluster.diagnosis.advice import advised
from conclave.cluster.diagnosis.finding import rendered
from conclave.cluster.diagnosis.gaps import conclusion, unreached_members
from conclave.cluster.diagnosis.injected import observed_with, without_cause
from conclave.cluster.diagnosis.reasons import lasting
from conclave.cluster.diagnosis.rules import diagnose
from conclave.cluster.diagnosis.sample import Durations, Measurements, Sample
from conclave.cluster.diagnosis.space import needs_keys
from conclave.cluster.engine.comparer import Comparer
from conclave.cluster.engine.external.description import ExternalCluster
from conclave.cluster.engine.external.look import Look, look
from conclave.cluster.host.event import rfc3339
from conclave.cluster.measurement.access import Access
from conclave.cluster.measurement.machine import Machine, Neighbours
from conclave.cluster.measurement.members import basic_sample
from conclave.cluster.measurement.observed import METRICS_S, OUTER_METRICS_S, ObservedMembers
from conclave.cluster.model.diagnosis import DIAGNOSIS_SCHEMA, Cause, DiagnosisDocument, Gap
from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.observe.agreement import Comparison
from conclave.cluster.observe.errors import NeedsUser
from conclave.cluster.supervisor.supervisor import Supervisor

TICK_S: Final = 0.02
"""The interval of the timer that shows the observer's own lateness."""


async def diagnose_live(
    supervisor: Supervisor,
    access: Access,
    seconds: float,
    settings: Mapping[str, Any],
    comparer: Comparer | None = None,
) -> DiagnosisDocument:
    """Diagnose the cluster of a supervisor. A difference between members is a reason of the health.
    They are compared first, because their scans would look like a slow disk."""
    compared = await comparer.compare() if comparer else Comparison()
    members = ObservedMembers(supervisor, access)
    neighbours = await asyncio.to_thread(Neighbours)
    with closing(members):
        await members.begin()
        (samples, looks), callers = await asyncio.gather(
            _take_samples(supervisor, members, seconds), members.callers(seconds)
        )
    measured = Measurements(
        cluster=access.name,
        endpoints=access.endpoints,
        runs_members=supervisor.config.capabilities.runs_members,
        samples=samples,
        reasons=lasting([each["reasons"] for each in looks]),
        callers=callers,
        endpoint_errors=list(access.endpoint_errors),
        lacks_login=access.lacks_login,
    )
    if any(sample.machine_busy is not None for sample in samples):
        measured.busy_processes = await asyncio.to_thread(neighbours.busiest, members.pids())
    causes, gaps, limits = diagnose(measured)
    if any(map(needs_keys, causes)):
        measured.keyspace = await members.keyspace()
        causes, gaps, limits = diagnose(measured)
    gaps += _gaps_beside_samples(measured, looks[-1], compared, causes)
    # A lack of space that has ended leaves nothing to do, and explains no delay.
    causes = [each for each in causes if not (each["cause"] == "space" and each.get("ended"))]
    began, ended = samples[0].at - samples[0].seconds, samples[-1].at
    faults = supervisor.health.injections.during(began, ended)
    causes = observed_with(faults, causes, measured)
    causes = advised(causes, supervisor.health.situation(), access.name)
    warnings = [f"{each['text']}; try: {each['hint']}" for each in looks[-1]["warnings"]]
    return {
        "schema": DIAGNOSIS_SCHEMA,
        "cluster": supervisor.config.name,
        "began": rfc3339(datetime.fromtimestamp(began, UTC)),
        "ended": rfc3339(datetime.fromtimestamp(ended, UTC)),
        **conclusion(causes, gaps, limits, ended - began),
        "warnings": [*warnings, *without_cause(faults, causes, access.name)],
        "incidents": None,
        "members": members.documents(),
        "settings": members.settings(settings),
        "samples": msgspec.to_builtins(samples),
    }


def _gaps_beside_samples(
    measured: Measurements, health: HealthDocument, compared: Comparison, causes: Sequence[Cause]
) -> Iterator[Gap]:
    """The members that etcdctl has added have no node, and so no sample."""
    known = {*measured.samples[-1].members, *(each["node"] for each in causes)}
    if external := [each["name"] for each in health["members"] if each["name"] not in known]:
        yield unreached_members(external, measured)
    if compared.not_seen():
        step = Hint("when the members give their hashes: ", command("diagnose"))
        yield {
            "subject": "whether the members have the same keys",
            "reason": compared.obstacle,
            "next": rendered(measured, step),
        }


def diagnose_external(cluster: ExternalCluster, password: str, seconds: float) -> DiagnosisDocument:
    """Diagnose an external etcd without a supervisor. Raises as `look`."""

    async def ask(found: Look) -> DiagnosisDocument:
        failed = [route for route in found.view.monitor.given() if route.error]
        access = Access(
            cluster.tls,
            found.token,
            cluster.metrics_endpoints,
            endpoints=cluster.endpoints,
            endpoint_errors=tuple(route.problem for route in failed),
            lacks_login=any(isinstance(route.error, NeedsUser) for route in failed),
        )
        return await diagnose_live(found.supervisor, access, seconds, {}, found.comparer)

    return look(cluster, password, ask)


async def _take_samples(
    supervisor: Supervisor, members: ObservedMembers, seconds: float
) -> tuple[list[Sample], list[HealthDocument]]:
    """The samples, and the health before the first and at the end of each."""
    machine, samples, count = Machine(), [], max(1, round(seconds))
    looks = [supervisor.health.look()]
    basic_sample(supervisor, looks[0], machine, 0.0, members.places)
    began_s = ended_s = time.monotonic()
    for number in range(1, count + 1):
        lateness = await _tick_until(began_s + seconds * number / count, machine)
        await members.read_metrics(OUTER_METRICS_S if number == count else METRICS_S)
        previous_s, ended_s = ended_s, time.monotonic()
        looks.append(health := supervisor.health.look())
        sample = basic_sample(supervisor, health, machine, ended_s - previous_s, members.places)
        sample.own_lateness = lateness
        await members.fill(sample, is_last=number == count)
        samples.append(sample)
    return samples, looks


async def _tick_until(end_s: float, machine: Machine) -> Durations:
    """Wait, and return how late the timers were."""
    count, late_s = 0, 0.0
    while (now_s := time.monotonic()) < end_s:
        await asyncio.sleep(pause_s := min(TICK_S, end_s - now_s))
        count, late_s = count + 1, late_s + max(0.0, time.monotonic() - now_s - pause_s)
        machine.glance()
    return Durations(count, round(late_s * 1e3, 1))

"""Runs the ready-made drills for a service of a running cluster, one after the other.

Each drill looks for one *weakness*, a typical mistake of an etcd client (`library.weakness`).
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import service_rows
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    NoSuchNode,
    WaitTimeout,
)
from conclave.cluster.model.hints import Hint, command, either
from conclave.tools.drill.judge.symptom import Trial
from conclave.tools.drill.judge.weakness import Finding, verdict
from conclave.tools.drill.library.weakness import ANY_KEY, WEAKNESSES, Subject, cut_off
from conclave.tools.drill.report.archive import handle
from conclave.tools.drill.report.document import Report, ServiceResult
from conclave.tools.drill.run.batch import Batch, run_drills
from conclave.tools.drill.run.leases import lock_is_free, user_leases, watching_leases
from conclave.tools.drill.run.rejudge import save_trial
from conclave.tools.drill.run.runner import OnProgress
from conclave.tools.drill.run.service_health import ENDED, replica_rows
from conclave.tools.drill.run.service_log import lines_around
from conclave.tools.kube.control_plane.plane import part_names
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.step import Link, Step
from conclave.tools.scenario.run.cluster_secrets import inherited_credentials, secrets_now
from conclave.tools.scenario.run.cluster_values import ClusterValues
from conclave.tools.scenario.run.consent import Consent
from conclave.tools.terminal.view.service_view import adding_again

CUT_MS: Final = 1_000.0
"""A probe that is answered within this time although the service is cut off does not use etcd."""
CUT_MAX_MS: Final = 15_000
POLL_S: Final = 0.1


def subject_of(client: ClusterClient, service: str, allowed_ms: float) -> Subject:
    """Return what the drills have to know about a service.

    Raises:
        NoSuchNode: the cluster has no such service.
        BadRequest: the service has no probe and no promise.
        NotSteady: the cluster does not answer.
    """
    status = client.status()
    row = service_rows(status).get(service)
    if row is None:
        add = command("service.add", service, run="COMMAND", probe="URL")
        raise NoSuchNode(
            f"service {service!r} not found in the cluster", hint=either(command("service.ls"), add)
        )
    keys = {*row.get("promises", []), *(["probe"] if row["available"] is not None else [])}
    if not keys:
        raise BadRequest(
            f"service {service} has no probe to measure its availability",
            hint=adding_again(service, "with --probe URL"),
        )
    keys |= {"replicas"} if len(row.get("replicas", [])) > 1 else set()
    lease_ms = 1e3 * max((lease.grantedTTL for lease in user_leases(client)), default=0)
    names = [node["name"] for node in status["nodes"]]
    snapshot = "" if status["engine"] == "etcd" else f"{status['directory']}/before-restore.db"
    voters = [node["name"] for node in status["nodes"] if node["role"] != "learner"]
    return Subject(
        service,
        names,
        lease_ms,
        sorted(keys),
        allowed_ms,
        snapshot,
        voters=voters if capabilities_of(status).runs_members else (),
        replicas=row.get("replicas", ()),
        can_cut=not _refusal(client, [cut_off(service)]),
    )


def find_weaknesses(
    client: ClusterClient,
    subject: Subject,
    drills: Mapping[str, Drill],
    batch: Batch,
    begin: Callable[[Drill], OnProgress],
    consent: Consent,
    *,
    traces: bool = False,
) -> Iterator[tuple[str, Finding]]:
    """Run the drills, by the names of their faults, and yield the result of each.

    Args:
        traces: the caller has entered `tracing`.
    """
    blind = _depend_on_probes(drills, subject) and _probes_are_blind(client, subject)
    broken = False
    for place, (fault, drill) in enumerate(drills.items()):
        batch.waiting = [*drills.values()][place:]
        if refusal := _refusal(client, drill.steps):
            yield fault, Finding(reason=refusal)
            continue
        if broken:  # else the next drill would depend on this one
            with suppress(ClusterError):
                client.restart([subject.service])
        last_words = _last_words(client, subject, consent)
        runs = run_drills([drill], client, batch, begin, consent=consent)
        trial = Trial(fault, subject, blind=blind, traces=traces)
        for folder, report, found in _evaluated(client, trial, runs):
            broken = bool(found.found) or any(map(_is_disturbed, report.services))
            yield fault, replace(found, report=handle(folder), log=found.log or last_words)
    batch.waiting = []


def with_checks_of(
    recorded: Trial, client: ClusterClient, runs: Iterator[tuple[Path, Report]]
) -> Iterator[tuple[Path, Report]]:
    """Perform the replay of a ready-made drill, and look for the same weakness in it.

    Raises:
        NoSuchNode: the cluster does not have the service.
        BadRequest: the service lacks a check that it had in the recorded run.
    """
    fault, name = recorded.fault, recorded.subject.service
    subject = subject_of(client, name, recorded.subject.allowed_ms)
    if missing := sorted({*recorded.subject.keys} - {*subject.keys}):
        new_drill = command("drill.service", name, faults=fault, c=client.name)
        raise BadRequest(
            f"service {name} no longer has {', '.join(missing)}, which the recorded run checked",
            hint=Hint("add the service as it was, or: ", new_drill),
        )
    with tracing(client, subject, lambda _: None) if recorded.traces else nullcontext():
        blind = _depend_on_probes([fault], subject) and _probes_are_blind(client, subject)
        trial = Trial(fault, subject, blind=blind, traces=recorded.traces)
        for folder, report, _ in _evaluated(client, trial, runs):
            yield folder, report


@contextmanager
def tracing(client: ClusterClient, subject: Subject, say: Callable[[str], None]) -> Iterator[None]:
    """Trace a service during the block, where a drill file would by default. Its running replicas
    are restarted before and after, because they read their endpoints only at their start."""
    status, changed = client.status(), list[str]()
    row = service_rows(status)[subject.service]
    has_certificates = bool(status["tls"] and status["tls"]["cert"])
    is_part = any(each["name"] in part_names(status) for each in replica_rows(row, status))
    try:
        if not (has_certificates or is_part):
            changed = client.service_trace(subject.service)["changed"]
        if changed:
            say(f"restarting {subject.service} to trace its requests; --no-trace avoids that")
            _restart(client, changed)
            if "leads" in subject.keys:
                with suppress(WaitTimeout):  # the first drill reports it
                    # The lease of the previous process may have to expire.
                    timeout_ms = round(subject.lease_ms + subject.allowed_ms)
                    client.wait(f"service {subject.service}.leader=running", timeout_ms=timeout_ms)
        yield
    finally:
        with suppress(ClusterError):  # the cluster has ended, or the service does not start
            for name in changed:
                client.service_trace(name, trace=False)
            _restart(client, changed)


def _restart(client: ClusterClient, replicas: Collection[str]) -> None:
    """A replica that has exited stays down, so that the drills can report it."""
    rows = client.status()["services"] if replicas else ()
    if names := [it["name"] for it in rows if it["name"] in replicas and it["state"] == "running"]:
        client.restart(names)


def _evaluated(
    client: ClusterClient, planned: Trial, runs: Iterator[tuple[Path, Report]]
) -> Iterator[tuple[Path, Report, Finding]]:
    """Perform runs while watching the leases, and add the finding to each report."""
    with watching_leases(client) as expiries_ms:
        for folder, report in runs:
            free = planned.fault == "lease" and lock_is_free(client)
            trial = replace(planned, lock_is_free=free, expiries_ms=_dated(expiries_ms, report))
            yield folder, save_trial(trial, report, folder), verdict(trial, report)


def _depend_on_probes(faults: Iterable[str], subject: Subject) -> bool:
    """Return whether one of these drills needs probes or writes that use etcd."""
    return "fresh" not in subject.keys and any(WEAKNESSES[f].needs == ANY_KEY for f in faults)


def _dated(moments_ms: Iterable[float], report: Report) -> tuple[float, ...]:
    """Convert moments from the supervisor's clock to the report's."""
    offset_ms = next((event["at_ms"] - event["t_ms"] for event in report.events), 0.0)
    return tuple(each + offset_ms for each in moments_ms)


def _is_disturbed(result: ServiceResult) -> bool:
    """Return whether a drill may have left traces in a service. A replica that has lost an election
    may have an old campaign running, which would act in the next drill."""
    terms = sum(each.kind == "leader" for each in result.spans)
    return result.outcome == "down" or bool(result.lasting) or terms > 1


def _last_words(client: ClusterClient, subject: Subject, consent: Consent) -> tuple[str, ...]:
    """Return the last log lines of a replica that has exited; () = all run."""
    status = client.status()
    rows = replica_rows(service_rows(status)[subject.service], status)
    if not (name := next((row["name"] for row in rows if row["state"] in ENDED), "")):
        return ()
    secrets, values = inherited_credentials() | secrets_now(client), ClusterValues(client, consent)
    values.read()
    log = Path(client.logs([name])["paths"][name])
    return lines_around(log, sys.maxsize, lambda line: values.hide(secrets.hide(line)))


def _refusal(client: ClusterClient, steps: Iterable[Step]) -> str:
    """Return why the cluster refuses the first link fault of these steps; "" = it does not. The
    fault is tried with a duration of 0."""
    for step in steps:
        if isinstance(step, Link):
            try:
                client.call("link", **{**step.params(0), "for_ms": 0})
            except BadRequest as error:
                if any(each.has_option("trace") for each in error.advice.commands):
                    return f"{error.message}; add it with --trace"
                return error.message
            except NoSuchNode:  # no replica leads yet, for which the drill waits
                pass
            break
    return ""


def _probes_are_blind(client: ClusterClient, subject: Subject) -> bool:
    """Return whether all probes and writes of a service are answered while it is cut off from etcd.
    Then they cannot show a weakness of its client. False also if it cannot be cut off."""
    name = subject.service
    probes = {probe for probe, *_ in client.service_answers(name)["answers"]} | {"writes"} & {
        *subject.keys
    }
    with (
        suppress(BadRequest),
        _recording(client, name),
        _cut_off(client, name) as began_ms,
    ):
        while (now_ms := client.ping()["uptime_ms"]) < began_ms + CUT_MAX_MS - CUT_MS:
            answers = client.service_answers(name, began_ms)["answers"]
            answered = {probe for probe, _, _, ok in answers if ok}
            waiting = {probe for probe, sent_ms, _, _ in answers if now_ms - sent_ms > CUT_MS}
            if probes <= answered or waiting - answered:
                return probes <= answered
            time.sleep(POLL_S)
    return False


@contextmanager
def _recording(client: ClusterClient, service: str) -> Iterator[None]:
    """Let the supervisor send the writes of a service, for as long as it is cut off at most."""
    client.service_record(service, CUT_MAX_MS)
    try:
        yield
    finally:
        client.service_record(service, 0)


@contextmanager
def _cut_off(client: ClusterClient, service: str) -> Iterator[float]:
    """Cut a service off from all members. Yields the time by which all of them apply the cut."""
    changed = client.link([f"{service}-all"], blocked=True, for_ms=CUT_MAX_MS)
    try:
        yield changed["faults"][0]["since_ms"] + 2e3 * POLL_S
    finally:
        client.heal(faults=[fault["id"] for fault in changed["faults"]])

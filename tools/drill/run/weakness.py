"""Runs the ready-made drills for a service of a running cluster, one after the other.

Each drill looks for one *weakness*, a typical mistake of an etcd client (`library.weakness`).
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import KEYS
from conclave.cluster.model.document import endpoints_of, service_rows
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode
from conclave.cluster.settings.tls import files_of
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.drill.errors import NotSteady
from conclave.tools.drill.judge.weakness import Finding, verdict
from conclave.tools.drill.library.weakness import ANY_KEY, WEAKNESSES, Subject
from conclave.tools.drill.plan.drill import Drill
from conclave.tools.drill.plan.step import Link
from conclave.tools.drill.report.archive import handle
from conclave.tools.drill.run.batch import run_drills
from conclave.tools.drill.run.runner import OnProgress

LEASES_MAX: Final = 100
"""Leases that are examined."""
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
        raise NoSuchNode(f"the cluster has no service {service!r}", hint="conclave service add")
    keys = {*row.get("promises", []), *(["probe"] if row["available"] is not None else [])}
    if not keys:
        raise BadRequest(
            f"service {service} has no probe that measures what its users get",
            hint=f"conclave service rm {service}, then conclave service add … --probe URL",
        )
    keys |= {"replicas"} if len(row.get("replicas", [])) > 1 else set()
    lease_ms = 1e3 * max((lease.grantedTTL for lease in _leases(client)), default=0)
    names = [node["name"] for node in status["nodes"]]
    snapshot = "" if status["engine"] == "etcd" else f"{status['directory']}/before-restore.db"
    return Subject(service, names, lease_ms, keys, allowed_ms, snapshot)


def find_weaknesses(
    client: ClusterClient,
    subject: Subject,
    drills: Mapping[str, Drill],
    root: Path,
    begin: Callable[[Drill], OnProgress],
) -> Iterator[tuple[str, Finding]]:
    """Run the drills, by the names of their faults, and yield the result of each."""
    matters = "fresh" not in subject.keys and any(WEAKNESSES[f].needs == ANY_KEY for f in drills)
    blind = matters and _probes_are_blind(client, subject)
    broken = False
    for fault, drill in drills.items():
        if refusal := _refusal(client, drill):
            yield fault, Finding(reason=refusal)
            continue
        if broken:  # else the next drill would find the same, or never begin
            with suppress(ClusterError):
                client.restart([subject.service])
        for folder, report in run_drills([drill], client, root, begin):
            free = fault == "lease" and lock_is_free(client)
            found = verdict(fault, subject, report, lock_is_free=free, blind=blind)
            broken = any(each.outcome == "down" or each.lasting for each in report.services)
            yield fault, replace(found, report=handle(folder))


def lock_is_free(client: ClusterClient) -> bool:
    """Return whether no key of the user has a lease."""
    return not any(lease.keys for lease in _leases(client))


def _leases(client: ClusterClient) -> list[rpc.LeaseTimeToLiveResponse]:
    """Return the leases of the cluster, with their keys, except those of a drill's load.

    Raises:
        NotSteady: the cluster does not answer.
    """
    status = client.status()
    try:
        with EtcdClient(endpoints_of(status), tls=files_of(status), token=client.token()) as etcd:
            leases = [
                etcd.lease_time_to_live(each, keys=True) for each in etcd.leases()[:LEASES_MAX]
            ]
    except ClientError as error:
        raise NotSteady(f"the cluster does not answer: {error}", hint="conclave status") from error
    return [each for each in leases if not any(key.startswith(KEYS) for key in each.keys)]


def _refusal(client: ClusterClient, drill: Drill) -> str:
    """Return why the cluster refuses the first link fault of a drill; "" = it does not. The fault
    is tried with a duration of 0."""
    for step in drill.steps:
        if isinstance(step, Link):
            try:
                client.call("link", **{**step.params(0), "for_ms": 0})
            except BadRequest as error:
                return error.message
            except NoSuchNode:  # no replica leads yet, for which the drill waits
                pass
            break
    return ""


def _probes_are_blind(client: ClusterClient, subject: Subject) -> bool:
    """Return whether all probes and writes of a service are answered while it is cut off from etcd.
    Then they cannot show a weakness of its client. False also if it cannot be cut off."""
    name = subject.service
    probes = {probe for probe, *_ in client.service_answers(name)} | {"writes"} & {*subject.keys}
    with (
        suppress(BadRequest),
        _recording(client, name),
        _cut_off(client, name) as began_ms,
    ):
        while (now_ms := client.ping()["uptime_ms"]) < began_ms + CUT_MAX_MS - CUT_MS:
            answers = client.service_answers(name, began_ms)
            answered = {probe for probe, _, _, ok in answers if ok}
            waiting = {probe for probe, sent_ms, _, _ in answers if now_ms - sent_ms > CUT_MS}
            if probes <= answered or waiting - answered:
                return probes <= answered
            time.sleep(POLL_S)
    return False


@contextmanager
def _recording(client: ClusterClient, service: str) -> Iterator[None]:
    """Let the supervisor send the writes of a service, for as long as it is cut off at most."""
    client.record_service(service, CUT_MAX_MS)
    try:
        yield
    finally:
        client.record_service(service, 0)


@contextmanager
def _cut_off(client: ClusterClient, service: str) -> Iterator[float]:
    """Cut a service off from all members. Yields the time by which all of them apply the cut."""
    changed = client.link([f"{service}-all"], blocked=True, for_ms=CUT_MAX_MS)
    try:
        yield changed["faults"][0]["since_ms"] + 2e3 * POLL_S
    finally:
        client.heal(faults=[fault["id"] for fault in changed["faults"]])

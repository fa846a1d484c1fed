"""Tells whether the services of a drill serve their users: before the first fault, and after the
last one.

A *probe* is the repeated check of a service. Its *promises* are one leader (`leads`), no lost write
(`writes`) and no old data (`fresh`). Times are those of the supervisor's events.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import (
    ProbeAnswer,
    ServiceDocument,
    StatusDocument,
    exit_reason,
    service_rows,
)
from conclave.cluster.model.state import State
from conclave.tools.drill.judge.users import SILENCE_MS, USUAL_FACTOR
from conclave.tools.drill.run.services import budget_of, rows_of
from conclave.tools.scenario.plan.service import ServicePlan

RECENT_MS: Final = 5_000.0
FAILED_MAX: Final = 1 / 3
"""A service that has failed this share of its recent probes is not steady."""
RESULTS_MIN: Final = 5
"""Fewer results of a probe prove little. The drill waits for more, for `RECENT_MS` at most."""
ENDED: Final = frozenset({State.EXITED.value, State.FAILED.value, State.STOPPED.value})
"""States in which a service stays until a command starts it."""
RETURNING: Final = frozenset({State.BACKOFF.value, State.STARTING.value})


def replica_rows(row: ServiceDocument, status: StatusDocument) -> list[ServiceDocument]:
    """Return the replicas of a service, or the service itself."""
    rows = service_rows(status)
    return [rows[name] for name in row.get("replicas", [row["name"]])]


def ended_service(plans: Mapping[str, ServicePlan], status: StatusDocument) -> str:
    """Return which service has ended for good; "" = none."""
    for row in rows_of(plans, status).values():
        for each in replica_rows(row, status):
            if each["state"] in ENDED and each["exit"] is not None:
                return f"service {each['name']} has exited: {exit_reason(each['exit'])}"
    return ""


def service_trouble(plans: Mapping[str, ServicePlan], status: StatusDocument) -> str:
    """Return why a service does not serve its users at this moment; "" = all do."""
    for name, row in rows_of(plans, status).items():
        for each in (*replica_rows(row, status), row):
            if each["state"] != "running":
                return f"service {each['name']} is {each['state']}"
        if row["available"] and not row["probes"]:
            return f"service {name} has not responded to its first probe yet"
        if row["available"] is False:
            return f"service {name} is failing its probe: {row['outages'][-1]['error']}"
    return ""


def unsteady_service(
    plans: Mapping[str, ServicePlan],
    client: ClusterClient,
    status: StatusDocument,
    since_ms: float,
    patience_ms: float,
) -> str:
    """Return why a service has not been steady since a moment; "" = all have.

    Args:
        patience_ms: the drill gives up this long after that moment.
    """
    now_ms = status["uptime_ms"]
    needed = RESULTS_MIN if now_ms - since_ms < min(RECENT_MS, patience_ms / 2) else 0
    for name, row in rows_of(plans, status).items():
        if trouble := unkept(row, client, status, since_ms):
            return f"service {name}: {trouble}"
        answers = client.service_answers(name, max(since_ms, now_ms - RECENT_MS))["answers"]
        if trouble := failing_probe(answers, now_ms, needed):
            return f"service {name} {trouble}"
    return service_trouble(plans, status)


def failing_probe(answers: Sequence[ProbeAnswer], now_ms: float, needed: int) -> str:
    """Return which probe fails too often, or has fewer results than needed; "" = none. Pure.

    A request that waits much longer than the successful ones took counts as failed. Its timeout
    may end only after the first fault.
    """
    for probe in sorted({each[0] for each in answers}):
        own = [each[1:] for each in answers if each[0] == probe]
        good_ms = [took_ms or 0.0 for _, took_ms, ok in own if ok]
        late_ms = max(SILENCE_MS, USUAL_FACTOR * max(good_ms, default=0.0))
        known = sum(took is not None or now_ms - sent > late_ms for sent, took, _ in own)
        what = "writes" if probe == "writes" else "probes"
        if known and known - len(good_ms) >= FAILED_MAX * known:
            return f"has failed {known - len(good_ms)} of its last {known} {what}"
        if known < needed:
            return f"has responded to only {known} {what}"
    return ""


def unkept(
    row: ServiceDocument, client: ClusterClient, status: StatusDocument, since_ms: float
) -> str:
    """Return which promise a service has not been seen to keep since a moment; "" = none."""
    name, keys, leaders = row["name"], row.get("promises", []), row.get("leaders", [])
    if "leads" in keys and len(leaders) != 1:
        return (
            f"{' and '.join(leaders)} are leaders at the same time"
            if leaders
            else "no replica is the leader"
        )
    if not {"writes", "fresh"} & {*keys}:
        return ""
    found = client.service_promises(name, since_ms)
    errors = {key: f": {error}" for key, error in found["errors"].items()}
    answered = {
        probe for probe, _, _, ok in client.service_answers(name, since_ms)["answers"] if ok
    }
    if "writes" in keys and "writes" not in answered:
        return f"no write was acknowledged{errors.get('writes', '')}"
    first = min((number for number, _ in found["commits"]), default=None)
    fresh = {each for each, _, number in found["fresh"] if first is not None and number >= first}
    for each in replica_rows(row, status) if "fresh" in keys else ():
        if each["name"] not in fresh and each["state"] not in ENDED:
            return (
                f"{each['name']} does not return the value that 'fresh' "
                f"wrote{errors.get('fresh', '')}"
            )
    return ""


def silent_services(
    plans: Mapping[str, ServicePlan],
    client: ClusterClient,
    now_ms: Callable[[], float],
    recovery_ms: float,
) -> dict[str, str]:
    """End the pauses of services, and wait until each has recovered or reached its time limit.
    Return those whose probes were not answered again, each with the reason."""
    client.resume(list(plans))
    began_ms = now_ms()
    silent = {
        name: {probe for probe, *_ in client.service_answers(name)["answers"]}
        for name, row in rows_of(plans, client.status()).items()
        if row["state"] not in ENDED
    }
    waiting = set(silent)
    while waiting:
        status = client.status()
        rows = rows_of(plans, status)
        for name in sorted(waiting):
            silent[name] -= {
                each[0] for each in client.service_answers(name, began_ms)["answers"] if each[3]
            }
            returns = any(each["state"] in RETURNING for each in replica_rows(rows[name], status))
            budget = budget_of(plans[name], rows[name])
            limits = (budget.unavailable_max_ms, budget.no_leader_max_ms, budget.stale_max_ms)
            if now_ms() - began_ms > max([recovery_ms, *filter(None, limits)]) or not (
                silent[name] or returns or unkept(rows[name], client, status, began_ms)
            ):
                waiting.remove(name)
        time.sleep(0.1 if waiting else 0)
    status = client.status()
    rows = rows_of(plans, status)
    reasons = {
        name: _last_error(rows[name], min(probes), client)
        if probes
        else _silent_replica(rows[name], client, status, began_ms)
        for name, probes in silent.items()
    }
    return {name: reason for name, reason in reasons.items() if reason}


def _silent_replica(
    row: ServiceDocument, client: ClusterClient, status: StatusDocument, since_ms: float
) -> str:
    """Return which replica runs, and has not answered `fresh` since a moment; "" = none. The
    answers of the others would hide it, and it would never be stale."""
    if "fresh" not in row.get("promises", []):
        return ""
    answered = {name for name, _, _ in client.service_promises(row["name"], since_ms)["fresh"]}
    for each in replica_rows(row, status):
        if each["name"] not in answered and each["state"] not in ENDED:
            return f"{each['name']} did not respond to 'fresh' after the last fault ended"
    return ""


def _last_error(row: ServiceDocument, probe: str, client: ClusterClient) -> str:
    """Return what a service that does not answer a probe did last."""
    outages = row["outages"]
    why = outages[-1]["error"] if outages and outages[-1]["ended_ms"] is None else "no response"
    if probe in row.get("promises", []):
        why = client.service_promises(row["name"], 0.0)["errors"].get(probe, why)
    return f"it did not respond after the last fault ended: {why}"

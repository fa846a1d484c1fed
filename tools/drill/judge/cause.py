"""Finds causes outside of the drill for a violation, or for a slow or aborted run. Pure.

    busy machine     there were many more processes than cpus
    killed nodes     by another program, or by Linux because memory ran out
    stalled disks    without a disk fault of a drill
    replaced data    by `restore`, which takes back later writes
    exited proxy     it has broken the connections of services

With either of the first two, a slow run can be *void*: it shows nothing about the cluster. With the
last one, a run shows nothing about its services.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from conclave.tools.drill.report.document import Report, Window
from conclave.wording import counted

LOAD_MAX: Final = 4.0
"""Running processes for each processor. Above this, members wait for cpus."""
LATE_MAX_MS: Final = 100.0
"""How late the drill's clients may send (p99). A container's CPU quota shows only in this delay."""


def busy_machine(environment: Mapping[str, Any]) -> str:
    """Return why the machine was too busy for a verdict on speed; "" = it was not."""
    cpus, late_ms = environment.get("processors") or 1, environment["probe_late_p99_ms"]
    load = environment["load_peak"]
    if load > LOAD_MAX * cpus:
        return f"the machine was too busy: load {load:.0f} on {counted(cpus, 'CPU')}"
    if late_ms > LATE_MAX_MS:
        return f"the machine was too busy: clients waited {late_ms:.0f} ms for a CPU"
    return ""


def slowdown(environment: Mapping[str, Any]) -> float:
    """Return the factor by which a busy machine may have slowed all processes down."""
    return max(LOAD_MAX, environment["load_peak"] / (environment.get("processors") or 1))


def killed_nodes(events: Sequence[Mapping[str, Any]]) -> str:
    """Name the nodes that were killed by another program; "" = none."""
    killed = sorted(set(_nodes(events, "node.exited", reason="killed", expected=False)))
    if not killed:
        return ""
    were = "was" if len(killed) == 1 else "were"
    return f"{', '.join(killed)} {were} killed externally, possibly by the OOM killer"


def node_cannot_run(events: Sequence[Mapping[str, Any]]) -> bool:
    """Return whether a node ended because of its data or its settings. Neither depends on the
    machine's speed."""
    return any(
        any(_nodes(events, "node.exited", reason=reason, expected=False))
        for reason in ("quarantine", "invariant", "config")
    )


def replaced_data(events: Iterable[Mapping[str, Any]], planned: int = 0) -> str:
    """Return that an older state replaced the data more often than planned; "" = none did."""
    if sum(event["type"] == "cluster.restored" for event in events) > planned:
        return "the cluster's data was rolled back to an older state during the run"
    return ""


def exited_proxy(report: Report) -> str:
    """Return that the proxy exited while the drill's programs used it; "" = it did not."""
    used = report.target or any(each.trace and each.trace.traced for each in report.services)
    if used and any(event["type"] == "proxy.exited" for event in report.events):
        return "the proxy exited during the run, which broke the connections of the drill's clients"
    return ""


def stalled_disks(events: Sequence[Mapping[str, Any]], outages: Sequence[Window] = ()) -> str:
    """Name the nodes whose disk stalled without an injected disk fault; "" = none.

    Args:
        outages: if there are any, only stalls during the longest one count.
    """
    injected = set(_nodes(events, "fault.set", kind="disk"))
    if outages:
        longest = max(outages, key=lambda outage: outage.length_ms)
        events = [e for e in events if longest.began_ms <= e["at_ms"] <= longest.ended_ms]
    stalled = sorted(set(_nodes(events, "raft.disk_stalled")) - injected)
    return f"disk stalled on {', '.join(stalled)}" if stalled else ""


def _nodes(events: Iterable[Mapping[str, Any]], type_: str, **facts: object) -> Iterable[str]:
    for event in events:
        if event["type"] == type_ and all(event.get(name) == what for name, what in facts.items()):
            yield str(event.get("node"))

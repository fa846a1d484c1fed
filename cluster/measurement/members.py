"""Begins a sample with what the supervisor knows: the members, their processes and the leader."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from pathlib import Path
from types import MappingProxyType

from conclave.cluster.diagnosis.sample import MemberSample, Presence, Sample
from conclave.cluster.measurement.machine import Machine
from conclave.cluster.model.document import Exit, HealthDocument, ending
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.status_page import AlarmFlag

Places = Mapping[str, tuple[int, Path]]
"""The pid and the store of each external member that runs on this machine, by its name."""


def basic_sample(
    supervisor: Supervisor,
    health: HealthDocument,
    machine: Machine,
    seconds: float,
    places: Places = MappingProxyType({}),
) -> Sample:
    """A sample that ends now, without any durations of requests or syncs."""
    members, pids = {}, []
    is_remote = supervisor.config.capabilities.follows_members
    for node in supervisor.nodes:
        codes = {each["code"] for each in health["reasons"] if each["member"] == node.name}
        page = node.page.status()
        member = members[node.name] = MemberSample(
            presence=_presence(node, codes, is_remote),
            is_learner=node.learner,
            has_contact="out-of-touch" not in codes,
            has_leader=page is None or bool(page.leader),
            alarms=[str(flag.name) for flag in AlarmFlag if page and page.alarms & flag],
            full_port=node.full_port,
        )
        if member.presence == "down" and node.exit is not None:
            member.exit = exit_text(node.exit)
        pid, store = places.get(node.name) or (node.pid, None if node.outside else node.database)
        if pid or store:
            member.process, member.cpu_ms = machine.process(pid, store)
            pids.append(pid)
    machine.keep(pids)
    leadership = supervisor.readiness.leadership
    return Sample(
        at=round(time.time(), 3),
        seconds=round(seconds, 3),
        leader=leadership.leader,
        term=leadership.term,
        members=members,
        machine_busy=machine.busy() if pids else None,
    )


def exit_text(found: Exit) -> str:
    """How a process has ended, as `MemberSample.exit`."""
    why = found["detail"] or (f"{found['reason']} by a command" if found["expected"] else "")
    return f"{ending(found)}: {why}" if why else ending(found)


def _presence(node: Node, codes: Collection[str], is_remote: bool) -> Presence:
    match node.state:
        case State.UNKNOWN if "starting" in codes:
            return "starting"
        case State.UNKNOWN:
            return "silent" if "silent" in codes else "unseen"
        case State.RUNNING if is_remote and node.hidden_endpoint:
            return "hidden"
        case State.RUNNING if not node.kill_sent:
            return "running"
        case State.STARTING:
            return "starting"
        case State.PAUSED:
            return "paused"
        case _:
            return "down"

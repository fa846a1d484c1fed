"""`down`: the process of a member has exited, or has not run for seconds."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from conclave.cluster.diagnosis.disk import failure_at_exit
from conclave.cluster.diagnosis.finding import OUTAGE_MS, Finding, rendered
from conclave.cluster.diagnosis.signals import Member, Signals
from conclave.cluster.model.external import ETCDCTL
from conclave.cluster.model.hints import command
from conclave.wording import format_measured

PAUSE_MS: Final = 2_900.0
"""The timeout of a ping. A process with shorter pauses runs, but lacks CPU time."""
IDLE_CPU: Final = 0.1
IDLE_QUEUED: Final = 0.3
"""A silent process that uses and awaits a CPU for less than these fractions of the time is
frozen."""


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    for member in seen.members.values():
        presences = {each.presence for each in member.samples}
        if "down" in presences:
            if not failure_at_exit(member):  # else the rule `disk` names the cause of the exit
                yield _exited(seen, member)
        elif "paused" in presences or _is_frozen(member):
            yield _paused(seen, member)
        elif presences == {"starting"}:
            yield _starting(seen, member)


def _is_frozen(member: Member) -> bool:
    """Its machine is up, but its process does not respond. A busy or throttled process runs."""
    last = member.last
    is_mute = bool(member.pings_ms) and not member.has_responded  # also in a short observation
    if member.silence_ms < PAUSE_MS and not is_mute:
        return False
    if not member.processes:
        return last.presence in ("silent", "unseen") and last.accepts_connections
    # A debugger or a cgroup's freezer can stop it too. etcd's status may only wait for the disk.
    is_idle = member.cpu < IDLE_CPU and member.queued < IDLE_QUEUED and not member.is_held
    return member.was_stopped or (is_idle and not last.lateness_includes_disk)


def _exited(seen: Signals, member: Member) -> Finding:
    measured, name = seen.measured, member.name
    ending = next((each.exit for each in reversed(member.samples) if each.exit), "")
    return Finding(
        cause="down",
        node=name,
        summary="it is down",
        text=f"Its process ended with {ending}."
        if ending
        else "Its process did not run."
        if measured.runs_members
        else "Its port was closed, and its peers did not hear it. How it ended is not known.",
        evidence={"down_s": _seconds(member, "down")},
        details={"kind": "exited", **({"exit": ending} if ending else {})},
        next=rendered(measured, command("logs", name))
        if measured.runs_members
        else f"read the log of {name} on its machine",
        weight_ms=OUTAGE_MS,
        has_ended=member.last.presence != "down",
    )


def _paused(seen: Signals, member: Member) -> Finding:
    measured, name, last = seen.measured, member.name, member.last
    silence_ms = max(member.silence_ms, 1e3 * _seconds(member, "paused"))
    lasts = last.presence != "running" or last.pings_failed > 0 or last.silence_ms >= PAUSE_MS
    lasts &= not measured.is_past
    is_known = member.was_stopped or _seconds(member, "paused") > 0
    if lasts and last.presence == "paused":
        step = rendered(measured, command("resume", name))
    elif is_known and lasts:
        step = "find the program that has stopped it; kill -CONT resumes it"
    elif is_known:
        step = "find the program that has stopped it"
    else:
        step = f"look for a debugger or a frozen cgroup that holds {name}. Otherwise, restart it"
    why = "A signal stopped its process" if is_known else "Its machine is up"
    return Finding(
        cause="down",
        node=name,
        summary=f"it is paused{'' if is_known else ', or hangs'}",
        text=f"{why}. It did not respond for at least {format_measured(silence_ms)}.",
        evidence={"silence_ms": silence_ms},
        details={"kind": "paused", **({} if is_known else {"may_hang": True})},
        next=step,
        has_ended=not lasts,
        weight_ms=OUTAGE_MS,
    )


def _starting(seen: Signals, member: Member) -> Finding:
    measured, name = seen.measured, member.name
    own_step = rendered(measured, command("logs", name))
    return Finding(
        cause="down",
        node=name,
        summary="it has not started yet",
        text=f"It is a member, but did not serve for {format_measured(1e3 * member.seconds)}.",
        evidence={"down_s": member.seconds},
        details={"kind": "starting"},
        next=own_step
        if measured.runs_members
        else f"start {name}, or read its log. If it was added by mistake: "
        f"{ETCDCTL} member remove ID",
        weight_ms=OUTAGE_MS / 2,
    )


def _seconds(member: Member, presence: str) -> float:
    return (
        member.seconds * sum(e.presence == presence for e in member.samples) / len(member.samples)
    )

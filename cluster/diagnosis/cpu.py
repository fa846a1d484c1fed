"""`cpu`: the process of a member waits before it runs.

Slow pings can also come from the link to the observer. So the kernel, the echoes or the member's
own metrics must show that the process waits.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from statistics import median_high
from typing import Any, Final

import msgspec

from conclave.cluster.diagnosis.finding import Finding, beside, found_at, percent
from conclave.cluster.diagnosis.signals import THROTTLED, Member, Signals
from conclave.wording import format_measured, listed

STALL_MS: Final = 5.0
"""The least mean wait of a member that stands out from the others."""
ALL_STALL_MS: Final = 15.0
"""The same if there is no better member to compare with. A busy machine delays them all a
little."""
CLEAR_STALL_MS: Final = 40.0
"""From this wait, a member is compared with the best of the others, instead of their median."""
SILENCE_MS: Final = 400.0
"""One pause of this length counts. It is about an election timeout."""
SLOW_PINGS_MIN: Final = 3
"""A single slow ping happens on any busy machine."""
OUTLIER: Final = 3.0
"""A member stands out if its signal is so many times that of the others."""
QUEUED: Final = 0.2
"""The fraction of the time in the kernel's run queue that shows a lack of CPU time."""


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    """A starved member stands out from its peers. If most are starved alike, the cause is shared,
    unless a load explains it."""
    members = [each for each in seen.running if not found_at(earlier, each.name, "down")]
    starved = [each for each in members if stalls(each) and _is_starved(seen, each, earlier)]
    if outliers := [each for each in starved if _is_outlier(seen, each)]:
        yield from (_starved(seen, each, is_shared=False) for each in outliers)
    elif len(starved) > len(members) / 2:
        has_load = any(each.cause == "load" for each in earlier)
        if not has_load and median_high(each.stall_ms for each in members) >= ALL_STALL_MS:
            yield _starved(seen, max(starved, key=lambda each: each.stall_ms), is_shared=True)


def stalls(member: Member) -> bool:
    """Whether its responses are late, for whatever reason."""
    # The records have no pings. Their lateness is a mean of many timers.
    is_repeated = member.slow_pings >= SLOW_PINGS_MIN or not member.pings_ms
    is_silent = member.silence_ms - member.link_ms >= SILENCE_MS
    return is_silent or (is_repeated and member.stall_ms >= STALL_MS)


def _is_outlier(seen: Signals, member: Member) -> bool:
    if not seen.others(member):
        return member.stall_ms >= ALL_STALL_MS or member.silence_ms >= SILENCE_MS
    usual_silence_ms = seen.usual(lambda each: each.silence_ms, member)
    if member.silence_ms >= max(SILENCE_MS, OUTLIER * usual_silence_ms):
        return True
    if member.is_held:
        return not all(each.is_held for each in seen.others(member))
    # A busy machine delays all its processes, and by chance one more than another.
    others_ms = [each.stall_ms for each in seen.others(member) if not each.is_held]
    is_clear = member.stall_ms >= CLEAR_STALL_MS
    usual_ms = min(others_ms or [0.0]) if is_clear else median_high(others_ms or [0.0])
    return member.stall_ms >= OUTLIER * (usual_ms + seen.own_lateness_ms)


def _is_starved(seen: Signals, member: Member, earlier: Sequence[Finding]) -> bool:
    """Whether late responses come from its process, and not from a link, a load or its disk."""
    if member.is_held:
        return True
    has_other_cause = found_at(earlier, member.name, "load") or _has_own_slow_disk(member, earlier)
    if has_other_cause or member.may_have_paused:
        return False
    # The lateness of a node's own timers includes neither a link nor its disk.
    times_itself = not (member.pings_ms or member.last.lateness_includes_disk)
    if member.queued >= QUEUED or (member.processes and times_itself):
        return True
    # Pauses also lengthen the syncs that the member times itself. No link does that.
    usual_ms = seen.usual(lambda each: each.syncs.mean_ms, member)
    has_long_syncs = member.syncs.mean_ms >= OUTLIER * usual_ms + STALL_MS > STALL_MS
    return has_long_syncs or (member.has_faster_echoes and not member.is_lossy)


def _has_own_slow_disk(member: Member, earlier: Sequence[Finding]) -> bool:
    """Parts of a member wait for its disk, such as etcd's status."""
    return any(
        each.node or member.last.lateness_includes_disk
        for each in found_at(earlier, member.name, "disk")
    )


def _starved(seen: Signals, member: Member, *, is_shared: bool) -> Finding:
    others = {each.name: each.stall_ms for each in seen.others(member)}
    evidence = {
        "wait_ms": member.stall_ms,
        "longest_wait_ms": member.silence_ms,
        "other_wait_ms": max(others.values(), default=0.0),
        "cpu_percent": 100 * member.cpu,
    }
    if member.processes:
        evidence.update(
            throttled_percent=100 * member.throttled, queued_percent=100 * member.queued
        )
    why, step, details = _reason(seen, member)
    node = None if is_shared else member.name
    text = f"The process of {member.name} did not respond for {format_measured(member.silence_ms)}."
    if member.stall_ms >= max([STALL_MS, *others.values()]):
        text = (
            f"Requests waited {format_measured(member.stall_ms)} for the process of {member.name}"
            f"{beside(others)}, and at worst {format_measured(member.silence_ms)}."
        )
    return Finding(
        cause="cpu",
        node=node,
        summary="all members lack CPU time" if is_shared else "it lacks CPU time",
        text=f"{text} {why}",
        evidence=evidence,
        details=details,
        next=step,
        weight_ms=max(member.stall_ms, member.silence_ms / 10),
    )


def _reason(seen: Signals, member: Member) -> tuple[str, str, dict[str, Any]]:
    """What the kernel shows: a sentence, the next step, and the details."""
    if member.throttled >= THROTTLED:
        text = f"Its cgroup was throttled {percent(member.throttled)} of the time."
        return text, "raise the CPU limit of its cgroup or container", {"kind": "throttled"}
    if member.was_stopped:
        step = "end the program or the CPU limit that sends it SIGSTOP"
        return "A signal stopped it.", step, {"kind": "stopped"}
    if member.queued >= QUEUED or (member.processes and seen.is_machine_busy):
        processes = seen.measured.busy_processes
        names = [f"{e.name} (pid {e.pid}, {e.cpu_percent:.0f} % of a core)" for e in processes]
        text = f"It waited for a CPU {percent(member.queued)} of the time."
        if names:
            text += f" The busiest other processes were {listed(names)}."
        details = {"kind": "busy", "processes": msgspec.to_builtins(processes)}
        return text, "give the other processes less CPU time, or another machine", details
    step = f"look for a CPU limit, busy processes, swapping or steal time where {member.name} runs"
    return f"It used {percent(member.cpu)} of a core.", step, {}

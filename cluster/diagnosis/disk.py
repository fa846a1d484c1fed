"""`disk`: the syncs of a member are slow or do not end, or its disk is full or has failed.

A pause of the process also lengthens the sync that it interrupts, but only that one. A heavy load
slows the syncs of all members alike.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from statistics import median_low
from typing import Final, NamedTuple

from conclave.cluster.diagnosis.finding import (
    OUTAGE_MS,
    Finding,
    beside,
    found_at,
    rendered,
)
from conclave.cluster.diagnosis.signals import RAFT_BYTES, Member, Signals
from conclave.cluster.model.hints import command
from conclave.wording import format_measured, format_size, listed

SLOW_MS: Final = 20.0
"""Twice the 99th percentile that etcd's FAQ recommends."""
COMMIT_SYNCS: Final = 2.5
"""A commit of etcd's database writes its pages, and syncs twice."""
PAUSED_SYNCS: Final = 1.5
"""Pauses lengthen the mean sync by less than they delay a ping."""
UNDER_LOAD_MS: Final = 100.0
"""Under a load, which slows the syncs of all members, only this mean or an outlier counts."""
STALL_MS: Final = 500.0
"""A single wait of this length counts, also among fast syncs."""
SYNCS_MIN: Final = 3
"""A mean of fewer syncs may be that of one pause."""
OUTLIER: Final = 4.0
"""A disk stands out if its syncs take so many times as long as those of the others."""
FULL_BYTES: Final = 4 << 20
"""A disk with less free space counts as full."""


class Failure(NamedTuple):
    """A state in which a disk takes no writes."""

    kind: str
    words: str
    """They follow `its disk`."""
    step: str


IS_FULL: Final = Failure("full", "is full", "free space there")
FAILURES: Final = {
    "no space left": Failure("full", "was full", "check that it has enough space now"),
    "input/output error": Failure("failed", "has failed", "read the kernel's log with dmesg"),
}
"""The system's errors in the exit of a member, and what each says about its disk."""


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    broken = [each for each in seen.members.values() if failure_at_exit(each) or _is_full(each)]
    if broken:
        # Members that are all out of space get one finding.
        is_shared = len(broken) > 1 and all(map(_is_full, broken))
        yield from (_broken(seen, each) for each in ([broken] if is_shared else zip(broken)))
    members = [m for m in seen.running if m not in broken and not found_at(earlier, m.name, "down")]
    slow = [each for each in members if _is_slow(seen, each, earlier)]
    if len(slow) == len(members) > 1 and not any(_is_outlier(seen, each) for each in slow):
        yield _slow(seen, max(slow, key=_sync_ms), is_shared=True)
    else:
        outliers = [each for each in slow if _is_outlier(seen, each)]
        yield from (_slow(seen, each, is_shared=False) for each in outliers or slow)


def failure_at_exit(member: Member) -> Failure | None:
    """What the exit of a member says about its disk."""
    exits = " ".join(each.exit for each in member.samples).lower()
    return next((failure for error, failure in FAILURES.items() if error in exits), None)


def _is_full(member: Member) -> bool:
    free = member.processes[-1].disk_free_bytes if member.processes else None
    return free is not None and free < FULL_BYTES


def _sync_ms(member: Member) -> float:
    """Only pings show that a slow commit beside fast syncs was not a pause of the process."""
    commit_ms = member.commits.mean_ms if member.pings_ms else 0.0
    return max(member.syncs.mean_ms, commit_ms / COMMIT_SYNCS)


def _stall_ms(member: Member) -> float:
    """The longest wait for one write. A sample has only the sum of its syncs."""
    usual_ms = median_low([e.syncs.mean_ms for e in member.samples if e.syncs.count] or [0.0])
    usual_ms += member.stall_ms if member.pings_ms else 0.0
    return max(
        max(each.disk_wait_ms, each.syncs.sum_ms - max(0, each.syncs.count - 1) * usual_ms)
        for each in member.samples
    )


def _is_outlier(seen: Signals, member: Member) -> bool:
    return _sync_ms(member) >= OUTLIER * seen.usual(_sync_ms, member)


def _is_slow(seen: Signals, member: Member, earlier: Sequence[Finding]) -> bool:
    if member.may_have_paused or member.has_untimed_pauses:  # they can explain any sync
        return False
    # Whether its silences are pauses of the process. Otherwise they may be waits for the disk.
    pauses = member.is_held or not member.last.lateness_includes_disk
    has_load = any(each.cause == "load" for each in earlier)
    stall_ms = 2 * STALL_MS if has_load else STALL_MS
    if pauses:
        stall_ms = max(stall_ms, 2 * member.silence_ms)
    if _stall_ms(member) >= stall_ms or _hangs(seen, member):
        return True
    sync_ms = _sync_ms(member)
    if member.syncs.count < SYNCS_MIN or sync_ms < max(
        SLOW_MS, member.stall_ms * (PAUSED_SYNCS if pauses else 0.5)
    ):
        return False
    return not has_load or sync_ms >= UNDER_LOAD_MS or _is_outlier(seen, member)


def _hangs(seen: Signals, member: Member) -> bool:
    """etcd counts a sync only at its end, and its Raft loop waits until then. Its process still
    responds, and receives the leader's messages."""
    responds = member.has_responded and member.silence_ms < STALL_MS and not member.is_held
    if not (member.is_stuck and responds) or any(e.syncs.count for e in member.troubled[-2:]):
        return False
    receives = [max(e.peer_bytes.values(), default=0) >= RAFT_BYTES for e in member.troubled]
    return len(member.troubled) > 1 and (any(receives) or len(seen.members) == 1)


def _slow(seen: Signals, member: Member, *, is_shared: bool) -> Finding:
    sync_ms, stall_ms = _sync_ms(member), _stall_ms(member)
    others = {each.name: each.syncs.mean_ms for each in seen.others(member) if each.syncs.count}
    evidence = {"sync_ms": member.syncs.mean_ms, "syncs_count": member.syncs.count}
    if sync_ms >= SLOW_MS and not _hangs(seen, member):
        kind, text = "slow", f"Syncs took {format_measured(member.syncs.mean_ms)}{beside(others)}."
    elif stall_ms >= STALL_MS:
        kind, text = "stalled", f"A write waited {format_measured(stall_ms)} for the disk."
        evidence["disk_wait_ms"] = stall_ms
    else:
        kind, text = "stalled", "Its process responded, but its log waited, and no sync ended."
    if member.commits.mean_ms / COMMIT_SYNCS >= SLOW_MS:
        evidence["commit_ms"] = member.commits.mean_ms
        text += f" Commits of the database took {format_measured(member.commits.mean_ms)}."
    if others:
        evidence["other_sync_ms"] = max(others.values())
    if member.reads_ms:
        evidence["read_ms"] = read_ms = member.wait_ms(member.reads_ms)
        if read_ms >= SLOW_MS:
            text += f" Reads at {member.name} took {format_measured(read_ms)}."
    node = None if is_shared else member.name
    where = "the members' disks" if is_shared else f"the disk of {node}"
    return Finding(
        cause="disk",
        node=node,
        summary=f"the disks of all members are {kind}" if is_shared else f"its disk is {kind}",
        text=text,
        evidence=evidence,
        details={"kind": kind},
        next=f"check {where} with iostat -x 1, and move other writers or the data to another disk",
        weight_ms=sync_ms if kind == "slow" else max(stall_ms, STALL_MS),
    )


def _broken(seen: Signals, members: Sequence[Member]) -> Finding:
    member, names = members[0], [each.name for each in members]
    failure = IS_FULL if _is_full(member) else failure_at_exit(member)
    assert failure is not None
    ending = next((e.exit for each in members for e in reversed(each.samples) if e.exit), "")
    free = member.processes[-1].disk_free_bytes if member.processes else None
    sentences = []
    if free is not None and failure.kind == "full":
        sentences.append(f"It had {format_size(free)} left at the end.")
    sentences += [f"A process ended with {ending}."] if ending else []
    step = failure.step
    if ending:
        status = rendered(seen.measured, command("status"))
        step += f", then {status} says how to start {listed(names)}"
    return Finding(
        cause="disk",
        node=member.name if len(members) == 1 else None,
        summary=f"its disk {failure.words}"
        if len(members) == 1
        else f"the disk of {listed(names)} {failure.words}",
        text=" ".join(sentences),
        evidence={} if free is None else {"free_bytes": free},
        details={"kind": failure.kind, **({"exit": ending} if ending else {})},
        next=step,
        weight_ms=2 * OUTAGE_MS,  # before the outages that follow from it
    )

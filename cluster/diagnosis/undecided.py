"""`undecided`: a symptom that no rule has explained. Its next step says what would decide."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from conclave.cluster.diagnosis.cpu import ALL_STALL_MS, stalls
from conclave.cluster.diagnosis.finding import Finding, found_at, rendered
from conclave.cluster.diagnosis.network import STALLS
from conclave.cluster.diagnosis.signals import Member, Signals, lacks_contact
from conclave.cluster.model.diagnosis import CauseKind
from conclave.cluster.model.hints import Hint, command
from conclave.wording import format_measured, listed

SLOW_READS_MS: Final = 50.0
"""The least wait of reads, beyond what pings explain, that is reported without a cause."""
EXPLANATIONS: Final[tuple[CauseKind, ...]] = ("down", "disk", "cpu", "network", "load")
"""The causes that explain a late or silent member. A lack of space does not."""


def find(seen: Signals, earlier: Sequence[Finding]) -> Iterator[Finding]:
    members = seen.members.values()
    unexplained = [each for each in members if not found_at(earlier, each.name, *EXPLANATIONS)]
    silent = [each for each in unexplained if _is_silent(each)]
    if len(silent) == len(members):
        yield _unreachable(seen)
        return
    yield from map(_silent, silent)
    if silent or any(each.cause in EXPLANATIONS for each in earlier):
        return
    # Only one symptom is reported. Those of a single member come first.
    stuck = [each for each in seen.running if each.is_stuck and len(each.troubled) > 1]
    paused = [each for each in seen.running if each.may_have_paused]
    if len(paused) == 1:
        yield _paused(seen, paused[0])
    elif len(stuck) == 1:
        yield _stuck(stuck[0])
    elif seen.leader is None or all(map(lacks_contact, (each.last for each in seen.running))):
        yield _no_quorum(seen)
    elif late := [each for each in seen.running if _is_late(seen, each)]:
        yield _late(late)
    elif slow := [each for each in seen.running if _has_slow_reads(seen, each)]:
        yield _slow_reads(seen, slow)


def _is_silent(member: Member) -> bool:
    return sum(each.presence in ("silent", "unseen") for each in member.samples) > 0


def has_uneven_link(member: Member) -> bool:
    """Echoes are as late as pings, and a read adds little."""
    is_alike = member.wait_ms(member.reads_ms) < 2 * member.stall_ms
    return stalls(member) and not member.has_faster_echoes and is_alike


def _is_late(seen: Signals, member: Member) -> bool:
    if not (stalls(member) and member.stall_ms >= ALL_STALL_MS and member.pings_ms):
        return False
    return not has_uneven_link(member) or (member.is_lossy and not all(map(stalls, seen.running)))


def _has_slow_reads(seen: Signals, member: Member) -> bool:
    """A busy machine, or the link to the observer, delays a read more than a ping."""
    usual_ms = STALLS * max(each.stall_ms for each in seen.running) + member.link_ms
    is_slow = member.wait_ms(member.reads_ms) >= SLOW_READS_MS + usual_ms
    return is_slow or member.count(lambda each: each.reads_failed) > 0


def _unreachable(seen: Signals) -> Finding:
    if seen.measured.lacks_login:
        return _finding(
            None,
            "the cluster has probably lost its quorum",
            "A member responds, but the login does not end. Without it, the members are not known.",
            "check which members run. `conclave connect` remembers them for the next time",
            ["down", "network"],
        )
    text = "The members are down, or the observer cannot reach them"
    if errors := "; ".join(seen.measured.endpoint_errors):
        text += f" ({errors})"
    return _finding(
        None,
        "no member responds",
        f"{text}.",
        "check on the machine of a member whether it runs, and at which address it listens",
        ["down", "network"],
    )


def _paused(seen: Signals, member: Member) -> Finding:
    return _finding(
        member.name,
        f"it did not respond for {format_measured(member.silence_ms)}",
        "Its process was paused, its disk stalled, or the link from the observer failed.",
        rendered(
            seen.measured,
            Hint(f"read the log of {member.name}, or run ", command("diagnose"), " meanwhile"),
        ),
        ["cpu", "disk"],
        silence_ms=member.silence_ms,
    )


def _stuck(member: Member) -> Finding:
    return _finding(
        member.name,
        "it has no contact with its peers",
        "It has not noticed that. Its disk may hang, or its messages may be lost.",
        f"read the log of {member.name}, and check whether its disk completes a write",
        ["disk", "network"],
        samples_without_contact_count=len(member.troubled),
    )


def _slow_reads(seen: Signals, members: Sequence[Member]) -> Finding:
    worst = max(members, key=lambda each: each.wait_ms(each.reads_ms))
    hidden = [each.name for each in seen.members.values() if each.last.presence == "hidden"]
    return _finding(
        None,
        f"reads at {listed([each.name for each in members])} are slow",
        f"They take {format_measured(worst.wait_ms(worst.reads_ms))} on average, and up to "
        f"{format_measured(max(worst.reads_ms))}.",
        f"add an endpoint for {listed(hidden)}"
        if hidden
        else rendered(seen.measured, Hint("observe for longer: ", command("diagnose", for_="1m"))),
        ["disk", "cpu", "network", "load"],
        read_ms=worst.wait_ms(worst.reads_ms),
    )


def _silent(member: Member) -> Finding:
    is_heard = all(each.presence != "silent" for each in member.samples)
    peers = "No peer's metrics tell about it" if is_heard else "Its peers did not hear it either"
    return _finding(
        member.name,
        "it does not respond" if member.last.presence != "running" else "it did not respond",
        f"{peers}. It may be paused, its machine may be gone, or its network may be cut.",
        f"check on the machine of {member.name} whether its process runs, and reaches its peers",
        ["down", "network"],
        silent_samples_count=sum(each.presence != "running" for each in member.samples),
    )


def _late(members: Sequence[Member]) -> Finding:
    member, names = max(members, key=lambda each: each.stall_ms), [each.name for each in members]
    return _finding(
        member.name if len(members) == 1 else None,
        "its responses are late" if len(members) == 1 else f"{listed(names)} respond late",
        f"Requests that need no other member wait {format_measured(member.stall_ms)}. "
        "The process, its network or only the link from the observer may be slow.",
        f"look at the threads of {member.name} with top -H while it lasts"
        if member.processes
        else f"run the diagnosis on the machine of {member.name}",
        ["cpu", "network"],
        wait_ms=member.stall_ms,
        read_ms=member.wait_ms(member.reads_ms),
        retransmissions_count=member.count(lambda each: each.retransmissions),
    )


def _no_quorum(seen: Signals) -> Finding:
    failed = sum(each.count(lambda sample: sample.reads_failed) for each in seen.members.values())
    return _finding(
        None,
        "there is no leader" if seen.leader is None else "linearizable reads fail",
        "The members respond, but do not form a quorum. Their links may be cut, or their disks may "
        "hang.",
        "check whether the members reach each other's peer URLs, and read their logs",
        ["network", "disk"],
        failed_reads_count=failed,
    )


def _finding(
    node: str | None, what: str, text: str, step: str, candidates: list[CauseKind], **numbers: float
) -> Finding:
    return Finding(
        cause="undecided",
        node=node,
        summary=f"{what}, and the evidence does not show why",
        text=text,
        evidence=numbers,
        details={"candidates": candidates},
        next=step,
        weight_ms=0.0,
    )

"""What a diagnosis has not seen, and the headline that says so.

A *gap* is a part of the cluster that was not observed, so a cause may lie there. A *limit* only
lowers the precision, or lies outside the cluster. The headline names the gaps.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, Literal

from conclave.cluster.diagnosis.disk import SYNCS_MIN
from conclave.cluster.diagnosis.finding import Finding, found_at, is_decided, rendered
from conclave.cluster.diagnosis.sample import Measurements
from conclave.cluster.diagnosis.signals import Member, Signals
from conclave.cluster.diagnosis.undecided import EXPLANATIONS, has_uneven_link
from conclave.cluster.model.diagnosis import Cause, Conclusion, Gap
from conclave.cluster.model.hints import Hint, command
from conclave.wording import counted, format_duration, format_measured, listed, noun_for

OWN_LATENESS_MS: Final = 10.0
"""An observer that is this late cannot see delays of a similar length."""
SUBJECTS_MAX: Final = 4


def gaps(seen: Signals, findings: Sequence[Finding]) -> Iterator[Gap]:
    """Each part of a member is named once, and only if no finding is about it."""
    measured = seen.measured
    reporting = {each.node for each in findings if each.details.get("request") == "Defragment"}
    members = [
        each
        for each in seen.members.values()
        if each.name not in reporting and not found_at(findings, each.name, "down")
    ]
    unreached = [
        each
        for each in members
        if each.last.presence == "hidden" or not each.has_responded
        if not found_at(findings, each.name, *EXPLANATIONS, "undecided")
    ]
    if unreached:
        yield unreached_members(_names(unreached), measured)
    reached = [each for each in members if each.has_responded and each not in unreached]
    mute = [each for each in reached if not any(sample.quota_bytes for sample in each.samples)]
    if mute:
        yield _without_metrics(_names(mute), measured)
    judged = [e for e in reached if e not in mute and not found_at(findings, e.name, "disk")]
    if idle := [each for each in judged if each.syncs.count < SYNCS_MIN]:
        yield idle_disks(_names(idle), measured, has_synced=any(e.syncs.count for e in idle))
    if not any(each.cause in (*EXPLANATIONS, "undecided") for each in findings):
        followers = [each for each in reached if each.name != seen.leader]
        if unmeasured := [each for each in followers if not _has_measured_link(seen, each)]:
            yield _unmeasured_links(seen, unmeasured)


def limits(seen: Signals, findings: Sequence[Finding]) -> Iterator[str]:
    probed = [each for each in seen.running if each.has_responded]
    well = [e for e in probed if not found_at(findings, e.name, *EXPLANATIONS, "undecided")]
    if uneven := [each.name for each in well if has_uneven_link(each) and not each.processes]:
        yield f"short delays at {listed(uneven)}: the link from the observer is too uneven"
    if seen.own_lateness_ms >= OWN_LATENESS_MS:
        yield f"short delays: the observer itself was {format_measured(seen.own_lateness_ms)} late"
    if not findings and seen.is_machine_busy:
        yield "delays inside the clients: the CPUs of this machine were busy"
    if not findings and len({each.leader for each in seen.samples} - {None}) > 1:
        yield f"why {seen.leader} became the leader. It may have been a transfer"


def unreached_members(names: Sequence[str], measured: Measurements) -> Gap:
    """`measured` only says how to reach the cluster, here and below."""
    return {
        "subject": f"the {noun_for(len(names), 'member')} {listed(names)}",
        "reason": "no request of the observer got a response there",
        "next": rendered(
            measured, Hint("with the URL of each member: ", command("diagnose", endpoints="URL"))
        ),
    }


def idle_disks(names: Sequence[str], measured: Measurements, *, has_synced: bool = False) -> Gap:
    if measured.runs_members:
        writes = command("bench", "put", clients=1, key_space=1, for_="10s")
        step = Hint(writes, " & ", command("diagnose"), "  # writes one key below bench/")
    else:  # conclave sends no test load to an external etcd
        step = Hint("while clients write: ", command("diagnose", for_="1m"))
    return {
        "subject": f"the {noun_for(len(names), 'disk')} of {listed(names)}",
        "reason": f"{'too little' if has_synced else 'nothing'} was synced meanwhile",
        "next": rendered(measured, step),
    }


def _without_metrics(names: Sequence[str], measured: Measurements) -> Gap:
    if measured.runs_members:
        step = command("diagnose", for_="1m")
    else:
        elsewhere = command("diagnose", endpoints="URL", metrics_endpoints="URL")
        step = Hint("with the members' --listen-metrics-urls: ", elsewhere)
    return {
        "subject": f"the disk, the load and the database of {listed(names)}",
        "reason": "there were no metrics",
        "next": rendered(measured, step),
    }


def _has_measured_link(seen: Signals, follower: Member) -> bool:
    """Whether a request has timed the way between a follower and the leader."""
    leader = seen.members.get(seen.leader or "")
    of_leader = leader.samples if leader else []
    has_trips = any(follower.name in each.round_trips for each in of_leader)
    return bool(follower.reads_ms) or has_trips or any(e.round_trips for e in follower.samples)


def _unmeasured_links(seen: Signals, followers: Sequence[Member]) -> Gap:
    if all(each.last.is_learner for each in followers):
        reason = "a learner serves no linearizable read"
        step = Hint("after the promotion: ", command("diagnose"))
    else:
        reason, step = "no linearizable read was timed", command("diagnose", for_="1m")
    return {
        "subject": f"the network between the leader and {listed(_names(followers))}",
        "reason": reason,
        "next": rendered(seen.measured, step),
    }


def _names(members: Sequence[Member]) -> list[str]:
    return [each.name for each in members]


def conclusion(
    causes: list[Cause],
    gaps: list[Gap],
    limits: Sequence[str],
    seconds: float,
    incidents: int | None = None,
) -> Conclusion:
    """The result of a diagnosis of some seconds. `incidents` is None for an observation."""
    length = format_duration(1e3 * (round(seconds) if seconds >= 1 else seconds))
    if incidents is None:
        headline = f"{_number(len(causes), 'cause')} found in {length} of observation"
    else:
        headline = f"{_number(incidents, 'incident')} recorded in the last {length}"
    if gaps:
        subjects = [each["subject"] for each in gaps]
        subjects[SUBJECTS_MAX:] = ["more"] if subjects[SUBJECTS_MAX:] else []
        headline += f", but not seen: {'; '.join(subjects)}"
    return {
        "verdict": _verdict(causes, gaps),
        "headline": headline,
        "causes": causes,
        "gaps": gaps,
        "not_seen": [*(f"{each['subject']}: {each['reason']}" for each in gaps), *limits],
    }


def _number(count: int, noun: str) -> str:
    return counted(count, noun) if count else f"no {noun}"


def _verdict(
    causes: Sequence[Cause], gaps: Sequence[Gap]
) -> Literal["found", "undecided", "incomplete", "clear"]:
    if any(map(is_decided, causes)):
        return "found"
    if causes:
        return "undecided"
    return "incomplete" if gaps else "clear"

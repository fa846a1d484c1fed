"""Judges the health of a cluster and of each member. Pure.

    healthy       all members serve, are in touch with the leader and have caught up
    degraded      the cluster serves, despite an unhealthy member, a cut link, an alarm or an
                  unfinished operation
    unavailable   the cluster does not serve

A member is degraded while it is slow or behind, and unavailable while it is not seen to serve.
The input is what members report, never the list of injected faults. A member whose report is
missing or old is unavailable. An *external member* is one that the supervisor does not run.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import combinations

from conclave.cluster.diagnosis.sample import FullPort
from conclave.cluster.model.backup import damage_hint
from conclave.cluster.model.document import (
    HEALTH_SCHEMA,
    BackupsDocument,
    HealthDocument,
    HealthReason,
    HealthState,
    MemberHealth,
    ReasonCode,
)
from conclave.cluster.model.hints import command, free_connections_hint
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.tolerance import Pair, failures_tolerated
from conclave.wording import format_measured, listed

STILL_SERVING: frozenset[ReasonCode] = frozenset(
    {
        "late",
        "behind",
        "cut",
        "connection-limit",
        "alarm",
        "unseen",
        "unfinished",
        "backup-overdue",
        "backup-damaged",
        "certificate-expired",
        "differs",
        "history-changed",
    }
)
"""Reasons that degrade. All others make a member or the cluster unavailable."""


@dataclass(frozen=True, slots=True)
class Limits:
    """Time limits beyond which a member is not healthy. They follow from the election timeout."""

    election_ms: float
    clock_rate: float = 1.0
    """The speed of the slowest member's clock. Its heartbeats and reports are that much rarer."""

    @property
    def contact_ms(self) -> float:
        """The longest silence between a member and the leader. It leaves half an election timeout
        to report the silence within two election timeouts."""
        return max(1.5 * self.election_ms, 300.0) / self.clock_rate

    @property
    def link_ms(self) -> float:
        """The longest silence between two followers. They check their link about once a second,
        and repeat a lost check."""
        return max(self.contact_ms, 2_000.0 / self.clock_rate)

    @property
    def report_ms(self) -> float:
        """The greatest age of a report. An idle node reports every 500 ms, whatever its timeouts
        are."""
        return max(self.contact_ms, 750.0 / self.clock_rate)

    @property
    def round_trip_ms(self) -> float:
        """The longest round trip to the leader. The leader checks its quorum in this interval.
        Under full load, a round trip takes half of it."""
        return max(self.election_ms, 200.0)

    @property
    def behind_ms(self) -> float:
        """The longest time for which a member may leave a committed entry unapplied, or a write
        unsynced."""
        return max(2 * self.election_ms, 1_000.0)

    @property
    def notice_ms(self) -> float:
        """The longest time between a fault and the report of the outage that it causes at once."""
        return 2 * (self.behind_ms + self.report_ms)

    @property
    def commit_ms(self) -> float:
        """The longest time without a commit while entries wait: etcd's time limit of a request."""
        return 5_000.0 + 2 * self.election_ms


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberFacts:
    """The observations about one member. None = not seen."""

    name: str
    voter: bool = True
    process: State | None = None
    """None for an external member. It reports nothing, so only the leader sees it."""
    report_age_ms: float | None = None
    refusal: str = ""
    """The error that the member sends instead of a full report; "" = none."""
    follows: str | None = None
    """The member that this member regards as the leader."""
    contact_age_ms: float | None = None
    """Time since messages last passed between it and the leader, in the worse direction."""
    round_trip_ms: float | None = None
    behind_ms: float = 0.0
    """How long ago the oldest entry that the member has not applied was committed."""
    lacks_waiting: bool = False
    """Whether its log has none of the entries that wait for a commit."""
    disk_wait_ms: float = 0.0
    """For how long its oldest unfinished write has waited for the disk."""
    alarms: tuple[str, ...] = ()
    corrupt: bool = False
    full_port: FullPort | None = None
    is_apart: bool = False
    """Another cluster responds at its endpoint. A comparison by a majority has the last word."""
    is_remote: bool = False
    """It belongs to a connected cluster. The ages of its reports depend on the supervisor's link,
    so `verdict` replaces them."""
    verdict: tuple[ReasonCode, str] | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterFacts:
    """The observations about the cluster at one moment."""

    name: str
    members: Sequence[MemberFacts]
    leader: str | None
    leader_committed: bool
    """The leader has committed a write in its term."""
    stalled_ms: float = 0.0
    """For how long the leader has committed nothing, although entries wait."""
    link_ages_ms: Mapping[Pair, float] = field(default_factory=dict)
    """Time since the last round trip between two followers; infinite = there was none. The link of
    a missing pair is not checked."""
    unfinished: Mapping[str, str] = field(default_factory=dict)
    """A sentence for each operation that has begun and not ended, with its hint."""
    access: Sequence[HealthReason] = ()
    """The problems that keep clients or the supervisor from connecting, such as a certificate."""
    differences: Sequence[HealthReason] = ()
    """The result of comparing the members of a real etcd."""
    history: Sequence[HealthReason] = ()
    """The result of comparing a connected cluster with what it had reached."""
    not_seen: Sequence[str] = ()
    """What the result assumes, besides links."""
    backups: BackupsDocument | None = None
    unmanaged: Mapping[str, str] = field(default_factory=dict)
    """By member, why conclave can neither start nor replace it."""
    runs_etcd: bool = False
    """Under a CORRUPT alarm, all members of a real etcd refuse writes."""


def judge(cluster: ClusterFacts, limits: Limits) -> HealthDocument:
    """The health of the cluster and its members, with the reasons. The caller adds the warnings,
    and the hints that depend on the situation."""
    own = {member.name: _own_reason(member, limits) for member in cluster.members}
    differing = {each["member"]: each for each in cluster.differences}
    for name, reason in own.items():
        # The rest of what a member of another cluster reports is about that cluster.
        is_foreign = name in differing and differing[name]["code"] == "foreign"
        if is_foreign and (reason is None or reason["code"] != "down"):
            own[name] = differing.pop(name)
    serving = [name for name, why in own.items() if not why or why["code"] in STILL_SERVING]
    # A real etcd goes on leading under a CORRUPT alarm, so the others still have a quorum.
    leading = [
        n for n, why in own.items() if cluster.runs_etcd and why and why["code"] == "corrupt"
    ]
    leader = cluster.leader if cluster.leader in (*serving, *leading) else None
    members: list[MemberHealth] = []
    reasons: list[HealthReason] = []
    for member in cluster.members:
        reason = own[member.name]
        if reason is None and leader is not None:
            reason = _contact_reason(member, leader, limits)
        reason = reason or _slow_disk_reason(member, limits)
        if reason is None and leader is not None:
            reason = _delay_reason(member, cluster.stalled_ms, limits)
        found = [each for each in (differing.get(member.name), reason) if each]
        reasons += found
        members.append(
            {
                "name": member.name,
                "state": _state(found) if leader else "unavailable",
                "voter": member.voter,
                "contact_age_ms": member.contact_age_ms,
            }
        )
    voters = [member["state"] for member in members if member["voter"]]
    general = [*cluster.history, *cluster.access]
    if all(each["code"] != "unreachable" for each in general):  # else nothing is known
        general += _cluster_reasons(cluster, leader, voters, limits)
    stalled = cluster.stalled_ms > limits.behind_ms
    if stalled and not reasons and _state(general) != "unavailable":
        general.append(_cluster_reason("behind", _no_commit_text(cluster)))
    cut, unchecked = _doubtful_links(cluster, members, limits)
    general += [_cluster_reason("cut", f"{a} and {b} are not connected") for a, b in cut]
    general += [
        {**_cluster_reason("unfinished", text), "hint": hint}
        for text, hint in cluster.unfinished.items()
    ]
    general += [each for each in cluster.differences if each["member"] is None]
    general += _backup_reasons(cluster)
    general += _connection_reasons(cluster)
    state = _state(general)
    if state == "healthy" and reasons:
        state = "degraded"
    may_fail = 0 if state == "unavailable" or stalled else _may_fail(members, leader, cut)
    assumed = may_fail > 0 and _may_fail(members, leader, cut + unchecked) < may_fail
    health: HealthDocument = {
        "schema": HEALTH_SCHEMA,
        "cluster": cluster.name,
        "state": state,
        "may_fail": may_fail,
        "not_seen": [
            *cluster.not_seen,
            *([_unchecked_text(cluster, unchecked)] if assumed else []),
        ],
        "reasons": general + reasons,
        "members": members,
        "warnings": [],
    }
    if refusal := _refusal(cluster):
        health["refusal"] = refusal
    return health


def of_members(health: HealthDocument) -> list[HealthReason]:
    """The reasons that concern the members. The backups must not hold up their repair."""
    return [each for each in health["reasons"] if not each["code"].startswith("backup-")]


def obstacles(health: HealthDocument) -> list[HealthReason]:
    """The reasons that hold up an operation. That it is unfinished is not one of them."""
    return [each for each in of_members(health) if each["code"] != "unfinished"]


def _backup_reasons(cluster: ClusterFacts) -> Iterator[HealthReason]:
    if (backups := cluster.backups) is None:
        return
    if backups["overdue"]:
        age_ms, lag_ms, error = backups["age_ms"], backups["lag_ms"], backups["error"]
        if age_ms is None:
            last = "none has succeeded yet"
        elif age_ms > 2 * backups["every_ms"]:
            last = f"the last is {format_measured(age_ms)} old"
        else:
            last = f"the changes of the last {format_measured(lag_ms)} are not saved"
            last += "" if error else f" in {backups['directory']}"
        text = f"a backup is overdue: {last}" + (f"; {error}" if error else "")
        hint = backups["hint"] or str(command("status").on(cluster.name))
        yield {**_cluster_reason("backup-overdue", text), "hint": hint}
    if (verified := backups["verified"]) and (problems := verified["problems"]):
        text = f"the verification of the backups has failed: {problems[0]['text']}"
        hint = str(damage_hint(verified).on(cluster.name))
        yield {**_cluster_reason("backup-damaged", text), "hint": hint}


def _connection_reasons(cluster: ClusterFacts) -> Iterator[HealthReason]:
    """The member's own state is not affected: it votes, and serves the clients that it has."""
    for member in cluster.members:
        if (port := member.full_port) is not None:
            text = f"refuses new clients at its limit of {port.connections} connections"
            hint = str(free_connections_hint(member.name, port.number).on(cluster.name))
            yield {**_member_reason(member, "connection-limit", text), "hint": hint}


def alarms_of(cluster: ClusterFacts) -> list[str]:
    """The names of the alarms that the running members report."""
    running = (member for member in cluster.members if member.process is State.RUNNING)
    return sorted({alarm for member in running for alarm in member.alarms})


def _refusal(cluster: ClusterFacts) -> str:
    """Return `HealthDocument.refusal`; "" = there is no alarm."""
    alarms = alarms_of(cluster)
    if alarms == ["CORRUPT"] and not cluster.runs_etcd:
        corrupt = [member.name for member in cluster.members if member.corrupt]
        return f"writes are refused by {listed(corrupt) if corrupt else 'one member'} (CORRUPT)"
    return f"writes are refused ({', '.join(alarms)})" if alarms else ""


def disk_stalled_ms(disk_wait_ms: float, limits: Limits) -> float | None:
    """The time that a write has waited for the disk; None = it is within the limit."""
    return disk_wait_ms if disk_wait_ms > limits.behind_ms else None


def _doubtful_links(
    cluster: ClusterFacts, members: Sequence[MemberHealth], limits: Limits
) -> tuple[list[Pair], list[Pair]]:
    """The links between serving followers with a vote that are cut, and those not checked."""
    followers = [
        member["name"]
        for member in members
        if member["voter"] and member["state"] != "unavailable" and member["name"] != cluster.leader
    ]
    pairs, ages_ms = list(combinations(followers, 2)), cluster.link_ages_ms
    cut = [pair for pair in pairs if ages_ms.get(pair, 0.0) > limits.link_ms]
    return cut, [pair for pair in pairs if pair not in ages_ms]


def _may_fail(members: Sequence[MemberHealth], leader: str | None, cut: Sequence[Pair]) -> int:
    voters = [member for member in members if member["voter"]]
    healthy = frozenset(member["name"] for member in voters if member["state"] == "healthy")
    return failures_tolerated(healthy, leader, frozenset(cut), quorum_of(len(voters)))


def _unchecked_text(cluster: ClusterFacts, unchecked: Sequence[Pair]) -> str:
    if not cluster.link_ages_ms:
        return "the links between followers"
    return "the links " + ", ".join(f"{a}-{b}" for a, b in unchecked)


def _state(reasons: Sequence[HealthReason]) -> HealthState:
    if not reasons:
        return "healthy"
    return "degraded" if all(each["code"] in STILL_SERVING for each in reasons) else "unavailable"


def _own_reason(member: MemberFacts, limits: Limits) -> HealthReason | None:
    """Why a member cannot serve, whichever member leads."""
    if member.verdict is not None:
        return _member_reason(member, *member.verdict)
    age_ms = 0.0 if member.is_remote else member.report_age_ms
    match member.process:
        case None:
            return None
        case State.PAUSED:
            return _member_reason(member, "paused", "is paused")
        case State.STARTING:
            return _member_reason(member, "starting", "is starting")
        case State.RUNNING if age_ms is None or age_ms > limits.report_ms:
            if member.refusal:
                text = f"refuses to report to the supervisor: {member.refusal}"
                return _member_reason(member, "silent", text)
            return _member_reason(member, "silent", f"has not reported {_age_text(age_ms)}")
        case State.RUNNING if member.corrupt:
            return _member_reason(member, "corrupt", "has corrupt data and refuses clients")
        case State.RUNNING if member.disk_wait_ms > limits.commit_ms:
            return _member_reason(member, "stalled", _disk_text(member))
        case State.RUNNING:
            return None
        case state:
            return _member_reason(member, "down", f"is down ({state.value})")


def _slow_disk_reason(member: MemberFacts, limits: Limits) -> HealthReason | None:
    if disk_stalled_ms(member.disk_wait_ms, limits) is None:
        return None
    return _member_reason(member, "behind", _disk_text(member))


def _disk_text(member: MemberFacts) -> str:
    return f"has a stalled disk: a write has waited for {format_measured(member.disk_wait_ms)}"


def _no_commit_text(cluster: ClusterFacts) -> str:
    return f"no write has been committed {_age_text(cluster.stalled_ms)}"


def _contact_reason(member: MemberFacts, leader: str, limits: Limits) -> HealthReason | None:
    if member.name == leader or member.is_remote:
        return None
    age_ms = member.contact_age_ms
    if age_ms is None or age_ms > limits.contact_ms:
        text = f"has had no confirmed contact with leader {leader} {_age_text(age_ms)}"
        return _member_reason(member, "out-of-touch", text)
    if member.process is not None and member.follows != leader:
        return _member_reason(member, "out-of-touch", f"is not following leader {leader}")
    return None


def _delay_reason(member: MemberFacts, stalled_ms: float, limits: Limits) -> HealthReason | None:
    behind_ms = max(member.behind_ms, stalled_ms if member.lacks_waiting else 0.0)
    if behind_ms > limits.behind_ms:
        return _member_reason(
            member, "behind", f"is {behind_ms / 1e3:.1f} s behind the leader's log"
        )
    if member.round_trip_ms is not None and member.round_trip_ms > limits.round_trip_ms:
        text = f"is slow: a round trip to the leader takes {format_measured(member.round_trip_ms)}"
        return _member_reason(member, "late", text)
    return None


def _cluster_reasons(
    cluster: ClusterFacts, leader: str | None, voters: Sequence[HealthState], limits: Limits
) -> Iterator[HealthReason]:
    serving, needed = len(voters) - voters.count("unavailable"), quorum_of(len(voters))
    if leader is None:
        yield _cluster_reason("no-leader", "no leader is available")
    elif serving < needed:
        yield _cluster_reason(
            "no-quorum", f"{serving} of {len(voters)} voters are serving, quorum requires {needed}"
        )
    elif not cluster.leader_committed:
        yield _cluster_reason("no-commit", "no write has been committed since the election")
    elif cluster.stalled_ms > limits.commit_ms:
        yield _cluster_reason("no-commit", _no_commit_text(cluster))
    if any(member.name == leader and member.process is None for member in cluster.members):
        yield _cluster_reason(
            "unseen", f"the leader {leader} is an external member and does not report its status"
        )
    running = [member for member in cluster.members if member.process is State.RUNNING]
    for refusal in sorted({member.refusal for member in running} - {""}):
        yield _cluster_reason(
            "unseen", f"alarms are unknown because etcd refused the request: {refusal}"
        )
    for alarm in alarms_of(cluster):
        yield {**_cluster_reason("alarm", f"the {alarm} alarm is active"), "alarm": alarm}


def _member_reason(member: MemberFacts, code: ReasonCode, text: str) -> HealthReason:
    subject = member.name if member.process else f"external member {member.name}"
    return {"member": member.name, "code": code, "text": f"{subject} {text}"}


def _cluster_reason(code: ReasonCode, text: str) -> HealthReason:
    return {"member": None, "code": code, "text": text}


def _age_text(age_ms: float | None) -> str:
    return "yet" if age_ms is None else f"for {age_ms / 1e3:.1f} s"

"""Decides what is known about each member of an external etcd. Pure.

A member that responds is judged by its own linearizable reads. For any other member, the metrics
of a peer, the *witness*, decide:

    the witness                           the member's port    state      reason
    hears the member                      any                  running    none
    does not hear it                      is closed            exited     down
    does not hear it, and has a leader    is silent            unknown    silent
    does not hear it, and has no leader   is silent            unknown    unreachable
    there is no witness                   any                  unknown    unseen

Only metrics from after the member's last response count. Behind a load balancer, a member is also
its own witness. The newest testimony decides.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from conclave.cluster.engine.external.evidence import NEVER, Evidence, PolledMember
from conclave.cluster.engine.external.links import METRICS_AGE_S_MAX, intervals, silent_peers
from conclave.cluster.model.document import ReasonCode
from conclave.cluster.model.state import State
from conclave.cluster.observe.metrics import Metrics

SILENCE_S: Final = 1.5
"""The longest time without a response or a read, besides the delay of the supervisor's link."""
WITNESS_S: Final = 5.5
"""The time in which a peer normally gives three readings of its metrics."""
BALANCER_S: Final = 3.0
"""More time for a load balancer, which may choose a member that hangs several times in a row."""
ELECTION_S_MAX: Final = 2.0
"""For so long, a follower that is cut off still names its leader."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    state: State = State.RUNNING
    reason: tuple[ReasonCode, str] | None = None
    """Why the member is not healthy. The text follows its name."""
    contact_s: float = NEVER
    """Its last known contact with the leader."""
    witness: str = ""
    """What shows that a member runs although it does not respond."""
    is_pending: bool = False
    """More evidence is on its way."""


class Testimony(NamedTuple):
    """Whether a witness had contact with a member, at `at_s` or later."""

    witness: PolledMember
    hears: bool
    at_s: float
    is_asked_for_votes: bool = False


def verdict_of(member: PolledMember, evidence: Evidence, now_s: float) -> Verdict:
    if member.responds:
        return _by_own_reads(member)
    silence = f"does not respond ({member.error})"
    # If no member responds, the supervisor's own link may have failed.
    if is_blind(evidence, now_s):
        return Verdict(state=State.UNKNOWN, reason=("unreachable", silence))
    if not member.has_started:
        return Verdict(state=State.UNKNOWN, reason=("starting", "was added, but has not started"))
    # Its process runs and is reachable, so the silence is its own.
    if _serves_metrics(member):
        return Verdict(reason=("silent", f"serves its metrics, but {silence}"))
    testimony = _best_testimony(member, evidence, now_s)
    if testimony is None:
        return Verdict(
            state=State.UNKNOWN,
            reason=("unseen", f"{silence}, and no peer's metrics show whether it is running"),
            is_pending=now_s - member.changed_s < WITNESS_S,
        )
    witness = testimony.witness
    if testimony.hears and witness is member:
        return Verdict(contact_s=testimony.at_s, witness="it reports through another endpoint")
    if testimony.hears:
        return Verdict(contact_s=testimony.at_s, witness=f"{witness.name} hears it")
    if testimony.is_asked_for_votes:
        return Verdict(reason=("out-of-touch", f"has no leader: it asks {witness.name} for votes"))
    return _unheard(member, witness, silence)


def _serves_metrics(member: PolledMember) -> bool:
    """Whether its own endpoint has served metrics twice during its silence."""
    at_own_port = [each for each in _readings(member, member) if each.endpoint == member.endpoint]
    return len(at_own_port) >= 2


def _best_testimony(member: PolledMember, evidence: Evidence, now_s: float) -> Testimony | None:
    # A read is a proof, and metrics are only an indication.
    if confirmation := _confirmation(member, evidence, now_s):
        return confirmation
    found = [_testimony(member, evidence, now_s), _own_testimony(member, evidence, now_s)]
    return max(filter(None, found), key=lambda each: each.at_s, default=None)


def since(member: PolledMember, verdict: Verdict, asked_s: float) -> Verdict:
    """The verdict for a question at `asked_s`. Older contact does not make a member healthy."""
    if verdict.reason or verdict.contact_s >= asked_s:
        return verdict
    silence = "" if member.responds else f"does not respond ({member.error}), and "
    return replace(
        verdict,
        state=State.RUNNING if member.responds else State.UNKNOWN,
        reason=(
            "unseen",
            f"{silence}has had no known contact with the leader since the last check",
        ),
        witness="",
        is_pending=True,
    )


def is_blind(evidence: Evidence, now_s: float) -> bool:
    """Whether no member responds, not even through a load balancer."""
    return not recent_members(evidence, now_s)


def recent_members(evidence: Evidence, now_s: float) -> list[PolledMember]:
    """The members whose last status still counts."""
    return [
        member
        for member in evidence.members.values()
        if member.responds
        or now_s - member.observed_s < patience_s(member.delay_s, evidence.is_balanced)
    ]


def patience_s(delay_s: float, is_balanced: bool = False) -> float:
    """The longest silence on a link with this round trip. A poll takes two round trips."""
    return SILENCE_S + 4 * delay_s + (BALANCER_S if is_balanced else 0.0)


def _by_own_reads(member: PolledMember) -> Verdict:
    """The silence ends at the last status, because after that the supervisor's link may be cut."""
    contact_s = member.reads[-1].ended_s if member.reads else NEVER
    if not member.follows:
        return Verdict(reason=("out-of-touch", "has no leader"), contact_s=contact_s)
    silence_s = member.observed_s - max(contact_s, member.changed_s)
    if silence_s > patience_s(member.delay_s):
        text = f"has served no linearizable read for {silence_s:.1f} s"
        return Verdict(reason=("out-of-touch", text), contact_s=contact_s)
    if contact_s < member.changed_s:
        text = "has served no linearizable read yet"
        return Verdict(reason=("unseen", text), contact_s=contact_s, is_pending=True)
    return Verdict(contact_s=contact_s)


def _unheard(member: PolledMember, witness: PolledMember, silence: str) -> Verdict:
    last = witness.metrics[-1]
    unheard = f"{witness.name} has no contact with it"
    if member.is_port_closed:
        return Verdict(
            state=State.EXITED, reason=("down", f"is down: its port is closed, and {unheard}")
        )
    if not last.has_leader:  # the witness itself may be cut off
        return Verdict(state=State.UNKNOWN, reason=("unreachable", f"{silence}, and {unheard}"))
    text = f"is paused, cut off or down: it {silence}, and {unheard}"
    return Verdict(state=State.UNKNOWN, reason=("silent", text))


def _confirmation(member: PolledMember, evidence: Evidence, now_s: float) -> Testimony | None:
    """A read at any member shows that the leader runs."""
    found = []
    for peer in evidence.members.values():
        read = peer.reads[-1] if peer.reads else None
        if read is None or read.leader != member.id or read.sent_s < member.changed_s:
            continue
        if now_s - read.ended_s < patience_s(peer.delay_s, evidence.is_balanced):
            found.append(Testimony(peer, hears=True, at_s=read.sent_s))
    return max(found, key=lambda each: each.at_s, default=None)


def _own_testimony(member: PolledMember, evidence: Evidence, now_s: float) -> Testimony | None:
    """A load balancer may lead to a member now and then, or only to its metrics."""
    is_led = member.follows and not member.learner
    led_s = member.observed_s if is_led else NEVER
    read_s = max((each.sent_s for each in member.reads), default=NEVER)
    if max(led_s, read_s) > max(member.changed_s, now_s - WITNESS_S):
        return Testimony(member, hears=True, at_s=max(led_s - ELECTION_S_MAX, read_s))
    for before, last in intervals(_readings(member, member))[-1:]:
        if now_s - last.asked_s < WITNESS_S and _has_sent(evidence.leader, before, last):
            return Testimony(member, hears=True, at_s=before.asked_s)
    return None


def _testimony(member: PolledMember, evidence: Evidence, now_s: float) -> Testimony | None:
    """The leader knows best, then a peer that has a leader, then the peer that was read last."""
    peers = [
        peer
        for peer in evidence.members.values()
        if peer is not member and peer.metrics
        if now_s - peer.metrics[-1].asked_s < METRICS_AGE_S_MAX
    ]
    for peer in peers:
        last = peer.metrics[-1]
        if peer.id == evidence.leader and last.is_leader and peer.responds:
            return _testimony_of(peer, member, evidence)

    def rank(testimony: Testimony) -> tuple[bool, bool, bool, float]:
        last = testimony.witness.metrics[-1]
        return now_s - last.asked_s < WITNESS_S, last.has_leader, last.is_leader, last.asked_s

    found = (_testimony_of(peer, member, evidence) for peer in peers)
    return max(filter(None, found), key=rank, default=None)


def _testimony_of(peer: PolledMember, member: PolledMember, evidence: Evidence) -> Testimony | None:
    """Heartbeats pass between the leader and each member. A follower sends messages to another
    follower only to ask for votes, so its keep-alives decide (`links`)."""
    readings = _readings(peer, member)
    is_active_peer = member.id in peer.metrics[-1].active_peers
    # A closed port and a closed peer connection agree, so one reading is enough.
    if readings and member.is_port_closed and member.endpoint and not is_active_peer:
        return Testimony(peer, hears=False, at_s=readings[-1].asked_s)
    # The other rules compare counters.
    if len(readings) < 2:
        return None
    before, last = readings[-2:]
    # Heartbeats or requests for votes pass between these two, so the bytes must grow.
    if last.is_leader or not last.has_leader or member.id == evidence.leader:
        return Testimony(peer, hears=_has_sent(member.id, before, last), at_s=before.asked_s)
    # Before the last election the member may have led, and its heartbeats would count as votes.
    if not intervals(readings) or last.asked_s < evidence.elected_s:
        return None
    if not is_active_peer:
        return Testimony(peer, hears=False, at_s=before.asked_s)
    # Both are followers, so a message is a request for a vote.
    if any(_has_sent(member.id, *pair) for pair in intervals(readings)):
        return Testimony(peer, hears=False, at_s=before.asked_s, is_asked_for_votes=True)
    return _by_keep_alives(peer, member, evidence, readings)


def _by_keep_alives(
    peer: PolledMember, member: PolledMember, evidence: Evidence, readings: list[Metrics]
) -> Testimony | None:
    """The metrics show how many peers have sent no keep-alives, but not which ones."""
    silent = silent_peers(readings, member.id)
    if silent is None:
        return None
    suspects = [
        each
        for each in evidence.members.values()
        if each.id != evidence.leader and each.id in readings[-1].active_peers and not each.responds
    ]
    # Only some of the suspects are silent, and the member may be one of the others.
    if 0 < silent < len(suspects):
        return None
    # If the last interval alone has all keep-alives, the contact is as recent as its start.
    is_recent = silent_peers(readings[-2:], member.id) == 0
    first = readings[-2] if is_recent else readings[0]
    return Testimony(peer, hears=silent == 0, at_s=first.asked_s)


def _has_sent(sender: int, before: Metrics, after: Metrics) -> bool:
    return after.received_bytes.get(sender, 0) > before.received_bytes.get(sender, 0)


def _readings(peer: PolledMember, member: PolledMember) -> list[Metrics]:
    """The metrics of a peer since a member has stopped responding."""
    return [each for each in peer.recent_metrics if each.asked_s >= member.changed_s]

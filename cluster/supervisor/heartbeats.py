"""Finds the unanswered heartbeats of a link, and checks heartbeat latency against a limit. Pure.

A heartbeat is *unanswered* if it has no response within the election timeout, or if only a later
one has a response. Times are nanoseconds of the monotonic clock.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from conclave.cluster.model.document import HealthDocument, HealthReason, ReasonCode
from conclave.node.metrics.heartbeat_log import SentHeartbeat
from conclave.wording import format_measured

PERIOD_NS: Final = 3_000_000_000
"""A quiet leader sends 15 heartbeats in this time. Fewer would often miss a loss of 30%."""
SLOW_MIN: Final = 2
"""So many slow heartbeats exceed a limit. A single delay is usual on a busy machine."""


@dataclass(frozen=True, slots=True)
class Heartbeats:
    """The recent heartbeats from the leader to one member."""

    answered: Sequence[SentHeartbeat] = ()
    unanswered: int = 0
    waiting_ns: Sequence[int] = ()
    """The ages of those whose response may still arrive."""
    probe_ms: float | None = None
    """The median round trip of other probes, for a link without exact heartbeats."""
    are_estimates: bool = False
    """Whether each round trip is the difference of two reads, as for a real etcd. A pause of the
    leader or of the supervisor can then make one round trip of a slow link look fast."""
    doubt: str = ""
    """Why the measurements may be old or missing; "" = they are current."""

    @property
    def unanswered_ratio(self) -> float | None:
        """From 0 to 1; None = not measured."""
        total = len(self.answered) + self.unanswered
        return self.unanswered / total if total else None

    def lateness(self, limit_ms: float) -> str:
        """How the link exceeds a limit; "" = it does not."""
        if self.probe_ms is not None and self.probe_ms > limit_ms:
            source = ", by etcd's average over the last minutes" if self.doubt else ""
            return f"a round trip takes {format_measured(self.probe_ms)}{source}"
        overdue_ns = [ns for ns in self.waiting_ns if ns > limit_ms * 1e6]
        slow_ns = [ns for _, ns in self.answered if ns > limit_ms * 1e6] + overdue_ns
        total = len(self.answered) + self.unanswered + len(overdue_ns)
        parts = []
        if len(slow_ns) >= SLOW_MIN:
            parts.append(
                f"{len(slow_ns)} of {total} took up to {format_measured(max(slow_ns) / 1e6)}"
            )
        if self.unanswered:
            parts.append(f"{self.unanswered} of {total} went unanswered")
        return ", ".join(parts)

    def met(self, limit_ms: float, since_ns: int = 0) -> bool:
        """Whether a heartbeat that was sent since a moment has met the limit. An estimate counts
        only if another one, or a probe, agrees."""
        if self.probe_ms is not None and not self.answered:
            return self.probe_ms <= limit_ms
        fast = sum(sent >= since_ns and ns <= limit_ms * 1e6 for sent, ns in self.answered)
        return fast >= (2 if self.are_estimates and self.probe_ms is None else 1)


def recent(log: Sequence[SentHeartbeat], began_ns: int, now_ns: int, timeout_ns: int) -> Heartbeats:
    """The heartbeats of the last `PERIOD_NS`. If they are rare, the last few count instead.

    Args:
        began_ns: the leader's election or the member's start, whichever was later. Heartbeats count
            from the first response after it, because the two still connect until then.
    """
    first_response_ns = (sent + ns for sent, ns in log if ns and sent >= began_ns)
    connected_ns = min([began_ns + PERIOD_NS, *first_response_ns])
    log = [each for each in log if each.sent_ns >= connected_ns]
    within = [each for each in log if now_ns - each.sent_ns - each.round_trip_ns <= PERIOD_NS]
    last = log[-SLOW_MIN - 1 :]  # the very last may still wait
    are_rare = all(b.sent_ns - a.sent_ns >= PERIOD_NS / len(last) for a, b in pairwise(last))
    log = last if are_rare else within or last[-1:]
    answered = [each for each in log if 0 < each.round_trip_ns <= timeout_ns]
    given_up_ns = max([now_ns - timeout_ns, *(each.sent_ns for each in answered)])
    waiting_ns = [now_ns - sent for sent, ns in log if not ns and sent > given_up_ns]
    return Heartbeats(answered, len(log) - len(answered) - len(waiting_ns), waiting_ns)


def apply_limit(
    health: HealthDocument, links: dict[tuple[str, str], Heartbeats], limit_ms: float, since_ns: int
) -> bool:
    """Degrade `health` by each link that exceeds the limit, or is not measured.

    Returns whether the result is conclusive: each link exceeds the limit, or has met it since
    `since_ns`. `links` has the leader and a member as its keys.
    """
    health["heartbeat_max_ms"] = limit_ms
    members = {member["name"]: member for member in health["members"]}
    conclusive = True
    for (leader, name), link in links.items():
        serves = members[name]["state"] != "unavailable"
        if lateness := link.lateness(limit_ms):
            members[name]["state"] = "degraded" if serves else "unavailable"
            text = f"exceed the limit of {limit_ms:g} ms: {lateness}"
            health["reasons"].append(_reason(leader, name, "late", text))
        elif serves:
            conclusive &= link.met(limit_ms, since_ns)
            if not link.met(limit_ms):
                text = f"are not measured: {link.doubt}" if link.doubt else "are not measured yet"
                health["reasons"].append(_reason(leader, name, "unseen", text))
            elif link.doubt:
                text = f"recent changes of the latency on link {leader}-{name}: {link.doubt}"
                health["not_seen"].append(text)
    if health["reasons"] and health["state"] == "healthy":
        health["state"] = "degraded"
    return conclusive


def _reason(leader: str, name: str, code: ReasonCode, text: str) -> HealthReason:
    link = f"{leader}-{name}"
    return {"member": name, "code": code, "text": f"heartbeats on link {link} {text}", "link": link}

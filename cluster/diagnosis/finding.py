"""The result of a rule, and the words that all rules use."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from conclave.cluster.diagnosis.sample import Measurements
from conclave.cluster.model.diagnosis import Cause, CauseKind
from conclave.cluster.model.hints import Command, Hint
from conclave.wording import format_measured, listed

OUTAGE_MS: Final = 10_000.0
"""The weight of a cause that stops a member or all writes."""
PAST_EFFECTS: Final = {
    "cut": "blocked",
    "loss": "lost",
    "delay": "delayed",
    "uneven": "delayed or lost",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """A `Cause`, with what the later rules need to know."""

    cause: CauseKind
    node: str | None
    summary: str
    text: str
    next: str
    weight_ms: float
    """About how long it delays a request. The heaviest finding is the most likely cause."""
    evidence: Mapping[str, float] = field(default_factory=dict)
    details: Mapping[str, Any] = field(default_factory=dict)
    has_ended: bool = False
    """The last sample no longer shows it."""

    def document(self, *, is_past: bool = False) -> Cause:
        cause: Cause = {
            "cause": self.cause,
            "node": self.node,
            "summary": f"{self.node}: {self.summary}" if self.node else self.summary,
            "text": self.text,
            "evidence": {name: round(number, 2) for name, number in self.evidence.items()},
            "details": dict(self.details),
            "next": self.next,
        }
        return in_the_past(cause) if self.has_ended or is_past else cause


def in_the_past(cause: Cause) -> Cause:
    """A cause in the past tense. Its text is about measurements, so that needs no change."""
    if cause.get("ended"):
        return cause
    node, words = cause["node"], _past_summary(cause)
    summary = cause["summary"] if words is None else f"{node}: {words}" if node else words
    return {**cause, "summary": summary, "ended": True}


def leader_of_link(cause: Cause) -> str:
    """The leader at the other end of the link that a cause names. Empty if it names none."""
    return str(cause["details"].get("link", "")).removesuffix(f"-{cause['node']}")


def is_decided(cause: Cause) -> bool:
    """Whether the rules have found the cause, or an injected fault explains it."""
    return cause["cause"] != "undecided" or "injected" in cause


def _past_summary(cause: Cause) -> str | None:
    node, details = cause["node"], cause["details"]
    match cause["cause"], details.get("kind"):
        case "disk", str(kind):
            return _past_of_disk(kind, is_shared=node is None)
        case "cpu", _:
            return f"{'it' if node else 'all members'} lacked CPU time"
        case "network", str(kind) if kind in PAST_EFFECTS:
            leader = leader_of_link(cause)
            peers = f"the leader {leader}" if leader else "its followers"
            return f"the network {PAST_EFFECTS[kind]} its messages to and from {peers}"
        case "load", "connections":
            return "it refused new clients"
        case "load", _ if details.get("request") == "Defragment":
            return "it was being defragmented"
        case "load", _ if request := details.get("request"):
            return f"{'it' if node else 'the cluster'} was overloaded by {request} requests"
        case "space", "alarm":
            return "the NOSPACE alarm was still active"
        case "space", _:
            return f"the database was {'full' if details.get('has_alarm') else 'nearly full'}"
        case "down", "exited":
            return "it was down"
        case "down", "paused":
            return f"it was paused{', or hung' if details.get('may_hang') else ''}"
        case "down", "starting":
            return "it had not started yet"
        case _:
            return None


def _past_of_disk(kind: str, *, is_shared: bool) -> str:
    state = "failed" if kind == "failed" else f"{'were' if is_shared else 'was'} {kind}"
    return f"{'the disks of several members' if is_shared else 'its disk'} {state}"


def found_at(findings: Iterable[Finding], node: str | None, *causes: CauseKind) -> list[Finding]:
    """The findings of some kinds that concern a member, alone or with all others."""
    return [each for each in findings if each.cause in causes and each.node in (node, None)]


def rendered(measured: Measurements, hint: Hint) -> str:
    """The text of a hint for `next`. Its commands reach the diagnosed cluster, and no other."""
    if measured.cluster:
        return str(hint.on(measured.cluster))

    def at_endpoints(each: Command) -> Command:
        if each.has_option("endpoints"):
            return each
        urls = ",".join(measured.endpoints) or "URL"
        return each._replace(options=(*each.options, ("endpoints", urls)))

    return str(hint.replacing(at_endpoints))


def percent(fraction: float) -> str:
    return f"{100 * fraction:.0f} %"


def beside(values_ms: Mapping[str, float]) -> str:
    """The same signal of other members, such as ` (n1 and n3: up to 2.0 ms)`."""
    if not values_ms:
        return ""
    worst = format_measured(max(values_ms.values()))
    bound = "up to " if len(values_ms) > 1 else ""
    return f" ({listed(list(values_ms))}: {bound}{worst})"

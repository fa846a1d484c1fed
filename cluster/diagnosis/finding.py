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

    def document(self) -> Cause:
        return {
            "cause": self.cause,
            "node": self.node,
            "summary": f"{self.node}: {self.summary}" if self.node else self.summary,
            "text": self.text,
            "evidence": {name: round(number, 2) for name, number in self.evidence.items()},
            "details": dict(self.details),
            "next": self.next,
        }


def found_at(findings: Iterable[Finding], node: str | None, *causes: CauseKind) -> list[Finding]:
    """The findings of some kinds that concern a member, alone or with all others."""
    return [each for each in findings if each.cause in causes and each.node in (node, None)]


def rendered(measured: Measurements, hint: Hint) -> str:
    """The text of a hint for `next`. Its commands reach the diagnosed cluster, and no other."""
    if measured.cluster:
        return str(hint.on(measured.cluster))

    def at_endpoints(each: Command) -> Command:
        return each._replace(options=(*each.options, ("endpoints", "URL")))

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

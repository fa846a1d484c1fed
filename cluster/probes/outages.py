"""Computes the outages of a service from the results of its probes (repeated checks). Pure.

An outage begins when the first failed probe was sent, and ends when the next good answer arrives.

Probes overlap, and a later one may be answered first. Results count in the order of sending. If the
answer to an earlier probe arrives after the first failed probe was sent, the outage begins then.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from conclave.cluster.model.document import OutageDocument

OUTAGES_KEPT = 1_000


@dataclass(slots=True)
class Outages:
    """The outages so far, and the numbers of probes."""

    probes: int = 0
    failed: int = 0
    total_ms: float = 0.0
    """Sum of the outages that have ended."""
    longest_ms: float = 0.0
    rows: list[OutageDocument] = field(default_factory=list)
    """The newest outages, oldest first."""
    _answered_ms: float = 0.0
    """When the latest answer so far arrived. An outage begins no earlier."""
    _early: dict[int, tuple[float, float, str]] = field(default_factory=dict)
    """Results that wait for the result of an earlier probe, by number."""

    @property
    def current(self) -> OutageDocument | None:
        """The outage that has not ended; None = there is none."""
        return self.rows[-1] if self.rows and self.rows[-1]["ended_ms"] is None else None

    def take(
        self, number: int, sent_ms: float, known_ms: float, error: str
    ) -> list[OutageDocument]:
        """Add the result of a probe; returns each outage that has begun or ended, in that state.

        Args:
            number: counts the probes from 0, without gaps.
            known_ms: when the answer arrived, or the probe failed.
            error: "" = the service has answered.
        """
        self._early[number] = sent_ms, known_ms, error
        changed = []
        while self.probes in self._early:
            before = self.current
            self._count(*self._early.pop(self.probes))
            if self.current is not before:
                changed.append(self.rows[-1].copy())
        return changed

    def unavailable_ms(self, now_ms: float) -> tuple[float, float]:
        """The sum of all outages and the longest one, including the current one."""
        lasting = now_ms - self.current["began_ms"] if self.current else 0.0
        return self.total_ms + lasting, max(self.longest_ms, lasting)

    def _count(self, sent_ms: float, known_ms: float, error: str) -> None:
        self.probes += 1
        current = self.current
        if error:
            self.failed += 1
            if current is None:
                row: OutageDocument = {
                    "began_ms": max(sent_ms, self._answered_ms),
                    "ended_ms": None,
                    "error": error,
                    "probes": 0,
                }
                self.rows = [*self.rows[1 - OUTAGES_KEPT :], row]
                current = row
            current["probes"] += 1
            return
        if current is not None:
            answers_ms = [at_ms for _, at_ms, failure in self._early.values() if not failure]
            known_ms = max(current["began_ms"], min([known_ms, *answers_ms]))
            current["ended_ms"] = known_ms
            lasted_ms = known_ms - current["began_ms"]
            self.total_ms += lasted_ms
            self.longest_ms = max(self.longest_ms, lasted_ms)
        self._answered_ms = max(self._answered_ms, known_ms)

"""Is the cluster well? The verdict, its reasons, and the next step of each. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from conclave.cluster.model.summary import Level, SummaryAnswer, SummaryNote, note
from conclave.wording import noun_for

if TYPE_CHECKING:
    from conclave.cluster.model.diagnosis import Cause
    from conclave.cluster.model.document import HealthDocument, HealthReason

LEVELS: Final[Mapping[str, Level]] = {
    "healthy": "good",
    "degraded": "warning",
    "unavailable": "bad",
}


def health_answer(health: HealthDocument) -> SummaryAnswer:
    """All that `conclave health` prints. The health must have its causes."""
    level = "bad" if "refusal" in health else LEVELS[health["state"]]
    return {"level": level, "text": verdict(health), "notes": list(_notes(health, level))}


def _notes(health: HealthDocument, level: Level) -> Iterator[SummaryNote]:
    # The backups have an answer of their own, and often fail because of the members.
    reasons = symptoms_last(health["reasons"])
    for reason in sorted(reasons, key=lambda each: each["code"].startswith("backup-")):
        yield note(f"{reason['code']} {reason['member']}", level, reason["text"], next_step(reason))
    for cause in known_causes(health):
        yield note(f"cause {cause['node']}", "plain", f"cause: {cause['summary']}")
    for warning in health["warnings"]:
        subject = f"{warning['code']} {warning['member']}"
        yield note(subject, "warning", f"warning: {warning['text']}", warning.get("hint"))
    for text in health["not_seen"]:
        yield note("not-seen", "plain", f"not monitored: {text}")


def verdict(health: HealthDocument) -> str:
    """`healthy, tolerates 1 failure`."""
    state, count = health["state"], health["may_fail"]
    if state == "unavailable":
        return state
    if "refusal" in health:
        return f"{state}, {health['refusal']}"
    return f"{state}, tolerates {count or 'no'} {noun_for(count, 'failure')}"


def known_causes(health: HealthDocument) -> list[Cause]:
    """The decided causes. A member that is down or paused is among the reasons already."""
    named = {each["member"] for each in health["reasons"] if each["code"] in ("down", "paused")}
    return [
        each
        for each in health.get("causes", ())
        if each["cause"] != "undecided" and not (each["cause"] == "down" and each["node"] in named)
    ]


def symptoms_last(reasons: Iterable[HealthReason]) -> list[HealthReason]:
    """The order of the next steps. That of a mere symptom is the least useful."""
    return sorted(reasons, key=lambda each: each.get("symptom", False))


def next_step(reason: HealthReason) -> str | None:
    """Its hint, unless its text ends with that."""
    hint = reason.get("hint")
    return None if hint is None or reason["text"].endswith(hint) else hint

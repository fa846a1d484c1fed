"""The JSON document of `/v1/summary`. Its texts are for people, and may change."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias, TypedDict

from conclave.cluster.model.hints import Hint

SUMMARY_SCHEMA: Final = "conclave/summary.v1"
Level: TypeAlias = Literal["good", "plain", "warning", "bad"]


class SummaryNote(TypedDict):
    """One fact behind an answer."""

    subject: str
    """Stays the same while the numbers in `text` change."""
    level: Level
    text: str
    hint: str | None
    """The next step; null = there is none."""
    time: str | None
    """When it happened, RFC 3339 UTC; null = it describes the present."""


class SummaryAnswer(TypedDict):
    """The answer to one question."""

    level: Level
    text: str
    """A few words, such as `current and verified`."""
    notes: list[SummaryNote]
    """The most urgent first."""


class SummaryDocument(TypedDict):
    """conclave/summary.v1: the health, the backups and the repairs in sentences."""

    schema: str
    health: SummaryAnswer
    backups: SummaryAnswer
    repairs: SummaryAnswer


def note(
    subject: str, level: Level, text: str, hint: Hint | str | None = None, time: str | None = None
) -> SummaryNote:
    """The commands in `hint` must name their cluster already."""
    step = str(hint) if hint else None
    return {"subject": subject, "level": level, "text": text, "hint": step, "time": time}

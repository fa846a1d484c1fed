"""Formats the causes and incidents of a diagnosis."""

from __future__ import annotations

from itertools import zip_longest
from typing import TYPE_CHECKING

from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.event_view import parse_time
from conclave.tools.terminal.view.health_view import HEALTH_COLOURS
from conclave.tools.terminal.view.table import printable
from conclave.wording import format_duration

if TYPE_CHECKING:
    from conclave.cluster.model.diagnosis import Cause, DiagnosisDocument, Incident


def diagnosis_lines(document: DiagnosisDocument, paint: Paint = PLAIN) -> list[str]:
    """The output of `conclave diagnose`. Without gaps, the first cause is its headline."""
    if document["incidents"]:
        blocks = [incident_lines(each, paint) for each in document["incidents"]]
    else:
        blocks = [cause_lines(each, paint) for each in document["causes"]]
    notes = [paint(f"warning: {printable(e)}", "yellow") for e in document.get("warnings", ())]
    gaps = document["gaps"]
    for text, gap in zip_longest(document["not_seen"], gaps):
        notes.append(paint(f"not seen: {printable(text)}", "yellow" if gap else "dim"))
        notes += [f"  next: {printable(gap['next'])}"] if gap else []
    headline = printable(document["headline"])
    top = [paint(headline, "yellow", "bold")] if gaps else [] if blocks else [headline]
    if not blocks:
        return [*top, *notes]
    return [line for block in (top, *blocks, notes) if block for line in ("", *block)][1:]


def cause_lines(cause: Cause, paint: Paint = PLAIN) -> list[str]:
    """The summary, then the evidence and the next step, indented."""
    colour = "yellow" if cause["cause"] == "undecided" or cause.get("ended") else "red"
    lines = [paint(printable(cause["summary"]), colour, "bold")]
    if cause["text"]:
        lines.append(f"  {printable(cause['text'])}")
    if cause["next"]:
        lines.append(f"  next: {printable(cause['next'])}")
    return lines


def incident_lines(incident: Incident, paint: Paint = PLAIN) -> list[str]:
    """A heading with the time, the duration and the worst health, then the causes."""
    state = paint(printable(incident["state"]), HEALTH_COLOURS.get(incident["state"], "yellow"))
    heading = (
        paint(local_time(incident["began"]), "bold"),
        length_of(incident["began"], incident["ended"]),
        state,
        printable(incident["summary"]),
    )
    causes = [line for cause in incident["causes"] for line in cause_lines(cause, paint)]
    return ["  ".join(heading), *(f"  {line}" for line in causes)]


def local_time(text: str) -> str:
    """`2026-03-01 12:00:01`, in local time."""
    moment = parse_time(text)
    return f"{moment.astimezone():%Y-%m-%d %H:%M:%S}" if moment else "-"


def length_of(began: str, ended: str | None) -> str:
    """The time between two moments, in whole seconds from one second on."""
    first, last = parse_time(began), parse_time(ended)
    if first is None or last is None:
        return "no end recorded"
    seconds = max((last - first).total_seconds(), 0)
    return format_duration(round(seconds) * 1_000 if seconds >= 1 else round(seconds * 1_000))

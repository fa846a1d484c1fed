"""The output of `conclave repair`."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.cluster.model.repair import NextStep, PerformedStep, RepairDocument
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.health_view import painted_verdict, warning_lines
from conclave.tools.terminal.view.table import printable
from conclave.wording import format_duration

TITLES = {
    "compact": "save a snapshot, compact and defragment",
    "defrag": "defragment",
    "disarm": "disarm the alarm",
    "transfer": "transfer the leadership from",
}


def _title(step: NextStep) -> str:
    words = TITLES.get(step["action"], step["action"]), step["node"]
    return printable(" ".join(filter(None, words)))


def _details(step: NextStep, **fields: str) -> list[str]:
    fields |= {"gives up": step["loses"]}
    return [f"  {label}: {printable(text)}" for label, text in fields.items() if text]


def plan_lines(steps: Sequence[NextStep], paint: Paint = PLAIN) -> list[str]:
    """The steps that conclave would perform."""
    lines = []
    for step in steps:
        lines.append(f"{paint('plan:', 'bold')} {_title(step)}")
        lines += _details(step, because=step["finding"], command=step["hint"])
    return lines


def performed_lines(steps: Sequence[PerformedStep], paint: Paint = PLAIN) -> list[str]:
    lines = []
    for step in steps:
        word = paint("failed:", "red") if step["error"] else paint("done:", "green")
        lines.append(f"{word} {_title(step)} ({format_duration(step['ms'])})")
        lines += [f"  {printable(line)}" for line in step["error"].splitlines()]
        lines += [f"  snapshot: {printable(step['snapshot'])}"] * bool(step["snapshot"])
    return lines


def result_lines(result: RepairDocument, paint: Paint = PLAIN) -> list[str]:
    """The steps that remain, and the health."""
    steps, health = result["steps"], result["health"]
    lines = plan_lines([each for each in steps if not each["obstacle"]], paint)
    for step in (each for each in steps if each["obstacle"]):
        lines.append(f"{paint('needs a person:', 'yellow')} {printable(step['finding'])}")
        lines += _details(step, because=step["obstacle"], **{"try": step["hint"]})
    lines += [] if steps or result["performed"] else ["nothing to repair"]
    lines.append(f"{paint(printable(result['cluster']), 'bold')}  {painted_verdict(health, paint)}")
    return [*lines, *warning_lines(health)]

"""Formats health and quorum, in the same words for `conclave health`, `status` and `top`."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import groupby
from typing import TYPE_CHECKING

from conclave.cluster.model.hints import command
from conclave.cluster.summary.health import known_causes, next_step, symptoms_last, verdict
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import printable

if TYPE_CHECKING:
    from conclave.cluster.model.document import HealthDocument, HealthReason, HealthWarning, Quorum

HEALTH_COLOURS: Mapping[str, str] = {"healthy": "green", "degraded": "yellow", "unavailable": "red"}


def health_lines(health: HealthDocument, paint: Paint = PLAIN) -> list[str]:
    """The output of `conclave health`: the reasons, their causes, the next steps, the warnings."""
    name = paint(printable(health["cluster"]), "bold")
    lines = [f"{name}  {painted_verdict(health, paint)}", *reason_lines(health)]
    lines += [f"  cause: {printable(each['summary'])}" for each in known_causes(health)]
    lines += hint_lines(health)
    warnings = health["warnings"]
    for hint, group in groupby(warnings, key=lambda each: each.get("hint")):
        lines += [paint(_warning_line(each), "yellow") for each in group]
        lines += [f"  try: {printable(hint)}"] if hint else []
    return lines


def hint_lines(health: HealthDocument) -> list[str]:
    """The next steps of the reasons, each once. Those for mere symptoms come last."""
    hints = filter(None, map(next_step, symptoms_last(_own_reasons(health))))
    return [f"  try: {printable(hint)}" for hint in dict.fromkeys(hints)]


def alarm_hint(health: HealthDocument) -> str:
    """The next step for an alarm."""
    hints = (each.get("hint") for each in health["reasons"] if each["code"] == "alarm")
    return next(filter(None, hints), str(command("health").on(health["cluster"])))


def warning_lines(health: HealthDocument) -> list[str]:
    """One indented line per warning, without its hint."""
    return [_warning_line(each) for each in health["warnings"]]


def _warning_line(warning: HealthWarning) -> str:
    return f"  warning: {printable(warning['text'])}"


def _own_reasons(health: HealthDocument) -> list[HealthReason]:
    """The reasons without those that repeat a warning."""
    return [each for each in health["reasons"] if each["code"] != "warning"]


def painted_verdict(health: HealthDocument, paint: Paint) -> str:
    """The verdict in the colour of its state."""
    colour = "red" if "refusal" in health else HEALTH_COLOURS.get(health["state"], "")
    return paint(printable(verdict(health)), colour, "bold")


def reason_lines(health: HealthDocument) -> list[str]:
    """One indented line per reason, and one per assumption behind the failure tolerance."""
    texts = [reason["text"] for reason in _own_reasons(health)]
    texts += [f"not monitored: {text}" for text in health["not_seen"]]
    return [f"  {printable(text)}" for text in texts]


def state_text(state: str) -> str:
    """The state of a cluster as text for people, in which "degraded" is only a health."""
    return "NOT SERVING" if state == "DEGRADED" else state


def quorum_text(quorum: Quorum) -> str:
    """`3 of 3 voters up, 2 needed`."""
    return f"{quorum['up']} of {quorum['voters']} voters up, {quorum['needed']} needed"

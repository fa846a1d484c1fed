"""Keeps secrets out of the recording of a drill, from which its report is made.

The plan in the report already shows `${NAME}` for a variable. This module searches events, logs and
the output of commands for the values.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from conclave.tools.drill.judge.judge import INTERRUPTED
from conclave.tools.drill.judge.run import Run
from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.step import SHELL_STEPS
from conclave.tools.scenario.plan.variable import variables_in
from conclave.tools.scenario.secret.hiding import Hide, hidden_values, hide_variables

NAMES = ("type", "node", "ts")
"""Fields of events that do not come from programs, and are not searched."""


def without_secrets(run: Run, drill: Drill, hide: Hide) -> Run:
    """Return the recording of a drill without secrets. Its services are hidden already."""
    settings = hide_variables(variables_in(drill.cluster))
    return replace(
        run,
        environment=hidden_values(run.environment, settings),
        injections=tuple(
            replace(each, text=hide(each.text)) if each.verb in SHELL_STEPS else each
            for each in run.injections
        ),
        events=tuple(_hidden_event(each, hide) for each in run.events),
        logs=hidden_values(run.logs, hide),
        exec_failed=hide(run.exec_failed),
        aborted=hide(run.aborted),
        void=hide(run.void),
    )


def without_stored(run: Run, hide: Hide) -> Run:
    """Return the recording of a drill without the cluster's values. Only the output of programs is
    searched, because a value may equal a word on which the verdict depends."""
    return replace(
        run,
        injections=tuple(
            replace(each, text=hide(each.text)) if each.verb in SHELL_STEPS else each
            for each in run.injections
        ),
        events=tuple(
            hidden_values(each, hide, each.keys() - _output_in(each)) for each in run.events
        ),
        exec_failed=hide(run.exec_failed),
        aborted=run.aborted if run.aborted == INTERRUPTED else hide(run.aborted),
        void=hide(run.void),
    )


def _output_in(event: Mapping[str, Any]) -> set[str]:
    """Return the fields of an event that may quote a program."""
    return {"reason"} if event["type"] == "service.failed" else {"error", "detail"}


def _hidden_event(event: Mapping[str, Any], hide: Hide) -> dict[str, Any]:
    if event["type"].startswith("service."):
        return dict(hidden_values(event, hide, NAMES))
    # A variable may also name a node, so only the output of a target's commands is searched.
    return dict(hidden_values(event, hide, event.keys() - {"reason", "detail"}))

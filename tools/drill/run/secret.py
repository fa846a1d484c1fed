"""Keeps the values of a drill's variables out of its report and its messages. Pure.

A variable is a `${NAME}` in a drill file. The plan in the report already shows the names
(`tools.drill.plan.variable`). This module searches the output of programs for the values: logs of
services, their traces, errors of probes, output of commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import CUT
from conclave.tools.drill.judge.judge import Run
from conclave.tools.drill.plan.drill import ClusterPlan, Drill
from conclave.tools.drill.plan.step import SHELL_STEPS, Command, Wait
from conclave.tools.drill.plan.variable import disguise, disguise_cut, disguised, variables_in

NAMES = ("type", "node", "ts")
"""Fields of events that do not come from programs, and are not searched."""
Hide = Callable[[str], str]


def program_variables(drill: Drill) -> Hide:
    """Return a function that replaces the values of variables that programs were given by their
    names. Names of nodes and settings of the cluster are no secrets, and stay readable."""
    return disguise(_given_to_programs(drill))


def trace_variables(drill: Drill) -> Hide:
    """Return a function like `program_variables` for a trace, which cuts long values short."""
    return disguise_cut(_given_to_programs(drill), CUT)


def _given_to_programs(drill: Drill) -> dict[str, str]:
    return variables_in(drill, without=(Command, Wait, ClusterPlan))


def without_values(run: Run, drill: Drill) -> Run:
    """Return the recording of a drill with variables instead of their values."""
    hide = program_variables(drill)
    settings = disguise(variables_in(drill.cluster))
    return replace(
        run,
        environment=disguised(run.environment, settings),
        injections=tuple(
            replace(each, text=hide(each.text)) if each.verb in SHELL_STEPS else each
            for each in run.injections
        ),
        events=tuple(
            disguised(event, hide, NAMES) if event["type"].startswith("service.") else event
            for event in run.events
        ),
        logs=disguised(run.logs, hide),
        exec_failed=hide(run.exec_failed),
        aborted=hide(run.aborted),
        void=hide(run.void),
    )


@contextmanager
def naming_variables(*drills: Drill) -> Iterator[None]:
    """Let errors name the variables of these drills instead of their values. The name of the
    file stays readable."""
    try:
        yield
    except ClusterError as error:
        hide = disguise(variables_in(drills))
        position = f"{error.data['file']}:" if "file" in error.data else ""
        kept = position if error.message.startswith(position) else ""
        error.message, error.hint = kept + hide(error.message.removeprefix(kept)), hide(error.hint)
        error.data, error.args = disguised(error.data, hide, ["file"]), (error.message,)
        raise

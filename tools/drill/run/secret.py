"""Collects the secrets of a drill or a search, and keeps them out of a drill's report.

A variable is a `${NAME}` in a drill file. The plan in the report already shows the names
(`tools.drill.plan.variable`). The output of programs is searched for the values
(`tools.drill.plan.hiding`): logs of services, their traces, errors of probes, output of commands.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.judge.judge import Run
from conclave.tools.drill.plan.drill import ClusterPlan, Drill
from conclave.tools.drill.plan.hiding import (
    Hide,
    Secrets,
    hidden_values,
    hide_variables,
)
from conclave.tools.drill.plan.step import SHELL_STEPS, Command, Wait
from conclave.tools.drill.plan.variable import variables_in
from conclave.tools.drill.run.cluster_secrets import (
    credentials_of,
    inherited_credentials,
    read_secrets,
)
from conclave.tools.kube.control_plane.plane import part_names

NAMES = ("type", "node", "ts")
"""Fields of events that do not come from programs, and are not searched."""


def secrets_of(drill: Drill) -> Secrets:
    """Return the variables that programs were given, and the credentials that they inherit. Names
    of nodes and settings of the cluster are no secrets, and stay readable."""
    variables = variables_in(drill, without=(Command, Wait, ClusterPlan))
    return Secrets(tuple(variables.items())) | inherited_credentials()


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


def _hidden_event(event: Mapping[str, Any], hide: Hide) -> dict[str, Any]:
    if event["type"].startswith("service."):
        return dict(hidden_values(event, hide, NAMES))
    # A variable may also name a node, so only the output of a target's commands is searched.
    return dict(hidden_values(event, hide, event.keys() - {"reason", "detail"}))


@contextmanager
def naming_variables(*drills: Drill) -> Iterator[None]:
    """Let errors name the variables of these drills instead of their values. The name of the
    file stays readable."""
    try:
        yield
    except ClusterError as error:
        _hide_in(error, Secrets(tuple(variables_in(drills).items())) | inherited_credentials())
        raise


@contextmanager
def hiding_secrets(client: ClusterClient, known: Secrets) -> Iterator[None]:
    """Keep a cluster's secrets out of errors, which may quote the log of a program."""
    try:
        yield
    except ClusterError as error:
        secrets = known | credentials_of(client)
        with suppress(ClusterError):  # the cluster has ended
            if part_names(client.status()):
                secrets |= read_secrets(client)
        _hide_in(error, secrets)
        raise


def _hide_in(error: ClusterError, secrets: Secrets) -> None:
    hide = secrets.hide
    position = f"{error.data['file']}:" if "file" in error.data else ""
    kept = position if error.message.startswith(position) else ""
    error.message, error.hint = kept + hide(error.message.removeprefix(kept)), hide(error.hint)
    error.data, error.args = hidden_values(error.data, hide, ["file"]), (error.message,)

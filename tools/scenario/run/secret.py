"""Collects the secrets of a drill or a search, and keeps them out of errors and traces.

The value of a `${NAME}` in the file is a secret (`tools.scenario.plan.variable`), and so are the
credentials from `cluster_secrets`. `tools.scenario.secret.hiding` finds them in a text.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import Record
from conclave.tools.scenario.plan.drill import ClusterPlan, Drill
from conclave.tools.scenario.plan.step import Command, Wait
from conclave.tools.scenario.plan.variable import variables_in
from conclave.tools.scenario.run.cluster_secrets import inherited_credentials, secrets_now
from conclave.tools.scenario.run.cluster_values import ClusterValues
from conclave.tools.scenario.secret.hiding import Hide, Secrets, hidden_hint, hidden_values


def secrets_of(drill: Drill) -> Secrets:
    """Return the variables that programs were given, and the credentials that they inherit. Names
    of nodes and settings of the cluster are no secrets, and stay readable."""
    variables = variables_in(drill, without=(Command, Wait, ClusterPlan))
    return Secrets(tuple(variables.items())) | inherited_credentials()


@contextmanager
def naming_variables(*drills: Drill) -> Iterator[None]:
    """Let errors name the variables of these drills instead of their values. The name of the
    file stays readable."""
    try:
        yield
    except ClusterError as error:
        secrets = Secrets(tuple(variables_in(drills).items())) | inherited_credentials()
        _hide_in(error, secrets.hide)
        raise


@contextmanager
def hiding_secrets(
    client: ClusterClient, known: Secrets, values: ClusterValues | None = None
) -> Iterator[None]:
    """Keep a cluster's secrets and values out of errors, which may quote the log of a program."""
    try:
        yield
    except ClusterError as error:
        _hide_in(error, (known | secrets_now(client)).hide)
        if values is not None:
            values.read()
            _hide_in(error, values.hide)
        raise


def _hide_in(error: ClusterError, hide: Hide) -> None:
    position = f"{error.data['file']}:" if "file" in error.data else ""
    kept = position if error.message.startswith(position) else ""
    error.message = kept + hide(error.message.removeprefix(kept))
    error.advice = hidden_hint(error.advice, hide)
    error.data, error.args = hidden_values(error.data, hide, ["file"]), (error.message,)


def hidden(record: Record, hide: Hide) -> Record:
    """Return a trace record without secrets. Pure."""
    return replace(
        record,
        key=hide(record.key),
        request=hide(record.request),
        response=hide(record.response),
        changes=hide(record.changes),
        ranges=(),  # the end of a range may be almost a secret
        request_values=(),
        response_values=(),
    )

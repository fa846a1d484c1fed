"""The trace of `conclave run --trace`: opens the command's tap, and prints its records."""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.trace_file import trace_path
from conclave.cluster.methods.services import OpenedTrace
from conclave.cluster.model.document import StatusDocument, service_rows
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.cluster.model.hints import command
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.own_tap import TRACED
from conclave.tools.cli.trace_output import TraceOutput
from conclave.tools.scenario.run.cluster_values import ClusterValues
from conclave.tools.scenario.run.consent import Consent

NAMES_MAX: Final = 100


@contextmanager
def traced_command(
    session: Session,
    client: ClusterClient,
    status: StatusDocument,
    name: str,
    taken: Collection[str],
    consent: Consent,
) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the name and the variables of a new tap. At the end, close it and print its trace.

    Args:
        name: that of the tap, if it is free; else `NAME2`, and so on.
        taken: names of services that a drill will add.

    Raises:
        ClusterError: no tap can be opened.
    """
    known = client.traces()
    used = {*taken, *service_rows(status), *({*known["paths"]} - {*known["untraced"]})}
    with ExitStack() as stack:
        tap = _open_free(client, name, used, stack)
        stack.enter_context(printed_trace(session, client, status, tap["name"], consent))
        try:
            yield tap["name"], tap["variables"] | {TRACED: status["cluster"]}
        finally:
            with suppress(ClusterError):  # the command may have stopped the cluster
                client.trace_close(tap["name"])


@contextmanager
def printed_trace(
    session: Session, client: ClusterClient, status: StatusDocument, name: str, consent: Consent
) -> Iterator[None]:
    """At the end, print on stderr what was added to a trace. That often is the log of a CI job."""
    values = ClusterValues(client, consent)
    began_ms, directory = time.time() * 1e3, Path(status["directory"])
    try:
        yield
    finally:
        with suppress(ClusterError):
            client.traces()  # writes the last records
            values.review()
        paths = {name: trace_path(directory, name)}
        with TraceOutput(session, client, directory, paths, values.hide_in, aside=True) as output:
            output.print_past(began_ms)
        if not values.are_shown:
            session.note(
                "note: the trace has the length and a hash of each value; see --show-values"
            )


def _open_free(
    client: ClusterClient, first: str, used: Collection[str], stack: ExitStack
) -> OpenedTrace:
    """Open the first tap that no other `conclave run` uses. Each locks its trace's directory."""
    for name in (first, *(f"{first}{number}" for number in range(2, NAMES_MAX + 1))):
        if name in used:
            continue
        directory = os.open(Path(client.trace_open(name)["path"]).parent, os.O_RDONLY)
        stack.callback(os.close, directory)
        with suppress(OSError):  # a file system without locks for directories, such as NFS
            try:
                fcntl.flock(directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                continue
        return client.trace_open(name)  # again: the last holder of the lock may have closed it
    raise Conflict(
        f"{NAMES_MAX} commands are already being traced", hint=command("trace", first, close=True)
    )

"""`conclave up --attach`: show the events of a cluster, and stop it with Ctrl-C.

The supervisor is the same daemon as without `--attach`. The first Ctrl-C or SIGTERM stops the
cluster in good order, the second one kills it.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Callable, Mapping
from typing import Any

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe, stored_capabilities
from conclave.cluster.host import exit_message, systemd
from conclave.cluster.model.document import EVENT_SNAPSHOT
from conclave.cluster.model.errors import ClusterError, NotRunning
from conclave.cluster.model.hints import command, either
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session, encode
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.event_view import event_line

LAST_EVENT = "cluster.stopped"
SUCCESSOR_S = 30.0
CLEARING_S = 600.0
"""Time for the supervisor to exit after its last event. It may have to delete many gigabytes."""


def attach(
    session: Session, client: ClusterClient, announce: Callable[[], None], notify_socket: str = ""
) -> None:
    """Show the events of a cluster until it ends. `notify_socket` is systemd's, if there is one.

    The number of interruptions decides what to do: show, stop, kill. The `except` clause only
    counts, so that another interruption cannot keep the cluster from being stopped.

    Raises:
        Failure: the supervisor ended unexpectedly.
        KeyboardInterrupt, Terminated: the signal that stopped the cluster.
    """
    # As the first process of a container, this one inherits orphans. Ignoring SIGCHLD makes the
    # kernel reap them. The loop reaps those that have ended already.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG) != (0, 0):
            continue
    interrupted: list[BaseException] = []
    while True:
        try:
            if not interrupted:
                announce()
                systemd.notify(notify_socket, "READY=1")
                show_until_end(session, client)
            else:
                systemd.notify(notify_socket, "STOPPING=1")
                end(session, client, gently=len(interrupted) == 1)
            break
        except (KeyboardInterrupt, Terminated) as interruption:
            interrupted.append(interruption)
    if interrupted:
        raise interrupted[0]


def show_until_end(session: Session, client: ClusterClient) -> None:
    """Show events until the supervisor has ended.

    The supervisor cleans up after its last event. If this process is the first one of a container,
    returning earlier would end the container and interrupt the cleanup.

    Raises:
        Failure: the supervisor did not end by `conclave down`.
    """
    while True:
        with client.supervisor_process() as ending:
            last = show_events(session, client)
            ending.wait(time.monotonic() + CLEARING_S)
        if not (last.get("reconnects") and await_successor(client)):
            break
    if last.get("type") != LAST_EVENT or "reason" in last or "reconnects" in last:
        cause = str(last.get("reason", "")) or exit_message.read(client.runtime)
        raise Failure(
            "the supervisor exited unexpectedly",
            cause=cause,
            hint=either(command("up"), command("doctor")),
        )


def await_successor(client: ClusterClient) -> bool:
    """Whether the supervisor that `conclave connect` has asked for responds in time."""
    end_s = time.monotonic() + SUCCESSOR_S
    while time.monotonic() < end_s and not exit_message.read(client.runtime):
        with contextlib.suppress(ClusterError):
            client.ping()
            return True
        time.sleep(0.1)
    return False


def show_events(session: Session, client: ClusterClient) -> Mapping[str, Any]:
    """Print events as they arrive, and return the last one."""
    last: Mapping[str, Any] = {}
    for event in client.events(follow=True):
        last = event
        if last["type"] != EVENT_SNAPSHOT:
            session.line(encode(event) if session.json else event_line(event, session.out))
    return last


def end(session: Session, client: ClusterClient, *, gently: bool) -> None:
    """Stop the cluster, or kill it. It may have ended already."""
    with contextlib.suppress(NotRunning):
        if stored_capabilities(describe(client.name)).follows_members:
            session.note("disconnecting")
            client.down()
        elif gently:
            session.note("stopping the cluster; press Ctrl-C again to kill it")
            client.down(timeout_ms=10_000)
        else:
            client.kill(["all"])
            client.down(timeout_ms=0)

"""`conclave ls`: list the clusters of this user."""

from __future__ import annotations

from typing import Any

import click

from conclave.cluster.client.client import ClusterClient, KnownCluster, known_clusters
from conclave.cluster.client.patience import Unresponsive
from conclave.cluster.directories.known_clusters import stored_capabilities
from conclave.cluster.directories.missing import absent_clusters
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import command
from conclave.cluster.settings.config import load
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.launch_progress import tilde
from conclave.tools.terminal.view.health_view import state_text
from conclave.tools.terminal.view.status_view import NONE
from conclave.tools.terminal.view.table import printable
from conclave.tools.terminal.view.titled_table import titled_table
from conclave.wording import format_duration

STATE_COLOURS = {"running": "green", "stale": "yellow", "stopped": "dim"}
ANSWER_MS = 1_000
"""Time limit for each supervisor, so that one that hangs does not hide the other clusters."""


@click.command("ls", cls=Command)
@pass_session
def ls_command(session: Session) -> None:
    """List clusters. Each is running, stopped, or stale (its supervisor exited unexpectedly)."""
    rows = [known_document(session, known) for known in known_clusters()]
    session.result({"schema": "conclave/ls.v1", "clusters": rows}, known_lines(session, rows))
    for name, directory in absent_clusters().items():
        label = session.err("warning:", "yellow", "bold")
        session.note(f"{label} {printable(f'the data of {name} is missing from {directory}')}")


def known_document(session: Session, known: KnownCluster) -> dict[str, Any]:
    """One cluster, from its files and, while it runs, from its supervisor."""
    status: StatusDocument | None = None
    if known.state == "running":
        try:
            status = ClusterClient(known.name, timeout_ms=ANSWER_MS).status()
        except Unresponsive as error:
            label = session.err("warning:", "yellow", "bold")
            session.note(f"{label} {error.message}; {error.advice.on(known.name)}")
        except ClusterError:
            status = None  # it has just exited, or cannot be reached from here
    return {
        "name": known.name,
        "state": known.state,
        "health": status["state"] if status else None,
        "health_state": status["health"]["state"] if status else None,
        "nodes": len(status["nodes"]) if status else stored_size(known),
        "leader": status["leader"] if status else None,
        "uptime_ms": status["uptime_ms"] if status else None,
        "endpoints": status["endpoints"] if status else [],
        "supervisor_pid": known.pid,
        "directory": str(known.directory),
        "external": not stored_capabilities(known).runs_members,
    }


def stored_size(known: KnownCluster) -> int | None:
    """The number of nodes that the data directory records."""
    try:
        stored = load(known.directory / "cluster.json")
    except ClusterError:
        return None
    return stored[0].nodes if stored else None


def known_lines(session: Session, rows: list[dict[str, Any]]) -> list[str]:
    """The table of `ls`."""
    if not rows:
        return [f"no clusters; try: {command('up')}"]
    paint = session.out
    titles = ("NAME", "STATE", "HEALTH", "NODES", "LEADER", "UPTIME", "PORTS", "DATA")
    table = []
    for row in rows:
        ports = ",".join(endpoint.rpartition(":")[2] for endpoint in row["endpoints"])
        table.append(
            [
                printable(row["name"]),
                paint(row["state"], STATE_COLOURS[row["state"]]),
                row["health_state"] or state_text(row["health"] or NONE),
                str(row["nodes"] or NONE),
                row["leader"] or NONE,
                NONE if row["uptime_ms"] is None else format_duration(row["uptime_ms"]),
                ports or NONE,
                "external etcd" if row["external"] else printable(tilde(row["directory"])),
            ]
        )
    return titled_table(titles, table, paint, optional=("UPTIME", "NODES", "DATA"))

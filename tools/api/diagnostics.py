"""Adds the status and the last log lines to a `WaitTimeout`.

They are in the error's `data`, and in a note (PEP 678) below the traceback, which pytest and the
interpreter print. So a failed test can be understood after its cluster has ended.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.patience import Unresponsive
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.model.document import NodeDocument, StatusDocument
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.tools.terminal.view.health_view import state_text

LINES = 5


@contextmanager
def with_diagnostics(client: ClusterClient) -> Iterator[None]:
    """Add `status` and `logs` (node → last lines) to a `WaitTimeout` that leaves the block."""
    try:
        yield
    except Unresponsive as error:
        error.add_note(f"try: {error.advice.on(client.name)}")
        raise
    except WaitTimeout as error:
        with suppress(ClusterError):  # the supervisor has ended too
            status = error.data.get("status") or client.status()
            logs = logs_of(status)
            error.data |= {"status": status, "logs": logs}
            error.add_note("\n".join([*status_lines(status), *log_lines(logs)]))
        raise


def logs_of(status: StatusDocument, lines: int = LINES) -> dict[str, list[str]]:
    """The last lines of each node's log. Works without a supervisor."""
    directory = Path(status["directory"])
    names = [node["name"] for node in status["nodes"]]
    return {name: last_lines(directory / name / "log", lines) for name in names}


def status_lines(status: StatusDocument) -> list[str]:
    """One line for the cluster, for each node, and for each reason why it is not healthy. Pure."""
    reasons = status["health"]["reasons"]
    leader = f"leader {status['leader']}" if status["leader"] else "no leader"
    state = state_text(status["state"])
    head = f"{status['cluster']} {state}, {leader}, term {status['term']}"
    return [
        f"{head}, commit {status['commit']}",
        *(f"  {node_line(node)}" for node in status["nodes"]),
        *(f"  {reason['text']}" for reason in reasons),
    ]


def node_line(node: NodeDocument) -> str:
    """Describe one node. Its Raft state is left out if its process has ended. Pure."""
    view = (
        f" {node['role']}, term {node['term']}, applied {node['applied']},"
        f" follows {node['leader'] or 'no leader'}"
    )
    parts = [f"{node['name']} {node['state']}{view if node['pid'] else ''}", *node["faults"]]
    return ", ".join(parts)


def log_lines(logs: Mapping[str, list[str]]) -> list[str]:
    """The last log lines, below the name of their node. Pure."""
    return [line for name, lines in logs.items() for line in (f"log of {name}:", *indented(lines))]


def indented(lines: list[str]) -> list[str]:
    return [f"  {line}" for line in lines]

"""Finds the ports and files that services hold outside of what their run has given them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import psutil

from conclave.cluster.client.client import ClusterClient
from conclave.tools.explore.backend.backend import Backend


def held_by_services(client: ClusterClient, backend: Backend) -> Iterator[str]:
    """Yield texts such as `port 8080` and `the file /tmp/lock`."""
    status = client.status()
    rows = [each for each in status["services"] if each["name"] in backend.scenario.owners]
    given = {each["port"] for each in rows}
    own = [Path(it).resolve() for it in (status["directory"], backend.variables["TMPDIR"])]
    listeners = [it for it in psutil.net_connections("tcp") if it.status == psutil.CONN_LISTEN]
    for row in (each for each in rows if each["pid"]):
        with suppress(psutil.Error):
            program = psutil.Process(row["pid"])
            for process in (program, *program.children(True)):
                for each in listeners:
                    if each.pid == process.pid and each.laddr and each.laddr.port not in given:
                        yield f"port {each.laddr.port}"
                for file in process.open_files():
                    if file.mode != "r" and not any(map(Path(file.path).is_relative_to, own)):
                        yield f"the file {file.path}"

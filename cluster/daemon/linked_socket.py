"""Serves the management socket at `/tmp/conclave-UID/NAME/ctl.sock` too, for a cluster whose
runtime directory is `/tmp/conclave-UID-HASH/NAME/`.

All homes of an account share that path (see `cluster.directories.socket_link`). A program whose
home has its own cluster NAME means that cluster, so its requests are refused here.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from conclave.cluster.directories.socket_link import create_link, remove_link
from conclave.cluster.host.ownership import FILE_MODE, peer_credentials
from conclave.cluster.host.places import (
    account_runtime_root,
    data_root,
    ephemeral_location_file,
    location_file,
)
from conclave.cluster.management.boundary import Boundary
from conclave.cluster.management.http import OwnUserProtocol
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import Hint, command
from conclave.transport.http1 import Request, Responder

Handler = Callable[[Request, Responder], None]
RETRY_S = 1.0
"""Time between two checks whether the path has become free."""


class LinkedSocket:
    """A second listener in the runtime directory, and the link to it."""

    def __init__(self, runtime: Path, handle: Handler, boundary: Boundary) -> None:
        self._boundary = boundary
        self._path = runtime / "linked.sock"
        self._shared = account_runtime_root() / runtime.name
        self._handle = handle
        self._server: asyncio.Server | None = None

    async def open(self) -> None:
        """Listen and create the link, if the runtime directory is in `/tmp/conclave-UID-HASH/`."""
        if not str(self._path).startswith(f"{self._shared.parent}-"):
            return
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        listener.bind(str(self._path))
        self._path.chmod(FILE_MODE)
        self._server = await asyncio.get_running_loop().create_unix_server(
            lambda: OwnHomeProtocol(self._handle, self._boundary), sock=listener
        )
        create_link(self._shared, self._path)

    async def keep_linked(self) -> None:
        """Create the link whenever its path becomes free."""
        while self._server is not None:
            await asyncio.sleep(RETRY_S)
            create_link(self._shared, self._path, timeout_s=0)

    def close(self) -> None:
        """Delete the link, and refuse new connections."""
        if self._server is not None:
            remove_link(self._shared, self._path)
            self._server.close()


class OwnHomeProtocol(OwnUserProtocol):
    """HTTP for all programs of this user, except those whose home has a namesake cluster."""

    def __init__(self, handle: Handler, boundary: Boundary) -> None:
        super().__init__(self._handle_or_refuse, os.getuid())
        self._handle_accepted = handle
        self._boundary = boundary
        self._cluster = boundary.cluster
        self._meant: Path | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Find the home of the client."""
        pid, _ = peer_credentials(transport.get_extra_info("socket"))
        self._meant = other_cluster_of(pid, self._cluster)
        super().connection_made(transport)

    def _handle_or_refuse(self, request: Request, response: Responder) -> None:
        if self._meant is None:
            self._handle_accepted(request, response)
            return
        refusal = Conflict(
            f"this socket belongs to cluster {self._cluster!r} in {data_root()}, but the client "
            f"has a cluster of the same name in {self._meant}",
            hint=Hint('eval "$(', command("env"), ')", then use "$CONCLAVE_SOCKET"'),
        )
        self._boundary.send_error(response, refusal)


def other_cluster_of(pid: int, name: str) -> Path | None:
    """Return the directory of the cluster `name` in the home of a process.

    None = the process has this home, its home has no such cluster, or its variables are unknown.
    Source: proc_pid_environ(5), which has the variables with which the process was started.
    """
    with suppress(OSError):
        entries = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes()).split("\0")
        environment = {key: value for key, _, value in (each.partition("=") for each in entries)}
        root = data_root(environment)
        files = (
            root / name / "cluster.json",
            location_file(name, environment),
            ephemeral_location_file(name, environment),
        )
        is_other = os.path.realpath(root) != os.path.realpath(data_root())
        if is_other and any(map(os.path.exists, files)):
            return root / name
    return None

"""The command that opens and closes the dashboard, and reopens it after a restart.

Port and secret are stored in the data directory, readable by the owner only, until the dashboard is
closed. So an open page finds the next supervisor at the same port.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import write_json
from conclave.cluster.management.boundary import Boundary, decode
from conclave.cluster.management.http import Envelope
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.cluster import DashboardAddress, OpenDashboard
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, Forbidden
from conclave.cluster.model.hints import command
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.transport.http1 import Handle, Request, Responder
from conclave.transport.tls import ClientFiles

if TYPE_CHECKING:
    from ssl import SSLContext

    from conclave.cluster.dashboard.drills import Drills
    from conclave.cluster.dashboard.server import Dashboard


class SavedDashboard(msgspec.Struct, frozen=True):
    """The content of dashboard.json."""

    port: int
    secret: str
    directory: str = "/"
    drills: str = ""
    """Where the user's own drills are, as for `DrillList`."""


class DashboardCommand:
    """The dashboard of one cluster, for any number of browsers.

    Args:
        management: handler of the management socket.
        status: returns the cluster's status.
        tls: the supervisor's certificate files for members; None = TLS is off.
        token: the supervisor's token for members.
        conclave: the words that run the program `conclave`, for drills.
    """

    def __init__(
        self,
        commands: Commands,
        supervisor: Supervisor,
        paths: ClusterPaths,
        management: Handle,
        status: Callable[[], StatusDocument],
        tls: ClientFiles | None,
        token: Callable[[], str],
        conclave: Sequence[str],
    ) -> None:
        self._conclave = conclave
        self._boundary = Boundary.of(supervisor.config)
        self._supervisor = supervisor
        self._paths = paths
        self._management = management
        self._status = status
        self._tls = tls
        self._token = token
        self._dashboard: Dashboard | None = None
        self._drills: Drills | None = None
        commands.dispatcher.handle(OpenDashboard, self._call)

    async def reopen(self) -> None:
        """Open the dashboard if it was open before. If this fails, the cluster runs without it."""
        before = self._load()
        if before is not None:
            try:
                await self._open(before)
            except ClusterError as error:
                self._supervisor.events.append("dashboard.failed", reason=error.message)

    def close(self) -> None:
        """Close the dashboard when the supervisor ends. Port and secret stay stored."""
        if self._drills is not None:
            self._drills.close()
        if self._dashboard is not None:
            self._dashboard.close()
            self._dashboard = None

    async def _call(self, params: OpenDashboard) -> DashboardAddress:
        if params.close:
            was_open = self._dashboard is not None
            self.close()
            self._paths.dashboard.unlink(missing_ok=True)
            return {"url": None, "port": None, "closed": was_open}
        from conclave.cluster.dashboard.browser_auth import draw_secret

        wanted = self._load() or SavedDashboard(0, draw_secret())
        if params.drills:
            wanted = replace(wanted, directory=params.directory, drills=params.drills)
        dashboard, drills = self._dashboard, self._drills
        if dashboard is None or drills is None or params.port not in (None, dashboard.port):
            port = wanted.port if params.port is None else params.port
            dashboard = await self._open(replace(wanted, port=port))
        else:
            drills.list.offer(wanted.directory, wanted.drills)
        self._save(replace(wanted, port=dashboard.port))
        return {"url": dashboard.invite(), "port": dashboard.port, "closed": False}

    async def _open(self, wanted: SavedDashboard) -> Dashboard:
        """Open it at the new port, then close the old one."""
        from conclave.cluster.dashboard.drills import Drills
        from conclave.cluster.dashboard.keyspace import Keyspace
        from conclave.cluster.dashboard.server import Dashboard

        boundary = self._boundary
        reports = self._paths.data / "drills"
        drills = Drills(self._conclave, boundary, reports, wanted.directory, wanted.drills)
        keyspace = Keyspace(self._endpoint, self._context, self._token, self._status, boundary)
        handlers = {
            "": self._forward,
            "v3": keyspace.handle,
            "undo": keyspace.send_undo,
            "drills": drills.handle,
        }
        # JSON makes a value a third larger.
        body_bytes_max = 2 * self._supervisor.config.max_request_bytes
        dashboard = Dashboard(wanted.secret, handlers, body_bytes_max, boundary)
        await dashboard.open(wanted.port)
        self.close()
        self._dashboard, self._drills = dashboard, drills
        self._supervisor.events.append("dashboard.opened", port=dashboard.port)
        return dashboard

    def _forward(self, request: Request, response: Responder) -> None:
        """Answer a request of the page like one on the management socket, with two exceptions."""
        if request.path == "/v1/rpc" and chooses_files(request.body):
            reason = "only the command line can name files, set the drill directory or add services"
        elif request.path == "/v1/rpc" and self._reveals_password(request.body):
            reason = "only the command line gets the password of an external etcd"
        else:
            self._management(request, response)
            return
        refusal = Forbidden(reason, hint=command("dashboard"))
        self._boundary.send_error(response, refusal, status=403)

    def _reveals_password(self, body: bytes) -> bool:
        with suppress(BadRequest):  # the management API refuses it
            is_token = decode(body, Envelope, "the request").method == "token"
            return is_token and self._supervisor.config.capabilities.login_per_command
        return False

    def _endpoint(self) -> str | None:
        """The endpoint of the leader, else of any member that serves."""
        leader = self._supervisor.readiness.leadership.leader
        serving = self._supervisor.nodes.serving
        first = [node for node in serving if node.name == leader] or serving
        if not first:
            return None
        is_direct = self._supervisor.config.capabilities.follows_members
        return first[0].direct_endpoint if is_direct else first[0].endpoint

    def _context(self) -> SSLContext | None:
        from conclave.transport.tls.context import client_context

        if self._tls is None:
            return None
        context = client_context(self._tls)
        context.set_alpn_protocols(["http/1.1"])
        return context

    def _load(self) -> SavedDashboard | None:
        """The stored port and secret. A damaged file counts as none."""
        with suppress(OSError, msgspec.MsgspecError, UnicodeDecodeError):
            return msgspec.json.decode(read_own(self._paths.dashboard), type=SavedDashboard)
        return None

    def _save(self, opened: SavedDashboard) -> None:
        write_json(self._paths.dashboard, msgspec.to_builtins(opened))


def chooses_files(body: bytes) -> bool:
    """Whether a call decides which programs this machine runs, or which files it uses: it adds a
    service, names a snapshot file, or names the directory of drills, which run commands."""
    try:
        call = decode(body, Envelope, "the request")
    except BadRequest:
        return False  # the management API refuses it
    params = call.params or {}
    if call.method == "down" and "reconnect" in params:  # it has the members' commands
        return True
    if call.method == "kv.restore":  # the page only undoes a deletion
        return not params.keys() <= {"key_base64", "revision", "until"}
    if call.method in ("service.add", "kv.get") or call.method.startswith("snapshot."):
        return True
    return call.method == "dashboard" and not params.keys().isdisjoint({"directory", "drills"})

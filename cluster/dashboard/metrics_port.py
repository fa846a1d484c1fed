"""The port of `--metrics-listen`. It serves only the pages that need no authorisation."""

from __future__ import annotations

import asyncio
from contextlib import closing
from typing import Final

from conclave.cluster.model.errors import Conflict
from conclave.cluster.settings.metrics_listen import listen, read_metrics_listen
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.transport.http1 import Handle, Limits, Request, Responder
from conclave.transport.request_memory import RequestMemory

CHECK_S: Final = 0.5
"""The time between two checks of the setting, and between two attempts to open the port."""
LIMITS: Final = Limits(body_bytes_max=1024)


class MetricsPort:
    """Follows the setting while the cluster runs. `management` is the handler of its socket."""

    def __init__(self, supervisor: Supervisor, management: Handle) -> None:
        self._supervisor = supervisor
        self._management = management

    async def run(self) -> None:
        """Serve until cancelled. The cluster runs on while the port is taken."""
        reported: str | None = None
        while True:
            wanted = self._supervisor.config.metrics_listen
            try:
                if read_metrics_listen(wanted)[1]:
                    await self._serve(wanted)
                reported = None
            except Conflict as error:
                if error.message != reported:
                    reported = error.message
                    self._supervisor.events.append("metrics.failed", reason=reported)
            if wanted == self._supervisor.config.metrics_listen:
                await asyncio.sleep(CHECK_S)

    async def _serve(self, address: str) -> None:
        """Return when the setting has changed."""
        from conclave.cluster.dashboard.server import OPEN, BrowserConnection  # few need them

        connections: set[BrowserConnection] = set()
        memory = RequestMemory(2 * LIMITS.request_bytes_max)

        def handle(request: Request, response: Responder) -> None:
            if request.path in OPEN:
                self._management(request, response)
            else:
                text = f"this port serves only {', '.join(sorted(OPEN))}\n"
                response.respond(404, [("content-type", "text/plain")], text.encode())

        server = await asyncio.get_running_loop().create_server(
            lambda: BrowserConnection(handle, connections, LIMITS, memory),
            sock=await asyncio.to_thread(listen, address),
        )
        with closing(server):
            try:
                while address == self._supervisor.config.metrics_listen:
                    await asyncio.sleep(CHECK_S)
            finally:
                for connection in tuple(connections):
                    connection.leave()

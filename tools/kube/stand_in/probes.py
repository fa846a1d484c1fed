"""Probes the program of a stand-in, as a kubelet does.

A probe's command never runs. Instead, such a startup or readiness probe waits for a listening port.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from typing import Final

from conclave.tools.kube.client import NETWORK_ERRORS, Document
from conclave.tools.kube.images import Change
from conclave.tools.kube.stand_in.container import Container, request_of
from conclave.tools.kube.stand_in.network import Side
from conclave.transport.http1_client import Http1Client

POLL_S: Final = 0.1
TIMEOUT_MIN_S: Final = 3.0
"""This machine may be busier than a node, and a late response must not restart the program."""
LISTEN_S: Final = 10.0
"""A program may never listen. After this time, a probe that is a command passes anyway."""
UNPROBED_S: Final = 2.0
"""The same without a probe. A kubelet needs about this long to report a start, so an operator
usually finds the port open."""


async def probe_failure(probe: Document, container: Container, inside: Side) -> str | None:
    """Send the request of a probe once, and return how it has failed. Its `host` is ignored."""
    request = request_of(probe)
    port = container.port(request["port"])
    try:
        async with asyncio.timeout(max(TIMEOUT_MIN_S, probe.get("timeoutSeconds", 0))):
            status = await _send(request, port, inside)
    except NETWORK_ERRORS:
        return f"gets no response from port {port}"
    return None if status < 400 else f"gets status {status}"


async def _send(request: Document, port: int, inside: Side) -> int:
    """Return the HTTP status, or 0 for a probe that only connects."""
    reader, writer = await inside.connect(port)
    with closing(writer):
        if "scheme" not in request:
            return 0
        headers = {"Host": f"{writer.get_extra_info('peername')[0]}:{port}", "Connection": "close"}
        headers |= {it["name"].title(): it["value"] for it in request.get("httpHeaders") or ()}
        if request["scheme"] == "HTTPS":
            unchecked = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            unchecked.check_hostname, unchecked.verify_mode = False, ssl.CERT_NONE
            await writer.start_tls(unchecked)
        connection, path = Http1Client(reader, writer), request["path"].removeprefix("/")
        status = await connection.request("GET", f"/{path}", headers, b"")
        async for _ in connection.content():  # an unread body would cause an error in its log
            pass
        return status


class Prober:
    """All probes of one start of a container.

    Args:
        at_once: startup and readiness probes do not wait for their initial delay.
    """

    def __init__(self, container: Container, inside: Side, *, at_once: bool) -> None:
        self._container = container
        self._inside = inside
        self._at_once = at_once
        self._began_s = time.monotonic()
        self._own_ports = inside.listening()
        """Those of conclave's relays."""

    async def run(self, report: Callable[[Change], None], say: Callable[[str], None]) -> str:
        """Report each change, until the program has to be restarted. Returns why."""
        startup = self._container.spec.get("startupProbe")
        if startup and (failure := await self._first_result(startup)):
            return f"the startup probe {failure}"
        report("started")
        async with asyncio.TaskGroup() as group:
            readiness = group.create_task(self._follow_readiness(report, say))
            failure = await self._liveness_failure()
            readiness.cancel()
        return f"the liveness probe {failure}"

    async def _follow_readiness(
        self, report: Callable[[Change], None], say: Callable[[str], None]
    ) -> None:
        probe = self._container.spec.get("readinessProbe")
        if probe is None:
            await self._await_port(UNPROBED_S if self._container.ports else 0.0)
            report("ready")
            return
        if failure := await self._first_result(probe):
            say(f"the readiness probe {failure}")
        report("unready" if failure else "ready")
        async for change in self._changes(probe, is_failing=bool(failure)):
            if change:
                say(f"the readiness probe {change}")
            report("unready" if change else "ready")

    async def _liveness_failure(self) -> str:
        probe = self._container.spec.get("livenessProbe") or {}
        await self._await_delay(probe)
        async for failure in self._changes(probe, is_failing=False):
            return str(failure)
        return await asyncio.Future[str]()  # it never fails

    async def _first_result(self, probe: Document) -> str | None:
        """Poll, so that no run waits for the probe's period. It fails when a kubelet's would."""
        if not self._at_once:
            await self._await_delay(probe)
        if not request_of(probe):
            await self._await_port(LISTEN_S)
            return None
        limit_s = probe["failureThreshold"] * probe["periodSeconds"]
        deadline_s = max(time.monotonic(), self._first_due_s(probe)) + limit_s
        while failure := await probe_failure(probe, self._container, self._inside):
            if time.monotonic() > deadline_s:
                break
            await asyncio.sleep(POLL_S)
        return failure

    async def _changes(self, probe: Document, *, is_failing: bool) -> AsyncIterator[str | None]:
        """Yield a result whenever it has passed the probe's threshold. A command yields none."""
        count = 0
        while request_of(probe):
            await asyncio.sleep(probe["periodSeconds"])
            failure = await probe_failure(probe, self._container, self._inside)
            count = 0 if bool(failure) == is_failing else count + 1
            if count >= probe["failureThreshold" if failure else "successThreshold"]:
                count, is_failing = 0, bool(failure)
                yield failure

    async def _await_delay(self, probe: Document) -> None:
        await asyncio.sleep(self._first_due_s(probe) - time.monotonic())

    def _first_due_s(self, probe: Document) -> float:
        return self._began_s + float(probe.get("initialDelaySeconds", 0))

    async def _await_port(self, limit_s: float) -> None:
        while time.monotonic() < self._began_s + limit_s:
            if self._inside.listening() - self._own_ports:
                return
            await asyncio.sleep(POLL_S / 2)

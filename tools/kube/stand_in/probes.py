"""Probes the program of a stand-in, as a kubelet does.

A probe's command never runs. Instead, such a startup or readiness probe waits for a listening port.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import closing
from string import punctuation
from typing import Final
from urllib.parse import quote, urljoin, urlsplit

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import NETWORK_ERRORS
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
REDIRECTS: Final = (301, 302, 303, 307, 308)
REQUESTS_MAX: Final = 10
"""A kubelet's limit for one probe with its redirects (`pkg/probe/http`)."""
PORTS: Final = {"http": 80, "https": 443}


async def probe_failure(probe: Document, container: Container, inside: Side) -> str | None:
    """Send the request of a probe once, and return how it has failed. Its `host` is ignored."""
    request = request_of(probe)
    port = container.port(request["port"])
    try:
        async with asyncio.timeout(max(TIMEOUT_MIN_S, probe.get("timeoutSeconds", 0))):
            if "scheme" in request:
                return await _http_failure(request, port, inside)
            _, writer = await inside.connect(port)
            writer.close()
    except NETWORK_ERRORS:
        return f"gets no response from port {port}"
    return None


async def _http_failure(request: Document, port: int, inside: Side) -> str | None:
    """Follow the redirects within the pod. A redirect to another host passes, and is not sent."""
    headers = {it["name"].title(): it["value"] for it in request.get("httpHeaders") or ()}
    scheme, path = request["scheme"].lower(), "/" + request["path"].removeprefix("/")
    for _ in range(REQUESTS_MAX):
        status, location = await _get(scheme, port, path, headers, inside)
        if status not in REDIRECTS or not location:
            return None if status < 400 else f"gets status {status}"
        try:
            url = urlsplit(urljoin(f"{scheme}://{inside.targets[0]}:{port}{path}", location))
            if url.hostname not in inside.targets:
                return None
            usual_port = PORTS[url.scheme]
            scheme, port = url.scheme, url.port or usual_port
        except (ValueError, KeyError):
            return "gets an invalid redirect"
        path = (url.path or "/") + (url.query and f"?{url.query}")
        if urlsplit(location).scheme:  # Go keeps this header only for a relative location
            headers.pop("Host", None)
    return f"gets {REQUESTS_MAX} redirects in a row"


async def _get(
    scheme: str, port: int, path: str, headers: dict[str, str], inside: Side
) -> tuple[int, str]:
    """Return the response's status, and its `Location` if it has one."""
    reader, writer = await inside.connect(port)
    with closing(writer):
        usual = {"Host": f"{writer.get_extra_info('peername')[0]}:{port}", "Connection": "close"}
        if scheme == "https":
            unchecked = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            unchecked.check_hostname, unchecked.verify_mode = False, ssl.CERT_NONE
            await writer.start_tls(unchecked)
        connection = Http1Client(reader, writer)
        status = await connection.request("GET", path, usual | headers, b"")
        async for _ in connection.content():  # an unread body would cause an error in its log
            pass
        return status, quote(dict(connection.headers).get(b"location", b""), safe=punctuation)


class Prober:
    """All probes of one start of a container.

    Args:
        deleted: ends the startup and liveness probes as passed. The readiness probe goes on.
        at_once: startup and readiness probes do not wait for their initial delay.
    """

    def __init__(
        self, container: Container, inside: Side, deleted: asyncio.Event, *, at_once: bool
    ) -> None:
        self._container = container
        self._inside = inside
        self._at_once = at_once
        self._began_s = time.monotonic()
        self._own_ports = inside.listening()
        """Those of conclave's relays."""
        self._deleted = deleted

    async def run(self, report: Callable[[Change], None], say: Callable[[str], None]) -> str:
        """Report each change, until the program has to be restarted. Returns why."""
        startup = self._container.spec.get("startupProbe")
        if startup and (failure := await self._until_deletion(self._first_result(startup))):
            return f"the startup probe {failure}"
        report("started")
        async with asyncio.TaskGroup() as group:
            readiness = group.create_task(self._follow_readiness(report, say))
            failure = await self._until_deletion(self._liveness_failure())
            if failure is None:
                await asyncio.Future[None]()  # a deleted pod is never restarted
            readiness.cancel()
        return f"the liveness probe {failure}"

    async def _until_deletion(self, probing: Awaitable[str | None]) -> str | None:
        result = asyncio.ensure_future(probing)
        deletion = asyncio.ensure_future(self._deleted.wait())
        try:
            await asyncio.wait([result, deletion], return_when=asyncio.FIRST_COMPLETED)
            return None if self._deleted.is_set() else result.result()
        finally:
            result.cancel()
            deletion.cancel()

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

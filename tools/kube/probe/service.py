"""Load for Kubernetes drills: the services `kube-create`, `kube-get`, `kube-list`, `kube-watch` and
`reconcile`.

Each simulates one user of kubectl: it sends a request after the answer to the one before. So a slow
API server does not get more load. The drill probes each service over HTTP:

    GET /        waits for the next answer, or for the next event of the watch
    GET /record  the `Record` of the service, as JSON
"""

from __future__ import annotations

import asyncio
import time
from contextlib import closing
from http import HTTPStatus
from itertools import count
from typing import Final

import msgspec

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import BadProbe, KubeError, Refused
from conclave.tools.kube.informer import Backoff, Failed, follow
from conclave.tools.kube.probe.field import Field
from conclave.tools.kube.probe.objects import (
    CONFIG_MAPS,
    DEPLOYMENTS,
    NAMESPACE,
    NAMESPACES,
    OWN,
    PODS,
    WRITTEN,
    config_map,
    deployment,
)
from conclave.tools.kube.probe.reconcile import Asked, Reconcile
from conclave.tools.kube.probe.record import Record
from conclave.tools.kube.probe.stored import prove_own
from conclave.transport.http1 import Http1Protocol, Request, Responder

HOST: Final = "127.0.0.1"
PAUSE_S: Final = 0.1
"""Between an answer and the next request."""
LABEL: Final = Field.parse("metadata.labels.written-by")
"""The watch and the final check find the config maps by this label."""


class User:
    """Sends the requests of one service.

    Args:
        kind: `create`, `get`, `list`, `watch` or `reconcile`.
        asked: for `reconcile`, its change and its condition.
    """

    def __init__(self, client: KubeClient, kind: str, asked: Asked | None = None) -> None:
        self.record = Record()
        self.answered = asyncio.Event()
        """Set by the next answer; then replaced."""
        self._client = client
        self._prefix = f"{time.time_ns() // 1_000_000:x}"
        self._numbers = count(1)
        self._kind = kind
        self._asked = asked or Asked()
        self._reconcile = Reconcile(client, self._asked)

    async def run(self) -> None:
        """Send requests, forever.

        Raises:
            BadProbe: before the first answer. Later it is a failed request: a write that timed out
                during a fault can still change the object.
        """
        await self._make(NAMESPACES, {"metadata": {"name": NAMESPACE}})
        if self._kind == "reconcile" and self._asked.path == Asked().path:
            await self._make(DEPLOYMENTS, deployment(1, version="1"))
        if self._kind == "watch":
            await self._watch()
        while True:
            try:
                await self._ask()
                self.record.succeed(time.monotonic())
                self._notify()
            except KubeError as error:
                if isinstance(error, BadProbe) and not self.record.answered:
                    raise
                self.record.failed += 1
                print(error, flush=True)
            await asyncio.sleep(PAUSE_S)

    async def _ask(self) -> None:
        if self._kind == "get":
            await self._client.get(OWN)
        elif self._kind == "list":
            await self._client.get(PODS)
        elif self._kind == "reconcile":
            await self._reconcile.change_and_wait()
        else:
            name = f"{self._prefix}-{next(self._numbers)}"
            sent = config_map(name)
            response = await self._client.create(CONFIG_MAPS, sent)
            prove_own(f"{CONFIG_MAPS}/{name}", LABEL, sent, response)
            self.record.names.add(name)

    async def _watch(self) -> None:
        async for change in follow(self._client, f"{CONFIG_MAPS}?{WRITTEN}"):
            if isinstance(change, Failed):
                self.record.failed += 1
                print(f"resuming the watch after an error: {change.error}", flush=True)
            else:
                self.record.take(change, time.monotonic())
                self._notify()

    def _notify(self) -> None:
        self.answered.set()
        self.answered = asyncio.Event()

    async def _make(self, path: str, content: Document) -> None:
        """Create an object, unless it exists."""
        backoff = Backoff()
        while True:
            try:
                await self._client.create(path, content)
                return
            except KubeError as error:
                if isinstance(error, Refused) and error.status == HTTPStatus.CONFLICT:
                    return
                print(f"retrying: {error}", flush=True)
            await backoff.wait()


async def serve(user: User, port: int) -> None:
    """Send requests and answer probes, forever.

    Raises:
        OSError: the port is taken.
        BadProbe: the requests cannot show anything.
    """
    loop, waiting = asyncio.get_running_loop(), set[asyncio.Task[None]]()

    def handle(request: Request, responder: Responder) -> None:
        if request.path == "/record":
            content = msgspec.json.encode(user.record)
            responder.respond(200, [("content-type", "application/json")], content)
            return
        task = loop.create_task(_answer(user.answered, responder))
        waiting.add(task)
        task.add_done_callback(waiting.discard)
        responder.on_disconnect = lambda: _cancel(task)

    # From Python 3.12 on, `async with` would wait until the clients close their connections.
    with closing(await loop.create_server(lambda: Http1Protocol(handle), HOST, port)):
        await user.run()


async def _answer(answered: asyncio.Event, responder: Responder) -> None:
    await answered.wait()
    responder.respond(200)


def _cancel(task: asyncio.Task[None]) -> None:
    task.cancel()

"""Responds to `GET /work` with the work that the fake nodes have; an empty text = none.

Some objects are polled, such as a pod that lacks its secret. They are handled once more before the
response, unless the request names the same `state` of the objects as the one before.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from typing import Final

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.fake_nodes.reconciler import Reconciler
from conclave.transport.http1 import Request, Responder

FINISH_S: Final = 0.2
"""The response waits for the polled objects for this time at most."""


class Work:
    """Runs reconcilers, and knows their work.

    Args:
        of_programs: returns the work of the programs that stand in for images.
    """

    def __init__(self, client: KubeClient, of_programs: Callable[[], str]) -> None:
        self._client = client
        self._of_programs = of_programs
        self._reconcilers: list[Reconciler] = []
        self._state: list[str] | None = None
        self._responses: set[asyncio.Task[None]] = set()
        """At most one for each connection."""

    async def run(self, *reconcilers: Reconciler) -> None:
        """Handle objects, forever."""
        self._reconcilers += reconcilers
        await asyncio.gather(*(each.run(self._client) for each in reconcilers))

    def handle(self, request: Request, responder: Responder) -> None:
        """Respond soon."""
        task = asyncio.create_task(self._respond(request.query.get("state"), responder))
        self._responses.add(task)
        task.add_done_callback(self._responses.discard)

    async def _respond(self, state: list[str] | None, responder: Responder) -> None:
        if state != self._state:
            self._state = state
            with suppress(TimeoutError):
                async with asyncio.timeout(FINISH_S):
                    await asyncio.gather(*(each.poll() for each in self._reconcilers))
        text = self._of_programs() if self._reconcilers else "the fake nodes are starting"
        if found := next(filter(None, (each.work() for each in self._reconcilers)), ""):
            text = f"the fake nodes are still processing {found}"
        responder.respond(HTTPStatus.OK, body=text.encode())

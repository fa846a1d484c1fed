"""Calls a function for each object of a collection that has changed, as controllers do.

A watch puts the key of each changed object into a queue, and a worker calls the handler. An object
always goes to the same worker, so its requests have an order. A failure neither ends nor blocks a
worker: a failed request is repeated later, and any other exception becomes a warning event.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final
from zlib import crc32

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import KubeError, Refused
from conclave.tools.kube.fake_nodes.events import API_VERSIONS, Events
from conclave.tools.kube.informer import PAUSE_S, Cache

WORKERS: Final = 8
CHANGED_MEANWHILE: Final = frozenset({HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT})
"""The object was changed or deleted, which is no failure. The API server also answers 409 if etcd
did not answer it, so the request is repeated in any case."""
REJECTED: Final = frozenset(
    {HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN, HTTPStatus.UNPROCESSABLE_ENTITY}
)
"""Statuses with which validation or a webhook rejects a request."""
SOON_S: Final = 5.0
"""An object that is due within this time counts as work."""


@dataclass(frozen=True, slots=True)
class Later:
    """Handle the object again after some time."""

    seconds: float
    polls: bool = False
    """True = the object waits for something else than time, perhaps forever."""


Handler = Callable[[Document], Awaitable[Later | None]]
"""Returns when to handle the object again; None = only when it changes."""


class Reconciler:
    """Handles all objects of one kind, such as `Pod`.

    Args:
        on_change: called with the key of a changed or deleted object, before it is handled.
        in_order: one worker handles the waiting objects by their names, so the order repeats.
    """

    def __init__(
        self,
        kind: str,
        handle: Handler,
        events: Events,
        on_change: Callable[[str], None] = lambda _: None,
        *,
        in_order: bool = False,
    ) -> None:
        version = API_VERSIONS[kind]
        root = "apis" if "/" in version else "api"
        self.cache = Cache(f"/{root}/{version}/{kind.lower()}s", self._notice)
        self._kind = kind
        self._handle = handle
        self._events = events
        self._on_change = on_change
        self._queues: list[asyncio.Queue[str]] = (
            [asyncio.PriorityQueue()] if in_order else [asyncio.Queue() for _ in range(WORKERS)]
        )
        self._waiting: set[str] = set()
        """Keys in the queues. Each is there once, which bounds them by the number of objects."""
        self._handling: set[str] = set()
        self._timers: dict[str, asyncio.TimerHandle] = {}
        self._polled: set[str] = set()
        """Keys of `_timers` that poll."""
        self._pauses_s: dict[str, float] = {}
        """The current backoff of each object whose last request has failed."""

    async def run(self, client: KubeClient) -> None:
        """Handle objects, forever."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self.cache.run(client, self._events.on_failure))
            for queue in self._queues:
                group.create_task(self._work(queue))

    def look(self, key: str) -> None:
        """Handle an object soon."""
        if key not in self._waiting:
            self._waiting.add(key)
            self._queues[crc32(key.encode()) % len(self._queues)].put_nowait(key)

    async def poll(self) -> None:
        """Handle all polled objects now."""
        for key in self._polled:
            self.look(key)
        for queue in self._queues:
            await queue.join()

    def work(self) -> str:
        """Return an object that is being handled, or is due soon; "" = none."""
        if not self.cache.listed.is_set():
            return f"their initial list of {self._kind}s"
        soon = asyncio.get_running_loop().time() + SOON_S
        due = {key for key, timer in self._timers.items() if timer.when() < soon} - self._polled
        keys = self._handling | self._waiting | due
        return f"{self._kind} {min(keys)}" if keys else ""

    def _notice(self, key: str) -> None:
        self._on_change(key)
        self.look(key)

    async def _work(self, queue: asyncio.Queue[str]) -> None:
        while True:
            key = await queue.get()
            self._waiting.discard(key)
            if timer := self._timers.pop(key, None):
                timer.cancel()
            self._polled.discard(key)
            self._handling.add(key)
            if later := await self._attempt(key):
                loop = asyncio.get_running_loop()
                self._timers[key] = loop.call_later(later.seconds, self.look, key)
                if later.polls:
                    self._polled.add(key)
            self._handling.discard(key)
            queue.task_done()

    async def _attempt(self, key: str) -> Later | None:
        thing, paused_s = self.cache.objects.get(key), self._pauses_s.pop(key, 0.0)
        if thing is None:
            return None
        try:
            return await self._handle(thing)
        except KubeError as error:
            status = error.status if isinstance(error, Refused) else 0
            if status in REJECTED:
                await self._events.warn(self._kind, thing, "Rejected", str(error))
            elif status not in CHANGED_MEANWHILE:
                self._events.on_failure(error)
            self._pauses_s[key] = min(max(2 * paused_s, PAUSE_S[0]), PAUSE_S[1])
            return Later(self._pauses_s[key], polls=True)
        except Exception as error:
            await self._events.unreadable(self._kind, thing, error)
            return None

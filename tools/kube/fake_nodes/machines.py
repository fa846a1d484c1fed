"""Tracks which fake Kubernetes nodes are broken: killed, paused or partitioned. The supervisor
breaks and repairs them over HTTP.

    conclave kill fake-2 ──► supervisor ──POST /kill/fake-2──► Machines ──► heartbeats, kubelet

A broken node sends no heartbeats and handles no pods, so Kubernetes finds it lost, as with a real
machine. The supervisor's side is `cluster.members.parts`.

Kubernetes waits minutes before it evicts the pods of a lost node. With shorter timeouts it would
also evict pods after an outage of etcd, because it cannot tell why heartbeats are missing. The
process of the fake nodes knows which are broken. So it applies `--node-timeout` itself: it marks a
broken node as lost, and evicts its pods.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from http import HTTPStatus
from typing import Final

from conclave.transport.http1 import Handle, Http1Protocol, Request, Responder

HOST: Final = "127.0.0.1"
BREAKS: Final = {"kill": "killed", "stop": "killed", "pause": "paused", "partition": "cut"}
"""Command → the condition that it adds. A node works while it has no condition."""
MENDS: Final = {
    "start": {"killed"},
    "restart": {"killed", "paused"},
    "resume": {"paused"},
    "heal": {"cut", "paused"},
    "reconnect": {"cut"},
    "signal": set[str](),
}
"""Command → the conditions that it removes."""


class Machines:
    """The state of all fake nodes.

    Args:
        timeout_s: a node that was broken for this time is lost; 0 = Kubernetes alone decides that.
    """

    def __init__(self, names: Iterable[str], timeout_s: float = 0.0) -> None:
        self.listeners: list[Callable[[str], None]] = []
        """Called with the name of a node that is lost, or works again."""
        self.watchers: list[Callable[[str], None]] = []
        """Called with the name of a node at each change of its conditions."""
        self._broken: dict[str, set[str]] = {name: set() for name in names}
        self._timeout_s = timeout_s
        self._timers: dict[str, asyncio.TimerHandle] = {}
        self._undos: dict[tuple[str, str], asyncio.TimerHandle] = {}
        """Timers that end a condition, by node and condition."""
        self._lost: set[str] = set()

    def __iter__(self) -> Iterator[str]:
        return iter(self._broken)

    def works(self, name: str) -> bool:
        """Whether a name is that of a fake node that works."""
        return name in self._broken and not self._broken[name]

    def conditions(self, name: str) -> set[str] | None:
        """Return the values of `BREAKS` that a node has; None = it is not a fake node."""
        return self._broken.get(name)

    def is_lost(self, name: str) -> bool:
        """Whether a name is that of a fake node that was broken for longer than the timeout."""
        return name in self._lost

    def act(self, verb: str, name: str, undo_s: float = 0.0) -> bool:
        """Run a command on one node; returns whether it has changed something.

        Args:
            undo_s: the condition that the command adds ends after this time; 0 = it lasts.
        """
        before = self._broken[name]
        if verb in MENDS:
            self._change(name, before - MENDS[verb])
            return self._broken[name] != before or verb == "restart"
        condition = BREAKS[verb]
        if "killed" in before and verb in ("kill", "pause"):
            return False
        self._change(name, (before - {"paused"} if condition == "killed" else before) | {condition})
        # As for real nodes, `stop` cancels a restart, and a new duration replaces the old one.
        if (undo_s or verb == "stop") and (undo := self._undos.pop((name, condition), None)):
            undo.cancel()
        if undo_s:
            loop = asyncio.get_running_loop()
            self._undos[name, condition] = loop.call_later(undo_s, self._undo, name, condition)
        return self._broken[name] != before or bool(undo_s)

    def _undo(self, name: str, condition: str) -> None:
        self._change(name, self._broken[name] - {condition})

    def _change(self, name: str, broken: set[str]) -> None:
        before, self._broken[name] = self._broken[name], broken
        for watcher in self.watchers:
            watcher(name)
        for condition in before - broken:
            if undo := self._undos.pop((name, condition), None):
                undo.cancel()
        if broken and not before and self._timeout_s:
            loop = asyncio.get_running_loop()
            self._timers[name] = loop.call_later(self._timeout_s, self._lose, name)
        elif before and not broken:
            if timer := self._timers.pop(name, None):
                timer.cancel()
            self._lost.discard(name)
            self._notify(name, *self._lost)  # pods of lost nodes can move to this one now

    def _lose(self, name: str) -> None:
        self._lost.add(name)
        self._notify(name)

    def _notify(self, *names: str) -> None:
        for listener in self.listeners:
            for name in names:
                listener(name)

    async def serve(self, port: int, pages: Mapping[str, Handle]) -> None:
        """Take commands from the supervisor, forever.

        Args:
            pages: respond to the requests of conclave's tools, by path.

        Raises:
            OSError: the port is taken.
        """

        def route(request: Request, responder: Responder) -> None:
            pages.get(request.path, self._handle)(request, responder)

        loop = asyncio.get_running_loop()
        # On some Pythons, a cancelled `serve_forever` waits until the clients have disconnected.
        with closing(await loop.create_server(lambda: Http1Protocol(route), HOST, port)):
            await loop.create_future()

    def _handle(self, request: Request, responder: Responder) -> None:
        _, verb, name = [*request.path.split("/"), "", ""][:3]
        names = list(self._broken) if name == "all" else [name]
        if verb == "heal" and request.query.get("only") == ["partition"]:
            verb = "reconnect"
        known = verb in BREAKS or verb in MENDS
        if request.method != "POST" or not known or not {*names} <= self._broken.keys():
            responder.respond(HTTPStatus.NOT_FOUND)
            return
        undo_s = int(request.query.get("undo_ms", ["0"])[0]) / 1e3
        changed = [each for each in names if self.act(verb, each, undo_s)]
        responder.respond(HTTPStatus.OK if changed else HTTPStatus.NO_CONTENT)

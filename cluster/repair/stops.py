"""Knows the members that a running command has stopped, and will start again.

A member of a connected cluster looks the same after such a stop as after a crash.
"""

from __future__ import annotations

import asyncio

from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import Event


class Stops:
    """The stops of one cluster. A stop lasts until the next start, or the end of its command."""

    def __init__(self, events: EventLog) -> None:
        self._commands: dict[str, asyncio.Task[object] | None] = {}
        events.follow(self._on_event)

    def __contains__(self, name: str) -> bool:
        return (command := self._commands.get(name)) is not None and not command.done()

    def _on_event(self, event: Event) -> None:
        """The log calls its followers in the task that appends the event."""
        if event["type"] == "node.stopping":
            self._commands[event["node"]] = asyncio.current_task()
        elif event["type"] == "node.starting":
            self._commands.pop(event["node"], None)

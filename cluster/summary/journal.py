"""Keeps the events that the summary mentions, also those of earlier supervisors."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

from conclave.cluster.model.document import Event

REPAIR_EVENTS_MAX: Final = 40
"""A step has two."""


class Journal:
    """Takes events in their order, beginning with the `earlier` ones."""

    def __init__(self, earlier: Iterable[Event]) -> None:
        self.repairs: deque[Event] = deque(maxlen=REPAIR_EVENTS_MAX)
        self.unverified: Event | None = None
        """Of the last verification of the backups, if it could not be completed."""
        for event in earlier:
            self.take(event)

    def take(self, event: Event) -> None:
        """For `EventLog.follow`."""
        kind = event["type"]
        if kind.startswith("repair."):
            self.repairs.append(event)
        elif kind in ("backup.verified", "backup.unverified"):
            self.unverified = event if kind == "backup.unverified" else None

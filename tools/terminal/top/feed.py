"""Follows the events and the status of a supervisor for `conclave top`, in a thread."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import NamedTuple

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import EVENT_SNAPSHOT, Event, Sample, StatusDocument
from conclave.cluster.model.errors import ClusterError

TREND_S = 1.0
WAKE_MS = 1_000
SAMPLES_KEPT = 120
EVENTS_BEFORE = 100
"""Number of past events to show at the start."""


class News(NamedTuple):
    """One update: a status, events, or in `away` the reason why the supervisor does not answer."""

    status: StatusDocument | None = None
    samples: list[Sample] | None = None
    events: tuple[Event, ...] = ()
    away: str = ""


class Feed:
    """Follows a cluster, also after a restart of its supervisor.

    Args:
        tell: called with each update, in the thread of `run`.
        going: returns False to end `run` after the next message of the supervisor.
    """

    def __init__(
        self,
        client: ClusterClient,
        refresh_ms: int,
        tell: Callable[[News], object],
        going: Callable[[], bool],
    ) -> None:
        self._client = client
        self._refresh_ms = refresh_ms
        self._on_news = tell
        self._going = going
        self._seq = 0
        self._samples: list[Sample] = []
        self._asked_s = 0.0

    def run(self) -> None:
        """Follow the cluster until `going` returns False."""
        while self._going():
            try:
                self._follow()
                away = "the supervisor has exited"
            except (ClusterError, OSError) as error:
                away = str(error)
            if self._going():
                self._on_news(News(away=away))
                time.sleep(0.5)

    def _follow(self) -> None:
        if not self._seq:
            before = tuple(self._client.events())[-EVENTS_BEFORE:]
            self._seq = before[-1]["seq"] if before else 0
            self._on_news(News(events=before))
        # `going` is only checked after a message, so messages have to come often.
        status_ms = min(self._refresh_ms, WAKE_MS)
        stream = self._client.events(since=self._seq, follow=True, status_ms=status_ms)
        due_s = 0.0
        for event in stream:
            if not self._going():
                return
            if event["type"] == EVENT_SNAPSHOT:
                if time.monotonic() < due_s:
                    continue
                due_s = time.monotonic() + (self._refresh_ms - status_ms) / 1e3
                self._on_news(News(status=event["status"], samples=self._trend(event["status"])))
            else:
                self._seq = event["seq"]
                self._on_news(News(events=(event,)))

    def _trend(self, status: StatusDocument) -> list[Sample]:
        """The samples of the last two minutes, updated once a second."""
        now = time.monotonic()
        if now - self._asked_s >= TREND_S:
            self._asked_s = now
            last_ms = self._samples[-1]["t_ms"] if self._samples else 0.0
            if status["uptime_ms"] < last_ms:  # a new supervisor, whose clock starts at 0
                self._samples, last_ms = [], 0.0
            new = [s for s in self._client.trend(since_ms=int(last_ms)) if s["t_ms"] > last_ms]
            self._samples = [*self._samples, *new][-SAMPLES_KEPT:]
        return self._samples

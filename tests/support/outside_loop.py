"""Requests that know nothing of conclave. Tests compare what they saw with the figures of
reports."""

from __future__ import annotations

import re
import time
import urllib.request
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from http.client import HTTPException
from itertools import groupby, pairwise
from threading import Event, Thread
from typing import NamedTuple

from conclave.tools.drill.report.document import Report

EVERY_S = 0.2
LIMIT_S = 3.0
"""For each answer. Services try several members within this time, also on a busy machine."""


class Round(NamedTuple):
    """One request to each URL."""

    sent_s: float
    ended_s: float
    answers: list[str | None]
    """Headers and body; None = the request failed."""


def get(url: str) -> str | None:
    with suppress(OSError, HTTPException), urllib.request.urlopen(url, timeout=LIMIT_S) as answer:
        return f"{answer.headers}{answer.read().decode()}"
    return None


class OutsideLoop:
    """Asks URLs again and again, whether or not earlier requests are answered."""

    def __init__(self, urls: Sequence[str]) -> None:
        self._urls = urls
        self._over = Event()
        self._rounds: list[Round] = []
        self.late_ms = 0.0
        """The longest time that the loop itself got no processor."""
        self._thread = Thread(target=self._send)

    def __enter__(self) -> OutsideLoop:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _send(self) -> None:
        while not self._over.is_set():
            Thread(target=self._ask, daemon=True).start()
            before = time.monotonic()
            self._over.wait(EVERY_S)
            self.late_ms = max(self.late_ms, 1e3 * (time.monotonic() - before - EVERY_S))

    def _ask(self) -> None:
        sent_s, answers = time.time(), [get(url) for url in self._urls]
        self._rounds.append(Round(sent_s, time.time(), answers))

    def _during(self, report: Report) -> tuple[float, float, list[Round]]:
        """From the first step until the end of a drill."""
        event = report.events[-1]
        zero_s = datetime.fromisoformat(event["ts"]).timestamp() - event["at_ms"] / 1e3
        began_s = zero_s + report.injections[0].at_ms / 1e3
        ended_s = zero_s + report.duration_ms / 1e3
        rounds = (each for each in self._rounds if began_s < each.ended_s < ended_s)
        return began_s, ended_s, sorted(rounds, key=lambda each: each.ended_s)

    def outage_ms(self, report: Report) -> float:
        """The longest time in which no URL answered."""
        began_s, ended_s, rounds = self._during(report)
        served = [each.ended_s for each in rounds if any(each.answers)]
        return 1e3 * max(after - before for before, after in pairwise([began_s, *served, ended_s]))

    def together_ms(self, report: Report) -> float:
        """The longest time in which all URLs answered. Rounds that had to wait are left out."""
        rounds = [each for each in self._during(report)[2] if each.ended_s - each.sent_s < 1]
        runs = (list(run) for both, run in groupby(rounds, lambda each: all(each.answers)) if both)
        return 1e3 * max((run[-1].ended_s - run[0].ended_s for run in runs), default=0.0)

    def unchanged_ms(self, report: Report) -> float:
        """The longest time in which the first URL answered with the same long number."""
        rounds = [each for each in self._during(report)[2] if each.answers[0]]
        runs = (list(r) for _, r in groupby(rounds, lambda e: re.findall(r"\d{13}", e.answers[0])))
        return 1e3 * max((run[-1].ended_s - run[0].ended_s for run in runs), default=0.0)

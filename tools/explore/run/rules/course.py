"""Compares a program's requests after a fault with those of the clean run.

    clean run    put a=1    range a    put a=0                the last put is a teardown
    gave up      put a=1 ✗             put a=0
    repeated     put a=1 ✗  put a=2    range a    put a=0

A teardown and later tests send their requests in the clean run too. So only a request that the
end of the clean run lacks is a retry.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import END, EVENT, WATCH, Record
from conclave.tools.explore.model.records import NOT_REQUESTS, is_routine, resource_of

CLEANS_UP: Final = frozenset({"delete", "deletecollection", "revoke", "unlock", "unwatch"})
"""A test sends these after a failure or a skip too."""


class Course(NamedTuple):
    """The records of the point's service, from the point until the end of the test."""

    point: Point
    records: Sequence[Record]
    usual: Sequence[Record]
    """The same of the clean run."""
    key: str
    usual_key: str
    """The point's key in each of the two runs. They differ if the test generates it."""

    @property
    def served(self) -> list[Record]:
        """The requests that the fault has not failed."""
        return _served(self.records)

    @property
    def sent_again(self) -> list[Record]:
        """The served requests that fit the point. For an event, these are the new watches."""
        return self._fitting(self.records)

    @property
    def went_on(self) -> bool:
        """Whether the program has done more than to clean up."""
        return bool(_work(self.records))

    @property
    def is_kept(self) -> bool:
        """Whether the program has gone on with its usual next request."""
        return self.went_on and _work(self.records)[:1] == _work(self.usual)[:1]

    @property
    def is_abandoned(self) -> bool:
        """Whether the program has sent none of its usual requests, and no retry."""
        usual = set(_work(self.usual))
        return bool(usual) and usual.isdisjoint(_work(self.records)) and not self.is_repeated

    @property
    def is_repeated(self) -> bool:
        """Whether a retry has got past the fault. A client library may retry, and still give up."""
        failed_ms = max((it.time_ms for it in self.records if self._is_failed(it)), default=0.0)
        own = [each for each in self.sent_again if each.time_ms > failed_ms]
        usual = self._fitting(self.usual)
        if len(own) > len(usual):  # a retry may generate a new key
            return True
        has_retried = any(it.injected and self.point.fits(it.verb, it.key) for it in self.records)
        if has_retried and own and own[0] is self.served[0]:  # it has tried until the fault ended
            return True
        contents = [each.content for each in reversed(own) if each.key == self.key]
        usual_contents = [each.content for each in reversed(usual) if each.key == self.usual_key]
        return contents != usual_contents[: len(contents)]

    def _is_failed(self, record: Record) -> bool:
        """The server itself ends a watch that a client resumes at a compacted revision."""
        is_of_watch = self.point.verb in (WATCH, EVENT) and record.verb in (WATCH, END)
        return bool(record.injected) or (is_of_watch and record.outcome == "error")

    def _fitting(self, records: Iterable[Record]) -> list[Record]:
        if self.point.verb == EVENT:
            return [each for each in _served(records) if each.verb == WATCH]
        return [each for each in _served(records) if self.point.fits(each.verb, each.key)]


def _served(records: Iterable[Record]) -> list[Record]:
    requests = (it for it in records if it.verb != EVENT and it.verb not in NOT_REQUESTS)
    return [each for each in requests if not each.injected]


def _work(records: Iterable[Record]) -> list[tuple[str, str]]:
    """Return the verb and the resource of each request. Its key may be generated."""
    work = (it for it in _served(records) if it.verb not in CLEANS_UP and not is_routine(it))
    return [(each.verb, resource_of(each)) for each in work]

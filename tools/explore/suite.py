"""Searches several tests, one after the other, and has one report for all.

Each test gets a whole search with its own server. So a run performs only one test, and no test sees
the data of another.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from math import inf

from conclave.cluster.model.hints import Hint
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.records import grouped
from conclave.tools.explore.model.waits import TEST_SEARCH_MIN_S
from conclave.tools.explore.report.document import SearchReport
from conclave.tools.explore.report.merge import Part, merged
from conclave.tools.explore.report.outcome import LIST
from conclave.tools.explore.report.resume import Origin
from conclave.tools.explore.report.tally import Listener
from conclave.tools.explore.search import Search


class Suite:
    """Has `run` and `report` as a `Search` has them.

    Args:
        search_of: returns the search of a test, with that test's earlier results.
        list_command: as for `Search`.

    Raises:
        BadRequest: as `Search`.
    """

    def __init__(
        self,
        tests: Sequence[str],
        search_of: Callable[[str, Origin], Search],
        origin: Origin,
        listener: Listener,
        list_command: Hint | str = LIST,
    ) -> None:
        self._list_command = list_command
        self._search_of = search_of
        self._origin = origin
        self._listener = listener
        self._clock = Clock()
        self._earlier = grouped(origin.rows, lambda row: row.test)
        self._tests = sorted(tests, key=self._rank)
        self._ended: list[Part] = []
        self._search = self._next_search()

    @property
    def report(self) -> SearchReport:
        """The report so far."""
        return self.whole(self._search.report)

    def whole(self, current: SearchReport) -> SearchReport:
        """Return the report so far, given that of the current search."""
        left = {test: self._earlier[test] for test in self._tests[len(self._ended) + 1 :]}
        return merged([*self._ended, self._part(current)], left, self._list_command)

    def run(self, *, for_s: float = inf, only_list: bool = False) -> SearchReport:
        """Perform the searches. The tests that are left share the time that is left."""
        end_s = self._clock.now_s() + for_s
        for place, test in enumerate(self._tests):
            left_s = max(0.0, end_s - self._clock.now_s())
            if place:
                if not (left_s or only_list or self._has_failed(test)):
                    break
                self._ended.append(self._part(self._search.report))
                self._search = self._next_search()
            self._listener.next_test(place + 1, len(self._tests), test)
            own_s = max(left_s / (len(self._tests) - place), min(left_s, TEST_SEARCH_MIN_S))
            self._search.run(for_s=own_s, only_list=only_list)
        return self.report

    def _next_search(self) -> Search:
        test = self._tests[len(self._ended)]
        plan = replace(self._origin.plan, test=test)
        return self._search_of(test, replace(self._origin, rows=self._earlier[test], plan=plan))

    def _part(self, report: SearchReport) -> Part:
        test = self._tests[len(self._ended)]
        is_skipped = self._search.has_nothing_to_test and not self._has_failed(test)
        return Part(test, report, is_skipped, self._search.unmatched)

    def _has_failed(self, test: str) -> bool:
        return any(row.outcome in ("failed", "suspect", "unclear") for row in self._earlier[test])

    def _rank(self, test: str) -> tuple[bool, str]:
        """Earlier failures come first, and then the test that has waited longest."""
        last = max((row.performed for row in self._earlier[test]), default="")
        return not self._has_failed(test), last

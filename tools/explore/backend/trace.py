"""Reads the traces of a run's services while they grow."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from threading import Lock
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.trace_file import TraceReader, settled
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import QUIET_S, SETTLE_S, TRACE_POLL_S

RECORDS_MAX: Final = 500_000


class RunTrace:
    """The records of the services. Any thread may use it."""

    def __init__(
        self, client: ClusterClient, scenario: Scenario, explores: Callable[[Record], bool]
    ) -> None:
        self._client = client
        self._replicas = list(scenario.owners)
        self._explores = explores
        self.others: list[Record] = []
        """The records that `explores` has rejected, because they belong to another server."""
        self._readers: dict[str, TraceReader] = {}
        self._files = ExitStack()
        self._records: list[Record] = []
        self._lock = Lock()

    def close(self) -> None:
        """Close the files."""
        with self._lock:
            self._files.close()

    def records(self) -> list[Record]:
        """Return all records so far, ordered by time."""
        paths = self._client.traces(self._replicas)["paths"]
        with self._lock:
            for name, path in paths.items():
                if name not in self._readers:
                    self._readers[name] = self._files.enter_context(TraceReader(Path(path)))
                read = self._readers[name].read()
                for record in read:
                    (self._records if self._explores(record) else self.others).append(record)
            del self._records[RECORDS_MAX:], self.others[RECORDS_MAX:]
            return settled(self._records)

    def settle(self, is_done: Callable[[Sequence[Record]], bool] = lambda _: False) -> None:
        """Wait until the services only repeat earlier requests, as polls and keep-alives do."""
        known, since_s, end_s = -1, 0.0, time.monotonic() + SETTLE_S
        while (now_s := time.monotonic()) < end_s and not is_done(records := self.records()):
            kinds = len({(each.service, each.verb, each.key, each.request) for each in records})
            if kinds != known:
                known, since_s = kinds, now_s
            elif now_s - since_s >= QUIET_S:
                return
            time.sleep(min(TRACE_POLL_S, max(0.0, since_s + QUIET_S - time.monotonic())))

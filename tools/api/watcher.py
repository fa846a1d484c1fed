"""Yields the changes of keys, in order and without gaps, while nodes die and leaders change."""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Generator
from contextlib import suppress
from dataclasses import dataclass
from threading import Lock
from typing import Final, Self

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import (
    CALL_S,
    cluster_errors,
    connect_through,
    serving_endpoints,
)
from conclave.cluster.model.errors import ClusterError, Conflict, Degraded, WaitTimeout
from conclave.node.client.position import Fingerprint, HistoryChanged, Position, describe_skip
from conclave.node.proto import rpc
from conclave.tools.api.boundary import names_cluster
from conclave.tools.api.diagnostics import with_diagnostics

POLL_S: Final = 0.1
"""Time within which a waiting iterator notices `close` and its timeout."""
SILENCE_S: Final = 1.0
"""Time without a change after which the watcher looks for a better node: its own may be paused, or
cut off from its peers or its clients."""


@dataclass(frozen=True, slots=True)
class Change:
    """A change of a key."""

    key: bytes
    value: bytes | None
    """None = the key was deleted."""
    revision: int


@names_cluster(lambda self: self._cluster.name)
class Watcher:
    """An iterator of changes. `close`, or the end of its `with` block, ends it, also from another
    thread."""

    def __init__(
        self, cluster: ClusterClient, key: bytes, range_end: bytes, after: int, timeout_s: float
    ) -> None:
        """Yield the changes after the revision `after`. `timeout_s` is for each."""
        self._cluster = cluster
        self._request = rpc.WatchCreateRequest(
            key=key, range_end=range_end, start_revision=after + 1
        )
        self._position = Position(self._request, Fingerprint(revision=after), _log_skip)
        self._timeout_s = timeout_s
        self._changes: deque[Change] = deque()
        self._closed = False
        self._reading = Lock()
        """Protects the fields below."""
        self._responses: Generator[rpc.WatchResponse, None, None] | None = None
        self._endpoint: str | None = None
        """The best endpoint when the connection was made."""
        self._look_at = 0.0

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change:
        """The next change.

        Raises:
            StopIteration: the watcher is closed.
            WaitTimeout: there was none in time.
            Conflict: the next changes are gone: they were compacted (data: `compact_revision`), or
                the cluster was restored or replaced (data: `revision`).
        """
        return self.next_until(time.monotonic() + self._timeout_s, "timed out waiting for a change")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> Self:
        """Connect now, to notice a restore before the first `next`. Errors are left to `next`."""
        with self._reading, suppress(ClusterError):
            self._read()
        return self

    def close(self) -> None:
        """End the iteration."""
        self._closed = True
        with self._reading:  # a waiting thread notices it after POLL_S
            self._disconnect()

    def next_until(self, deadline: float, timed_out: str) -> Change:
        """The next change, until a time of `time.monotonic`."""
        with self._reading, with_diagnostics(self._cluster):
            while not self._closed:
                if self._changes:
                    return self._changes.popleft()
                if time.monotonic() >= deadline:
                    raise WaitTimeout(timed_out)
                self._read()
        raise StopIteration

    def _read(self) -> None:
        """Read one watch response. Return without one after POLL_S, or if no member answers."""
        try:
            response = self._next_response()
        except Degraded:
            time.sleep(POLL_S)
            return
        for event in response.events:
            value = None if event.type == event.DELETE else bytes(event.kv.value)
            self._changes.append(Change(bytes(event.kv.key), value, int(event.kv.mod_revision)))
        if response.canceled:
            self._disconnect()
            raise _refusal(response)
        if response.events:
            self._look_at = time.monotonic() + SILENCE_S
        elif time.monotonic() >= self._look_at:
            self._look_at = time.monotonic() + SILENCE_S
            if not self._is_at_best_endpoint():
                self._disconnect()

    def _is_at_best_endpoint(self) -> bool:
        status = self._cluster.status()
        try:
            return serving_endpoints(status)[0] == self._endpoint
        except Degraded:
            return False

    def _next_response(self) -> rpc.WatchResponse:
        with cluster_errors("watch"):
            responses, self._responses = self._responses or self._connect(), None
            try:
                response = next(responses)
            except HistoryChanged as error:
                raise Conflict(
                    f"{error}; the cluster may have been restored",
                    hint="read the keys again, and start a new watch",
                    data={"revision": error.revision},
                ) from error
        self._responses = responses  # not after an error, which has ended the generator
        return response

    def _connect(self) -> Generator[rpc.WatchResponse, None, None]:
        """Watch from the revision after the last change."""
        status = self._cluster.status()
        self._endpoint, self._look_at = serving_endpoints(status)[0], time.monotonic() + SILENCE_S
        with connect_through(self._cluster, status, CALL_S) as client:
            return client.watch(self._request, idle_s=POLL_S, position=self._position)

    def _disconnect(self) -> None:
        responses, self._responses = self._responses, None
        if responses is not None:
            responses.close()


def _refusal(response: rpc.WatchResponse) -> ClusterError:
    compacted = int(response.compact_revision)
    if compacted:
        return Conflict(
            f"the changes before revision {compacted} have been compacted",
            hint=f"watch with since={compacted - 1}",
            data={"compact_revision": compacted},
        )
    return ClusterError(f"the cluster canceled the watch: {response.cancel_reason}")


def _log_skip(first: int, last: int) -> None:
    logging.getLogger("conclave").warning(describe_skip(first, last))

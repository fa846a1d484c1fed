"""A light load of everything that clients and operators do, in rounds.

The number of keys and leases and the length of the history are bounded, so memory that continues to
grow under this load is a leak.
"""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc
from conclave.tools.api.kv import KeyValues
from conclave.tools.bench.errors import BenchFailed

PREFIX: Final = b"mixed/"
KEYS: Final = 1_000
PUTS: Final = 20
"""In each round."""
VALUE_BYTES: Final = 256
TTL_S: Final = 2
RESTARTED: Final = "n3"
"""The other members are never restarted, because a restart hides a leak."""


class MixedLoad:
    """Performs rounds on a cluster of three members."""

    def __init__(self, cluster: ClusterClient, endpoints: Sequence[str]) -> None:
        self._cluster = cluster
        self._kv = KeyValues(cluster)
        self._endpoints = endpoints
        self._round = 0
        self._periods: tuple[tuple[int, Callable[[], object]], ...] = (
            (1, cluster.status),
            (1, cluster.health),
            (5, self._watch_briefly),
            (10, cluster.metrics),
            (30, self._read_history),
            (60, cluster.compact),
            (120, lambda: cluster.diagnose(since_ms=60_000)),
            (180, lambda: cluster.defrag(["all"])),
            (420, lambda: cluster.restart([RESTARTED])),
        )
        """How many rounds lie between two calls of each action."""

    def run(self, seconds: float, rate: float) -> int:
        """Perform at most `rate` rounds a second. Returns their number.

        Raises:
            BenchFailed: a request has failed.
            ClusterError: a command has failed.
        """
        end_s = time.monotonic() + seconds
        with ExitStack() as stack:
            lasting = [stack.enter_context(EtcdClient([each])) for each in self._endpoints[:2]]
            changes = stack.enter_context(self._kv.watch(prefix=PREFIX))
            while (began_s := time.monotonic()) < end_s:
                self._round += 1
                try:
                    revision = self._write(lasting[self._round % 2])
                    self._use_lease(self._endpoints[self._round % len(self._endpoints)])
                except ClientError as error:
                    raise BenchFailed(f"round {self._round}: {error}") from error
                while next(changes).revision < revision:
                    pass
                for period, action in self._periods:
                    if self._round % period == 0:
                        action()
                time.sleep(max(0.0, began_s + 1 / rate - time.monotonic()))
        return self._round

    def _write(self, client: EtcdClient) -> int:
        """Delete, read and put keys. Returns the revision of the last put."""
        keys = [b"%s%d" % (PREFIX, (self._round * PUTS + n) % KEYS) for n in range(PUTS)]
        client.delete_range(rpc.DeleteRangeRequest(key=keys[0]))
        first, end = prefix_range(PREFIX)
        client.range(rpc.RangeRequest(key=first, range_end=end, limit=PUTS))
        puts = [client.put(rpc.PutRequest(key=key, value=os.urandom(VALUE_BYTES))) for key in keys]
        return int(puts[-1].header.revision)

    def _use_lease(self, endpoint: str) -> None:
        """Act as a short-lived client. Every second lease is left to expire."""
        with EtcdClient([endpoint]) as client:
            lease = client.lease_grant(TTL_S)
            client.put(rpc.PutRequest(key=b"leased/%d" % self._round, lease=lease))
            client.lease_keep_alive(lease)
            if self._round % 2:
                client.lease_revoke(lease)

    def _watch_briefly(self) -> None:
        """Read a past event, and disconnect without canceling the watch."""
        with self._kv.watch(prefix=PREFIX, since=self._kv.revision() - PUTS) as changes:
            next(changes)

    def _read_history(self) -> None:
        self._cluster.history()
        self._cluster.trend()
        deque(self._cluster.events(), 0)

"""A client that writes new keys at all members, and remembers those that were acknowledged."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from functools import partial
from itertools import count, pairwise

from conclave.node.client.etcd_client import ClientError
from conclave.node.proto import rpc
from tests.sequences.repairs.cluster import Cluster

PAUSE_S = 0.15


class Writer:
    """Run its `loops`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.acknowledged: dict[bytes, float] = {}
        """The time of each key, in seconds since 1970."""
        self.loops = [partial(self._write, name) for name in cluster.endpoints]

    def _write(self, name: str, stop: threading.Event) -> None:
        with self._cluster.at(name, timeout_s=2.0) as client:
            for number in count():
                if stop.wait(PAUSE_S):
                    return
                key = f"/written/{name}/{number}".encode()
                with suppress(ClientError):
                    client.put(rpc.PutRequest(key=key, value=key))
                    self.acknowledged[key] = time.time()

    def lost_at(self, name: str) -> int:
        with self._cluster.at(name) as client:
            found = client.range(rpc.RangeRequest(key=b"/written/", range_end=b"/written0")).kvs
        return len(
            self.acknowledged.keys() - {each.key for each in found if each.value == each.key}
        )

    def longest_gap_s(self, since_s: float, until_s: float) -> float:
        """The longest time without an acknowledgement that began after a moment."""
        times = [*sorted(each for each in self.acknowledged.values() if each >= since_s), until_s]
        return max((after - before for before, after in pairwise(times)), default=0.0)

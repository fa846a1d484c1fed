"""Times the requests that read or delete a whole store, and the commands for its snapshot, beside a
real etcd.

    python -m tests.bench.whole_store [--keys 100000] [--rounds 5] [--etcd PATH] [--benchmark PATH]

Each round loads a new cluster of each side, and sends each request once. The run fails if conclave
has an election.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.bench.data_size import COMMAND_S, VALUE_BYTES, compare, load
from tests.bench.heavy_requests import status_of

EVERYTHING = {"key": b"\0", "range_end": b"\0"}
NEWEST_TEN = {"sort_target": "MOD", "sort_order": "DESCEND", "limit": 10}
FURTHER_WRITES = 1_000
REST_S = 2
"""Lets both sides finish the work that a load leaves behind."""


def measure(side, keys, benchmark):
    """Return the results of one round, by title and unit."""
    results = {}

    def timed(title, work, *arguments):
        began = time.perf_counter()
        found = work(*arguments)
        results[title, "ms"] = ms = (time.perf_counter() - began) * 1e3
        print(f"  {side.name:<9} {title:<32}{ms:8.1f} ms", file=sys.stderr)
        return found

    with (
        TemporaryDirectory() as folder,
        side,
        EtcdClient(side.endpoints[:1], timeout_s=COMMAND_S) as client,
    ):
        term = status_of(side.endpoints[0]).raftTerm
        load(side, keys, benchmark)
        time.sleep(REST_S)
        client.status()  # connects
        counted = timed(
            "first count", client.range, rpc.RangeRequest(**EVERYTHING, count_only=True)
        )
        timed("sort with a limit", client.range, rpc.RangeRequest(**EVERYTHING, **NEWEST_TEN))
        timed("HashKV", client.hash_kv, 0)
        for number in range(FURTHER_WRITES):
            client.put(rpc.PutRequest(key=b"further/%d" % number, value=bytes(VALUE_BYTES)))
        timed(f"HashKV after {FURTHER_WRITES:,} more writes", client.hash_kv, 0)
        file = Path(folder, "snapshot.db")
        timed("snapshot save", side.save_to, file)
        timed("snapshot status", side.inspect, file)
        gone = timed("delete a prefix", client.delete_range, rpc.DeleteRangeRequest(**EVERYTHING))
        assert gone.deleted == counted.count + FURTHER_WRITES
        timed("the next put", client.put, rpc.PutRequest(key=b"next"))
        results["elections", ""] = status_of(side.endpoints[0]).raftTerm - term
    return results


if __name__ == "__main__":
    sys.exit(compare(__doc__, measure, keys=100_000, rounds=5))

"""Loads random values under keys in scattered order, the hardest work for LevelDB's compaction."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import Final

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.bench.errors import BenchFailed
from tests.bench.parts.side import Side

KEYS: Final = 200_000
VALUE_BYTES: Final = 1_024
TITLE: Final = "scattered load of 1 KiB"
_TXN_KEYS: Final = 100
_WRITERS: Final = 4
_PAGE_KEYS: Final = 500
"""As in Kubernetes."""


def load_scattered(side: Side, keys: int = KEYS, value_bytes: int = VALUE_BYTES) -> float:
    """Put `keys` new keys into a running cluster, and return the keys per second.

    Raises:
        BenchFailed: a request failed.
    """
    txns = keys // _TXN_KEYS // _WRITERS
    began = time.perf_counter()
    try:
        with ThreadPoolExecutor(_WRITERS) as pool:
            list(pool.map(lambda seed: _write(side, seed, txns, value_bytes), range(_WRITERS)))
    except ClientError as error:
        raise BenchFailed(f"{side.name} failed under the {TITLE}: {error}") from error
    return txns * _TXN_KEYS * _WRITERS / (time.perf_counter() - began)


def list_scattered(side: Side) -> float:
    """Read the keys of `load_scattered` page by page, and return the keys per second.

    Raises:
        BenchFailed: a request failed.
    """
    request = rpc.RangeRequest(key=b"scattered/", range_end=b"scattered0", limit=_PAGE_KEYS)
    keys, began = 0, time.perf_counter()
    try:
        with EtcdClient(side.endpoints[:1], timeout_s=60.0) as client:
            while found := client.range(request).kvs:
                keys += len(found)
                request.key = found[-1].key + b"\0"
    except ClientError as error:
        raise BenchFailed(f"{side.name} failed to list the {TITLE}: {error}") from error
    return keys / (time.perf_counter() - began)


def _write(side: Side, seed: int, txns: int, value_bytes: int) -> None:
    draw = Random(seed).randbytes
    with EtcdClient(side.endpoints, timeout_s=60.0) as client:
        for _ in range(txns):
            puts = (
                rpc.PutRequest(key=b"scattered/" + draw(8), value=draw(value_bytes))
                for _ in range(_TXN_KEYS)
            )
            client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))

"""The plan of a measurement: workload, clients, keys, and duration."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import repeat
from random import Random
from typing import Final, Literal, get_args

import msgspec

from conclave.node.proto import rpc
from conclave.transport.tls import ClientFiles

Workload = Literal[
    "put", "range", "range-serializable", "txn-put", "mixed", "keep-alive", "watch", "kubernetes"
]
WORKLOADS: Final[tuple[Workload, ...]] = get_args(Workload)

PATHS: Final[dict[Workload, str]] = {
    "put": "/etcdserverpb.KV/Put",
    "range": "/etcdserverpb.KV/Range",
    "range-serializable": "/etcdserverpb.KV/Range",
    "txn-put": "/etcdserverpb.KV/Txn",
    "mixed": "/etcdserverpb.KV/Range",
    "keep-alive": "/etcdserverpb.Lease/LeaseKeepAlive",
    "watch": "/etcdserverpb.Watch/Watch",
    "kubernetes": "/etcdserverpb.KV/Txn",
}
MIXED_PUTS: Final = 10
"""In a mixed load, every tenth request is a put, and the others are linearizable reads."""


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """One measurement.

    Raises:
        ValueError: the values contradict each other.
    """

    endpoints: tuple[str, ...]
    """host:port, or https://host:port for TLS. Connections are spread over them."""
    tls: ClientFiles | None = None
    """Certificates for https:// endpoints."""
    token: str = ""
    """The token of an etcd user; "" = no user."""
    workload: Workload = "put"
    clients: int = 1
    """Requests in flight. For "watch": the number of watchers of one key."""
    connections: int = 0
    """0 = one for each client, at most 100. In practice, many clients share a connection."""
    total: int = 10_000
    """Number of requests. For "watch": of puts. 0 = as many as possible in `duration_s`."""
    duration_s: float = 0.0
    """Send no request after this time; 0 = no limit."""
    key_bytes: int = 8
    key_space: int = 0
    """Draw keys at random from this many; 0 = new keys in sequence."""
    value_bytes: int = 256
    lease: int = 0
    """The lease of "keep-alive"; 0 = a new one."""
    prefix: bytes = b""
    """Prefix of each key. It is not part of `key_bytes`."""
    seed: int = 1
    patience_s: float = 30.0
    """Time limit for connections, and for the last answers."""

    def __post_init__(self) -> None:
        """Check the values."""
        _require(bool(self.endpoints), "at least one endpoint is required")
        _require(self.workload in WORKLOADS, f"workload must be one of {', '.join(WORKLOADS)}")
        _require(self.clients >= 1 and self.connections >= 0, "at least one client is required")
        _require(self.total > 0 or self.duration_s > 0, "a request count or a duration is required")
        _require(1 <= self.key_bytes <= 1024, "key size must be 1 to 1024 bytes")
        _require(
            self.key_space <= 256 ** min(self.key_bytes, 8),
            "key space is too large for the key size",
        )
        random_objects = self.workload == "kubernetes" and self.key_space > 0
        _require(not random_objects, "the kubernetes workload does not support random keys")
        _require(self.value_bytes >= 0 and self.key_space >= 0, "sizes must not be negative")

    @property
    def connection_count(self) -> int:
        """The number of connections: at most one for each client."""
        return min(self.clients, self.connections or 100)

    @property
    def shares(self) -> list[int]:
        """Return the number of clients of each connection."""
        count = self.connection_count
        return [self.clients // count + (one < self.clients % count) for one in range(count)]


class Requests:
    """Encodes the requests of a plan. Only the key differs, so the rest is encoded once.

    Args:
        plan: what to request.
        key: use only this key (without its prefix); None = as in the plan.
    """

    def __init__(self, plan: Plan, key: bytes | None = None) -> None:
        self._keys = keys_of(plan) if key is None else repeat(key)
        size = plan.key_bytes if key is None else len(key)
        # Any bytes can also occur in a tag, a length or a lease ID, so the key cannot be searched
        # for. It is where the encodings of two different keys differ.
        low, high = (_request(plan, plan.prefix + byte * size) for byte in (b"\0", b"\xff"))
        if low == high:  # the request has no key
            self._keys, self._before, self._after = repeat(b""), b"", low
            return
        start = next(at for at, byte in enumerate(low) if byte != high[at])
        self._before, self._after = low[:start], low[start + size :]

    def encode_next(self) -> bytes:
        """Return the next request."""
        return self._before + next(self._keys) + self._after


def put_request(key: bytes, value_bytes: int) -> rpc.PutRequest:
    """Return the put that all workloads use."""
    return rpc.PutRequest(key=key, value=bytes(value_bytes))


def _request(plan: Plan, key: bytes) -> bytes:
    match plan.workload:
        case "keep-alive":
            return rpc.LeaseKeepAliveRequest(ID=plan.lease).SerializeToString()
        case "put" | "watch":
            return put_request(key, plan.value_bytes).SerializeToString()
        case "range" | "mixed":
            return rpc.RangeRequest(key=key).SerializeToString()
        case "range-serializable":
            return rpc.RangeRequest(key=key, serializable=True).SerializeToString()
        case "txn-put":
            operation = rpc.RequestOp(request_put=put_request(key, plan.value_bytes))
            return rpc.TxnRequest(success=[operation]).SerializeToString()
        case "kubernetes":
            raise ValueError("each request depends on the previous response")


def keys_of(plan: Plan) -> Iterator[bytes]:
    """Yield keys of a fixed size: big-endian numbers, in sequence or at random."""
    size, random, number = plan.key_bytes, Random(plan.seed), 0  # noqa: S311 -- load, no secret
    bound: int = 256**size
    while True:
        drawn = random.randrange(plan.key_space) if plan.key_space else number % bound
        yield drawn.to_bytes(size, "big")
        number += 1


def _require(condition: bool, reason: str) -> None:
    if not condition:
        raise ValueError(reason)

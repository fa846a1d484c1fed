"""The keys of a cluster, for programs that seed data, read it and wait for changes.

    kv = cluster.kv
    kv.put("jobs/1", "new")
    kv.wait("jobs/1", "done", timeout=5)               # a service has changed it
    kv.txn(when={"lock": None}, put={"lock": "me"})    # only if the key does not exist

Keys and values are bytes; text is encoded as UTF-8. Every call asks for the members that serve now,
so that it also works while nodes are dead or paused. A write is never repeated: if its answer is
lost, it raises `OutcomeUnknown`.
"""

from __future__ import annotations

import time
import warnings
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final, TypeAlias, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.confirmation import read_confirmed
from conclave.cluster.client.etcd_access import CALL_S, cluster_errors, connect_through
from conclave.cluster.model.errors import BadRequest
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc
from conclave.tools.api.boundary import names_cluster
from conclave.tools.api.handle import TIMEOUT_S, Duration, seconds
from conclave.tools.api.watcher import Watcher

Text: TypeAlias = str | bytes
"""A key or value. A `str` is encoded as UTF-8."""
K = TypeVar("K", bound=Text)
"""Type of the keys of a mapping. A `dict[str, str]` is no `Mapping[Text, Text]`."""
K2 = TypeVar("K2", bound=Text)
TXN_OPS_MAX: Final = 128
"""Operations in a transaction, if the cluster has no other limit."""
BATCH_BYTES: Final = 512 * 1024
"""Size of a transaction of `update`. etcd refuses requests above 1.5 MiB."""


@names_cluster(lambda self: self._cluster.name)
class KeyValues:
    """Reads, writes and watches keys. Calls from different threads do not block each other."""

    def __init__(self, cluster: ClusterClient) -> None:
        self._cluster = cluster

    # Reading.

    def get(self, key: Text, *, timeout: Duration = TIMEOUT_S) -> bytes | None:
        """The value of a key, or None if it does not exist. Reflects every acknowledged write."""
        answer = self._range(rpc.RangeRequest(key=_key(key)), timeout)
        return bytes(answer.kvs[0].value) if answer.kvs else None

    def get_prefix(self, prefix: Text = "", *, timeout: Duration = TIMEOUT_S) -> dict[bytes, bytes]:
        """The keys that start with `prefix` and their values, sorted by key. By default, all
        keys."""
        key, end = prefix_range(_bytes(prefix))
        answer = self._range(rpc.RangeRequest(key=key, range_end=end), timeout)
        return {bytes(pair.key): bytes(pair.value) for pair in answer.kvs}

    def revision(self, *, timeout: Duration = TIMEOUT_S) -> int:
        """The revision of the latest write."""
        answer = self._range(rpc.RangeRequest(key=b"\0", count_only=True), timeout)
        return int(answer.header.revision)

    # Writing.

    def put(self, key: Text, value: Text, *, lease: int = 0, timeout: Duration = TIMEOUT_S) -> int:
        """Write a key and return the revision. With `lease`, the key is deleted when the lease
        expires or is revoked."""
        request = rpc.PutRequest(key=_key(key), value=_bytes(value), lease=lease)
        with self._writing("put", timeout) as client:
            return int(client.put(request).header.revision)

    def update(
        self, pairs: Mapping[K, Text], *, lease: int = 0, timeout: Duration = TIMEOUT_S
    ) -> None:
        """Write many keys in batched transactions. `timeout` applies to each transaction."""
        status = self._cluster.status()
        keys_max = int(status["settings"].get("max-txn-ops", TXN_OPS_MAX))
        client = connect_through(self._cluster, status, seconds(timeout))
        with cluster_errors("update", writes=True), client:
            for batch in _batches(_puts(pairs, lease), keys_max):
                client.txn(rpc.TxnRequest(success=batch))

    def delete(
        self, key: Text = "", *, prefix: Text | None = None, timeout: Duration = TIMEOUT_S
    ) -> int:
        """Delete a key, or all keys that start with `prefix`. Returns the number of deleted
        keys."""
        first, end = _range_of(key, prefix)
        with self._writing("delete", timeout) as client:
            return int(
                client.delete_range(rpc.DeleteRangeRequest(key=first, range_end=end)).deleted
            )

    def txn(
        self,
        *,
        when: Mapping[K, Text | None] | None = None,
        put: Mapping[K2, Text] | None = None,
        delete: Iterable[Text] = (),
        lease: int = 0,
        timeout: Duration = TIMEOUT_S,
    ) -> bool:
        """Atomically write and delete keys, if the keys in `when` have the given values.

        Args:
            when: expected values, as `get` returns them: None = the key does not exist.
            lease: of the keys in `put`.

        Returns:
            False = a key has another value, and nothing was changed.
        """
        deletes = [
            rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=_key(key)))
            for key in _keys(delete)
        ]
        request = rpc.TxnRequest(
            compare=[_compare(_key(key), value) for key, value in (when or {}).items()],
            success=[*_puts(put or {}, lease), *deletes],
        )
        with self._writing("txn", timeout) as client:
            return bool(client.txn(request).succeeded)

    def grant(self, ttl: int, *, timeout: Duration = TIMEOUT_S) -> int:
        """Grant a lease for `ttl` seconds, and return its ID for `put`."""
        with self._writing("grant", timeout) as client:
            return client.lease_grant(ttl)

    def revoke(self, lease: int, *, timeout: Duration = TIMEOUT_S) -> None:
        """Revoke a lease, which deletes its keys."""
        with self._writing("revoke", timeout) as client:
            client.lease_revoke(lease)

    # Waiting.

    def watch(
        self,
        key: Text = "",
        *,
        prefix: Text | None = None,
        since: int | None = None,
        timeout: Duration = TIMEOUT_S,
    ) -> Watcher:
        """Watch a key, or all keys that start with `prefix`. Returns an iterator of `Change`.

        Args:
            since: yield the changes after this revision; None = those after this call.
            timeout: for each change. After it, the iterator raises `WaitTimeout` and can be used
                again.
        """
        first, end = _range_of(key, prefix)
        after = self.revision(timeout=_first_read_timeout_s(timeout)) if since is None else since
        return Watcher(self._cluster, first, end, after, seconds(timeout)).start()

    def wait(self, key: Text, value: Text | None, *, timeout: Duration = TIMEOUT_S) -> None:
        """Wait until a key has the given value or, with None, until it does not exist.

        Raises:
            WaitTimeout: it had another value all the time.
        """
        name, wanted = _key(key), None if value is None else _bytes(value)
        deadline = time.monotonic() + seconds(timeout)
        answer = self._range(rpc.RangeRequest(key=name), _first_read_timeout_s(timeout))
        found = bytes(answer.kvs[0].value) if answer.kvs else None
        with Watcher(self._cluster, name, b"", answer.header.revision, 0) as changes:
            while found != wanted:
                what = f"timed out waiting for {name!r} to be {wanted!r}; its value is {found!r}"
                found = changes.next_until(deadline, what).value

    # Requests.

    def _range(self, request: rpc.RangeRequest, timeout: Duration) -> rpc.RangeResponse:
        status = self._cluster.status()
        with (
            cluster_errors("get"),
            connect_through(self._cluster, status, seconds(timeout)) as client,
        ):
            response, doubts = read_confirmed(status, client, EtcdClient.range, request)
        for doubt in doubts:
            warnings.warn(doubt, RuntimeWarning, stacklevel=4)  # the caller of `get`
        return response

    @contextmanager
    def _writing(self, what: str, timeout: Duration) -> Iterator[EtcdClient]:
        with cluster_errors(what, writes=True), self._connect(timeout) as client:
            yield client

    def _connect(self, timeout: Duration) -> EtcdClient:
        return connect_through(self._cluster, self._cluster.status(), seconds(timeout))


def _first_read_timeout_s(timeout: Duration) -> float:
    """Time for the read before a wait. It is also needed if the wait itself may take no time."""
    return max(seconds(timeout), CALL_S)


def _bytes(text: Text) -> bytes:
    if isinstance(text, str):
        return text.encode(errors="surrogateescape")
    if isinstance(text, bytes):
        return text
    raise TypeError(f"expected str or bytes, got {text!r}")


def _key(text: Text) -> bytes:
    if not text:
        raise BadRequest("the key must not be empty; for all keys, use prefix=''")
    return _bytes(text)


def _keys(texts: Iterable[Text]) -> list[Text]:
    """The keys as a list. A single key becomes a list of one."""
    return [texts] if isinstance(texts, str | bytes) else list(texts)


def _range_of(key: Text, prefix: Text | None) -> tuple[bytes, bytes]:
    if prefix is None:
        return _key(key), b""
    if key:
        raise BadRequest("key and prefix are mutually exclusive")
    return prefix_range(_bytes(prefix))


def _puts(pairs: Mapping[K, Text], lease: int) -> list[rpc.RequestOp]:
    """One put for each key, also if it is given as text and as bytes."""
    encoded = {_key(key): _bytes(value) for key, value in pairs.items()}
    return [
        rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease))
        for key, value in encoded.items()
    ]


def _batches(puts: Iterable[rpc.RequestOp], keys_max: int) -> Iterator[list[rpc.RequestOp]]:
    batch: list[rpc.RequestOp] = []
    size = 0
    for put in puts:
        size += put.ByteSize()
        if batch and (len(batch) == keys_max or size > BATCH_BYTES):
            yield batch
            batch, size = [], put.ByteSize()
        batch.append(put)
    if batch:
        yield batch


def _compare(key: bytes, value: Text | None) -> rpc.Compare:
    if value is None:
        return rpc.Compare(key=key, target=rpc.Compare.CREATE, create_revision=0)
    return rpc.Compare(key=key, target=rpc.Compare.VALUE, value=_bytes(value))

"""Sends the writes of a plan in transactions, each key guarded by its revision at the plan.

| the response                  | the writer                                                    |
|-------------------------------|---------------------------------------------------------------|
| a guard failed                | reads the keys, leaves out those that changed, sends the rest |
| a lease is unknown            | leaves out the keys of expired leases, sends the rest         |
| the request is too large      | splits it                                                     |
| the quota is exceeded         | reads the keys, because etcd may have applied it, and stops   |
| none, or there is no leader   | sends it again: after one success, its guards fail            |

Source of the limits: etcd server/etcdserver/api/v3rpc/key.go (checkTxnRequest),
server/etcdserver/v3_server.go (processInternalRaftRequestOnce), server/etcdserver/apply/quota.go.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, TypeVar

from conclave.cluster.client.etcd_access import is_unanswered
from conclave.cluster.model.restored_keys import KeyOutcome
from conclave.cluster.operations.keys.plan import Tally, Write
from conclave.cluster.operations.keys.ranges import is_transient
from conclave.cluster.operations.keys.sources import ATTEMPTS, PAUSE_S, History
from conclave.node.client.etcd_client import CallFailed, ClientError
from conclave.node.proto import kv_pb2, rpc

OPERATIONS: Final = 128
REQUEST_BYTES: Final = 3 << 19
"""etcd's default limits."""
OPERATIONS_MAX: Final = 16_384
ENVELOPE_BYTES: Final = 256
"""A server adds an ID and the user's name to a request before it checks the size."""
TOO_LARGE: Final = ("request is too large", "larger than max")
MOD: Final = rpc.Compare.MOD
Response = TypeVar("Response")


@dataclass(slots=True)
class Limits:
    """The size of a transaction."""

    operations: int = OPERATIONS
    request_bytes: int = REQUEST_BYTES

    def batches(self, writes: Iterable[Write]) -> Iterator[list[Write]]:
        """Divide writes into transactions. A change of the limits applies to the next one."""
        batch: list[Write] = []
        size = ENVELOPE_BYTES
        for write in writes:
            size += write.size
            if batch and (len(batch) >= self.operations or size > self.request_bytes):
                yield batch
                batch, size = [], ENVELOPE_BYTES + write.size
            batch.append(write)
        if batch:
            yield batch


def operations_max(history: History, key: bytes, wanted: int) -> int:
    """Find the server's --max-txn-ops, up to `wanted`, with transactions that change nothing."""

    def accepts(count: int) -> bool:
        request = rpc.TxnRequest(compare=[rpc.Compare(key=key, target=MOD)] * count)
        try:
            history.patiently(lambda: history.client.txn(request))
        except CallFailed as error:
            if "too many operations" in error.text or _is_too_large(error):
                return False
            if is_out_of_space(error):  # etcd 3.5 refuses even these, so assume its default
                return count <= OPERATIONS
            raise
        return True

    good, bad = 1, min(wanted, OPERATIONS_MAX) + 1
    guesses = [bad - 1, OPERATIONS + 1, OPERATIONS]
    while bad - good > 1:
        if good < (count := guesses.pop() if guesses else (good + bad) // 2) < bad:
            good, bad = (count, bad) if accepts(count) else (good, count)
    return good


class Writer:
    """The progress of one restore."""

    def __init__(self, history: History, limits: Limits, tally: Tally, planned_at: int) -> None:
        """`tally` gets the outcome of each write. `planned_at` is the revision of the guards."""
        self._history, self._client = history, history.client
        self._limits = limits
        self._tally = tally
        self.transactions = 0
        """Those that have changed keys."""
        self.before = self.after = planned_at
        """The revisions before the first of them, and after the last."""
        self.unknown: Sequence[Write] = ()
        """The writes of a request that has no response, and may have been committed."""
        self.overwritten: list[tuple[bytes, int]] = []
        """Keys and revisions of the changes that `_put_alone` could not protect."""

    def steps(self, writes: Iterable[Write]) -> Iterator[None]:
        """Send the writes. At each yield, the attributes are right and the caller may stop.

        Raises:
            ClientError: the cluster has refused a request, or has not responded for too long.
        """
        for batch in self._limits.batches(writes):
            yield from self._complete(batch)

    def _complete(
        self, batch: list[Write], send: Callable[..., bool] | None = None
    ) -> Iterator[None]:
        send = send or self._transact
        end_s = time.monotonic() + ATTEMPTS * self._client.timeout_s
        while batch:
            try:
                batch = [] if send(batch) else self._without_changed(batch)
            except ClientError as error:
                if _is_too_large(error):
                    yield from self._split(batch, send)
                    return
                if is_out_of_space(error):
                    self.unknown = batch
                    self._without_changed(batch)
                    raise
                if "lease not found" in str(error) and (gone := self._expired(batch)):
                    self._count("expired", [each for each in batch if each.lease in gone])
                    batch, self.unknown = [each for each in batch if each.lease not in gone], ()
                elif not _may_pass(error) or time.monotonic() > end_s:
                    raise
                time.sleep(PAUSE_S)
            yield

    def _split(self, batch: list[Write], failed: Callable[..., bool]) -> Iterator[None]:
        self.unknown = ()
        if len(batch) > 1:
            self._limits.request_bytes = sum(write.size for write in batch) // 2
            yield from self.steps(batch)
        elif failed == self._transact and batch[0].value is not None:
            yield from self._complete(batch, self._put_alone)
        else:
            self._count("too_large", batch)

    def _transact(self, batch: list[Write]) -> bool:
        """Send the writes, and return whether their guards held."""
        request = rpc.TxnRequest()
        guard, operation = request.compare.add, request.success.add
        for write in batch:
            guard(key=write.key, target=MOD, mod_revision=write.mod_revision)
            if write.value is None:
                operation().request_delete_range.key = write.key
            else:
                put = operation().request_put
                put.key, put.value, put.lease = write.key, write.value, write.lease
        answer = self._sent(batch, lambda: self._client.txn(request))
        if answer.succeeded:
            self._committed(batch, answer.header.revision)
        return bool(answer.succeeded)

    def _put_alone(self, batch: list[Write]) -> bool:
        """Write a value that is so near the limit that no guard fits into its request. The key is
        checked just before the put. A change in between stays in the history, and is reported."""
        (write,) = batch
        if self._mod_revision(write.key, 0) != write.mod_revision:
            return False
        request = rpc.PutRequest(key=write.key, value=write.value, lease=write.lease)
        revision = self._sent(batch, lambda: self._client.put(request)).header.revision
        self._committed(batch, revision)
        with suppress(ClientError):  # the put must not be repeated
            replaced = self._history.patiently(lambda: self._mod_revision(write.key, revision - 1))
            if replaced != write.mod_revision:
                self.overwritten.append((write.key, revision - 1))
        return True

    def _mod_revision(self, key: bytes, revision: int) -> int:
        found = self._client.range(rpc.RangeRequest(key=key, revision=revision, keys_only=True)).kvs
        return found[0].mod_revision if found else 0

    def _sent(self, batch: list[Write], call: Callable[[], Response]) -> Response:
        try:
            return call()
        except ClientError as error:
            if is_unanswered(error) or _is_expired_context(error):
                self.unknown = batch
            raise

    def _without_changed(self, batch: list[Write]) -> list[Write]:
        """Count the writes whose guards fail, and return the others."""
        answers = [self._client.range(rpc.RangeRequest(key=write.key)) for write in batch]
        rest, done, revisions = [], [], []
        for write, answer in zip(batch, answers, strict=True):
            present: kv_pb2.KeyValue | None = next(iter(answer.kvs), None)
            if (0 if present is None else present.mod_revision) == write.mod_revision:
                rest.append(write)
            elif write.is_done(present):
                done.append(write)
                revisions += [] if present is None else [present.mod_revision]
            else:
                self._tally.add("conflicts", write.key)
        if not (self.unknown and done):
            self._count("unchanged", done)  # another client has restored them
        elif revisions:
            self._committed(done, min(revisions), max(revisions))
        else:  # a deletion does not show its revision
            self._committed(done, self.after + 1, answers[-1].header.revision)
        self.unknown = ()
        return rest

    def _expired(self, batch: list[Write]) -> set[int]:
        self._history.granted_ttl.cache_clear()
        leases = {write.lease for write in batch} - {0}
        return {lease for lease in leases if not self._history.granted_ttl(lease)}

    def _committed(self, batch: list[Write], first: int, last: int = 0) -> None:
        """Count a transaction whose revision is between `first` and `last`."""
        if not self.transactions:
            self.before = first - 1
        self.transactions += 1
        self.after, self.unknown = max(first, last), ()
        for write in batch:
            self._tally.add(write.outcome, write.key)

    def _count(self, outcome: KeyOutcome, writes: list[Write]) -> None:
        for write in writes:
            self._tally.add(outcome, write.key)


def is_out_of_space(error: Exception) -> bool:
    return str(error).endswith("database space exceeded")


def _is_too_large(error: ClientError) -> bool:
    return any(text in str(error) for text in TOO_LARGE)


def _is_expired_context(error: ClientError) -> bool:
    """etcd may pass on the error of an expired context, which gRPC calls "unknown"."""
    return isinstance(error, CallFailed) and error.text.startswith("context ")


def _may_pass(error: ClientError) -> bool:
    return is_transient(error) or is_unanswered(error) or _is_expired_context(error)

"""Sends the writes of a plan in transactions, each key guarded by its revision at the plan.

The first transaction is sent alone, and the others in *groups*, which the cluster can commit
together. A transaction of a group that does not succeed is then sent alone:

| the response                  | the writer                                                    |
|-------------------------------|---------------------------------------------------------------|
| a guard failed                | reads the keys, leaves out those that changed, sends the rest |
| a lease is unknown            | leaves out the keys of expired leases, sends the rest         |
| the request is too large      | splits it, or reports its only key as too large               |
| the quota is exceeded         | reads the keys, because etcd may have applied it, and stops   |
| none, or there is no leader   | sends it again: after one success, its guards fail            |

Source of the limits: etcd server/etcdserver/api/v3rpc/key.go (checkTxnRequest),
server/etcdserver/v3_server.go (processInternalRaftRequestOnce), server/etcdserver/apply/quota.go.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from conclave.cluster.client.etcd_access import is_unanswered
from conclave.cluster.keys.plan import Tally, Write
from conclave.cluster.keys.sources import ATTEMPTS, PAUSE_S, History
from conclave.cluster.model.restored_keys import KeyOutcome
from conclave.node.client.etcd_client import CallFailed, ClientError
from conclave.node.client.ranges import is_transient
from conclave.node.proto import kv_pb2, rpc

OPERATIONS: Final = 128
REQUEST_BYTES: Final = 3 << 19
"""etcd's default limits."""
OPERATIONS_MAX: Final = 16_384
ENVELOPE_BYTES: Final = 256
"""A server adds an ID and the user's name to a request before it checks the size."""
TOO_LARGE: Final = ("request is too large", "larger than max")
MOD: Final = rpc.Compare.MOD
GROUP_TRANSACTIONS: Final = 16
GROUP_BYTES: Final = 1 << 20
"""A group ends at either limit."""
Batch = list[Write]
"""The writes of one transaction."""


@dataclass(slots=True)
class Limits:
    """The size of a transaction."""

    operations: int = OPERATIONS
    request_bytes: int = REQUEST_BYTES

    def batches(self, writes: Iterable[Write]) -> Iterator[Batch]:
        """Divide writes into transactions. A change of the limits applies to the next one."""
        batch: Batch = []
        size = ENVELOPE_BYTES
        for write in writes:
            size += write.size
            if batch and (len(batch) >= self.operations or size > self.request_bytes):
                yield batch
                batch, size = [], ENVELOPE_BYTES + write.size
            batch.append(write)
        if batch:
            yield batch

    def groups(self, writes: Iterable[Write]) -> Iterator[list[Batch]]:
        """Divide writes into groups of transactions. The first group has only one."""
        group: list[Batch] = []
        size = GROUP_BYTES
        for batch in self.batches(writes):
            group.append(batch)
            size += sum(write.size for write in batch)
            if len(group) >= GROUP_TRANSACTIONS or size >= GROUP_BYTES:
                yield group
                group, size = [], 0
        if group:
            yield group


def can_probe(history: History) -> bool:
    """Whether `operations_max` leaves the server unchanged. Before 3.5.7, etcd checks even a
    transaction without writes against its quota, and raises the NOSPACE alarm for it."""
    try:
        version = history.patiently(history.client.status).version
    except CallFailed:  # only later releases refuse the status
        return True
    return [*map(int, re.findall(r"\d+", version)[:3])] >= [3, 5, 7]


def operations_max(history: History, key: bytes, wanted: int) -> int:
    """Find the server's --max-txn-ops, up to `wanted`, with transactions that write nothing."""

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
        self._group_after = planned_at
        """All transactions of the present group have later revisions."""
        self._unanswered: dict[bytes, Batch] = {}
        """The transactions that may have been committed, by their first key."""

    @property
    def unknown(self) -> Sequence[Write]:
        """The writes of the requests that have no response, and may have been committed."""
        return [write for batch in self._unanswered.values() for write in batch]

    def steps(self, writes: Iterable[Write]) -> Iterator[None]:
        """Send the writes. At each yield, the attributes are right and the caller may stop.

        Raises:
            ClientError: the cluster has refused a request, or has not responded for too long.
        """
        for group in self._limits.groups(writes):
            self._group_after, rest = self.after, group
            if len(group) > 1:
                rest = self._send_together(group)
                yield
            for batch in rest:
                yield from self._complete(batch)

    def _send_together(self, group: list[Batch]) -> list[Batch]:
        """Return the transactions that have not succeeded."""
        results = self._client.txns(map(_request_of, group))
        rest, refused = [], []
        for batch, result in zip(group, results, strict=False):
            if not isinstance(result, ClientError) and result.succeeded:
                self._committed(batch, result.header.revision)
                continue
            rest.append(batch)
            if isinstance(result, ClientError):
                self._note_failure(batch, result)
                refused += [(batch, result)] if is_out_of_space(result) else []
        for batch, _ in refused:
            self._without_changed(batch)
        if refused:
            raise refused[0][1]
        return rest + group[len(results) :]

    def _complete(self, batch: Batch) -> Iterator[None]:
        end_s = time.monotonic() + ATTEMPTS * self._client.timeout_s
        while batch:
            try:
                batch = [] if self._send(batch) else self._without_changed(batch)
            except ClientError as error:
                if _is_too_large(error):
                    yield from self._split(batch)
                    return
                if is_out_of_space(error):
                    self._without_changed(batch)
                    raise
                if "lease not found" in str(error) and (gone := self._expired(batch)):
                    self._unanswered.pop(batch[0].key, None)
                    self._count("expired", [each for each in batch if each.lease in gone])
                    batch = [each for each in batch if each.lease not in gone]
                elif not _may_pass(error) or time.monotonic() > end_s:
                    raise
                time.sleep(PAUSE_S)
            yield

    def _split(self, batch: Batch) -> Iterator[None]:
        """A single write is not sent without its guard, even if it would fit then."""
        self._unanswered.pop(batch[0].key, None)
        if len(batch) == 1:
            self._count("too_large", batch)
            return
        half = sum(write.size for write in batch) // 2
        self._limits.request_bytes = min(self._limits.request_bytes, half)
        for part in self._limits.batches(batch):
            yield from self._complete(part)

    def _send(self, batch: Batch) -> bool:
        """Send the writes, and return whether their guards held."""
        try:
            answer = self._client.txn(_request_of(batch))
        except ClientError as error:
            self._note_failure(batch, error)
            raise
        if answer.succeeded:
            self._unanswered.pop(batch[0].key, None)
            self._committed(batch, answer.header.revision)
        return bool(answer.succeeded)

    def _note_failure(self, batch: Batch, error: ClientError) -> None:
        if is_unanswered(error) or _is_expired_context(error) or is_out_of_space(error):
            self._unanswered[batch[0].key] = batch

    def _without_changed(self, batch: Batch) -> list[Write]:
        """Count the writes whose guards fail, and return the others."""
        rest, done, revisions = [], [], []
        for write in batch:
            answer = self._client.range(rpc.RangeRequest(key=write.key))
            present: kv_pb2.KeyValue | None = next(iter(answer.kvs), None)
            if (0 if present is None else present.mod_revision) == write.mod_revision:
                rest.append(write)
            elif write.is_done(present):
                done.append(write)
                revisions += [] if present is None else [present.mod_revision]
            else:
                self._tally.add("conflicts", write.key)
        if not (self._unanswered.pop(batch[0].key, None) and done):
            self._count("unchanged", done)  # another client has restored them
        elif revisions:
            self._committed(done, min(revisions), max(revisions))
        else:  # a deletion does not show its revision
            self._committed(done, self._group_after + 1, answer.header.revision)
        return rest

    def _expired(self, batch: Batch) -> set[int]:
        self._history.granted_ttl.cache_clear()
        leases = {write.lease for write in batch} - {0}
        return {lease for lease in leases if not self._history.granted_ttl(lease)}

    def _committed(self, batch: Batch, first: int, last: int = 0) -> None:
        """Count a transaction whose revision is between `first` and `last`."""
        self.before = min(self.before, first - 1) if self.transactions else first - 1
        self.after = max(self.after, first, last)
        self.transactions += 1
        self._tally.add_writes(batch)

    def _count(self, outcome: KeyOutcome, writes: list[Write]) -> None:
        for write in writes:
            self._tally.add(outcome, write.key)


def _request_of(batch: Batch) -> rpc.TxnRequest:
    request = rpc.TxnRequest()
    guard, operation = request.compare.add, request.success.add
    for write in batch:
        guard(key=write.key, target=MOD, mod_revision=write.mod_revision)
        if write.value is None:
            operation().request_delete_range.key = write.key
        else:
            put = operation().request_put
            put.key, put.value, put.lease = write.key, write.value, write.lease
    return request


def is_out_of_space(error: Exception) -> bool:
    return str(error).endswith("database space exceeded")


def _is_too_large(error: ClientError) -> bool:
    return any(text in str(error) for text in TOO_LARGE)


def _is_expired_context(error: ClientError) -> bool:
    """etcd may pass on the error of an expired context, which gRPC calls "unknown"."""
    return isinstance(error, CallFailed) and error.text.startswith("context ")


def _may_pass(error: ClientError) -> bool:
    return is_transient(error) or is_unanswered(error) or _is_expired_context(error)

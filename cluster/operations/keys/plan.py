"""Compares the keys of a request with their source, and records the writes that make them equal."""

from __future__ import annotations

from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

import msgspec

from conclave import progress
from conclave.cluster.model.restored_keys import KeyOutcome, ListedKey
from conclave.cluster.operations.keys.spool import Spool
from conclave.node.client.ranges import is_same, paired
from conclave.node.proto import kv_pb2

LISTED_MAX: Final = 20
LISTED_BYTES_MAX: Final = 1_000
"""The keys that a report names, for each outcome."""
REPORT_KEYS: Final = 1_024
Keys = Iterable[kv_pb2.KeyValue]


class Write(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The new state of a key."""

    key: bytes
    value: bytes | None
    """None = delete the key."""
    lease: int
    mod_revision: int
    """The state that this write replaces; 0 = the key does not exist."""

    @property
    def outcome(self) -> KeyOutcome:
        if self.value is None:
            return "deleted"
        return "changed" if self.mod_revision else "created"

    @property
    def size(self) -> int:
        """Upper bound of its bytes in a transaction, which has the key twice."""
        return 2 * len(self.key) + len(self.value or b"") + 48

    def is_done(self, present: kv_pb2.KeyValue | None) -> bool:
        """Whether a key has this state."""
        if present is None:
            return self.value is None
        return (present.value, present.lease) == (self.value, self.lease)


class Tally:
    """Counts keys by their outcome, and keeps the first names of each."""

    def __init__(self) -> None:
        self.counts: Counter[KeyOutcome] = Counter()
        self.listed: list[ListedKey] = []
        self._listed_bytes: Counter[KeyOutcome] = Counter()

    def add(self, outcome: KeyOutcome, key: bytes) -> None:
        self.counts[outcome] += 1
        if self.counts[outcome] <= LISTED_MAX and outcome != "unchanged":
            self._listed_bytes[outcome] += len(key)
            if self._listed_bytes[outcome] <= LISTED_BYTES_MAX:
                self.listed.append(listed(outcome, key))

    def add_writes(self, writes: list[Write]) -> None:
        outcomes = [write.outcome for write in writes]
        if all(self.counts[outcome] >= LISTED_MAX for outcome in set(outcomes)):
            self.counts.update(outcomes)
        else:
            for outcome, write in zip(outcomes, writes, strict=True):
                self.add(outcome, write.key)


def listed(outcome: KeyOutcome, key: bytes) -> ListedKey:
    try:
        return {"outcome": outcome, "key": key.decode()}
    except UnicodeDecodeError:
        return {"outcome": outcome, "key_base64": b64encode(key).decode()}


class _Pair(NamedTuple):
    key: bytes
    wanted: kv_pb2.KeyValue | None
    before: kv_pb2.KeyValue | None


class Plan:
    """The writes of a restore, in the order of keys. Close it to free their file."""

    def __init__(self) -> None:
        self.writes = Spool(Write)
        self.to_write = Tally()
        self.left_out = Tally()

    def close(self) -> None:
        self.writes.close()

    def compare(
        self,
        wanted: Keys,
        present: Keys,
        until: Keys | None,
        *,
        delete_extras: bool,
        is_alive: Callable[[int], bool],
    ) -> None:
        """Fill the plan.

        Args:
            until: the keys at a revision after which changes must stay; None = there is none.
            is_alive: whether the cluster has a lease of `wanted`.
        """
        for number, (key, old, now, is_newer) in enumerate(_states(wanted, present, until)):
            if number % REPORT_KEYS == 0:
                progress.report("comparing the keys", number)
            if is_same(old, now):
                if now is not None:
                    self.left_out.add("unchanged", key)
            elif is_newer:
                self.left_out.add("newer", key)
            elif old is None and not delete_extras:
                self.left_out.add("extras", key)
            elif old is not None and old.lease and not is_alive(old.lease):
                self.left_out.add("expired", key)
            else:
                value, lease = (None, 0) if old is None else (old.value, old.lease)
                write = Write(key, value, lease, 0 if now is None else now.mod_revision)
                self.writes.add(write, write.size)
                self.to_write.add(write.outcome, key)


def _states(
    wanted: Keys, present: Keys, until: Keys | None
) -> Iterator[tuple[bytes, kv_pb2.KeyValue | None, kv_pb2.KeyValue | None, bool]]:
    """Yield each key, its wanted and its present state, and whether it changed after `until`."""
    if until is None:
        for key, old, now in paired(wanted, present):
            yield key, old, now, False
        return
    for key, pair, now in paired(map(_Pair._make, paired(wanted, until)), present):
        old, before = (None, None) if pair is None else (pair.wanted, pair.before)
        yield key, old, now, _mod_revision(before) != _mod_revision(now)


def _mod_revision(pair: kv_pb2.KeyValue | None) -> int:
    return 0 if pair is None else pair.mod_revision

"""Compares the keys of a request with their source, and records the writes that make them equal."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from itertools import chain
from typing import Final, NamedTuple

import msgspec

from conclave import progress
from conclave.cluster.keys.spool import MEMORY_BYTES, Spool
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.restored_keys import KeyOutcome, ListedKey
from conclave.node.client.ranges import is_same, paired
from conclave.node.proto import kv_pb2

LISTED_MAX: Final = 20
LISTED_BYTES_MAX: Final = 1_000
"""The keys that a report names, for each outcome."""
REPORT_KEYS: Final = 1_024
Keys = Iterable[kv_pb2.KeyValue]
_State = kv_pb2.KeyValue | None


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


class Omission(NamedTuple):
    """Why a write is taken out of the plan."""

    outcome: KeyOutcome
    reason: str
    hint: Hint | str = ""
    """Its commands name their cluster or their endpoints, as those of a `Request` do."""


class Tally:
    """Counts keys by their outcome, and keeps the first names of each."""

    def __init__(self) -> None:
        self.counts: Counter[KeyOutcome] = Counter()
        self.listed: list[ListedKey] = []
        self._listed_bytes: Counter[KeyOutcome] = Counter()
        self._reasons: Counter[str] = Counter()
        self.first_refusal: Omission | None = None

    def add(self, outcome: KeyOutcome, key: bytes) -> None:
        self.counts[outcome] += 1
        if self.counts[outcome] <= LISTED_MAX and outcome != "unchanged":
            self._listed_bytes[outcome] += len(key)
            if self._listed_bytes[outcome] <= LISTED_BYTES_MAX:
                self.listed.append(listed(outcome, key))

    def add_omission(self, key: bytes, omission: Omission) -> None:
        """Each reason gets its names, so that many Events do not hide the others."""
        outcome, reason, hint = omission
        if outcome == "refused" and self.first_refusal is None:
            self.first_refusal = omission
        self.counts[outcome] += 1
        self._reasons[outcome if hint else reason] += 1
        if self._reasons[outcome if hint else reason] <= LISTED_MAX:
            self.listed.append({**listed(outcome, key), "reason": reason})
            if hint:
                self.listed[-1]["hint"] = str(hint)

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


def key_of(key: ListedKey) -> bytes:
    return key["key"].encode() if "key" in key else b64decode(key["key_base64"])


class _Pair(NamedTuple):
    key: bytes
    wanted: kv_pb2.KeyValue | None
    before: kv_pb2.KeyValue | None


class Plan:
    """The writes of a restore. Close it to free their files."""

    def __init__(self) -> None:
        self.levels = {0: Spool(Write)}
        """By their numbers. Each is in the order of keys, and is committed before the next."""
        self.to_write = Tally()
        self.left_out = Tally()

    @property
    def writes(self) -> Iterator[Write]:
        return chain.from_iterable(self.levels.values())

    def close(self) -> None:
        for level in self.levels.values():
            level.close()

    def omit(self, omissions: Mapping[bytes, Omission], additions: Iterable[Write] = ()) -> None:
        """Take some writes out, and add others."""
        before, self.to_write = self.levels[0], Tally()
        self.levels[0] = Spool(Write)
        with closing(before):
            for write in chain(before, additions):
                if omission := omissions.get(write.key):
                    self.left_out.add_omission(write.key, omission)
                else:
                    self._add(write)

    def arrange(self, levels: Mapping[bytes, int]) -> None:
        """Divide the writes by the level of their keys."""
        numbers, before = sorted({*levels.values()}), self.levels[0]
        spools = {number: Spool(Write, MEMORY_BYTES // len(numbers)) for number in numbers}
        self.levels = spools
        with closing(before):
            for write in before:
                spools[levels[write.key]].add(write, write.size)

    def _add(self, write: Write) -> None:
        self.levels[0].add(write, write.size)
        self.to_write.add(write.outcome, write.key)

    def compare(
        self,
        wanted: Keys,
        present: Keys,
        until: Keys | None,
        *,
        delete_extras: bool,
        is_alive: Callable[[int], bool],
        is_alike: Callable[[bytes, bytes], bool],
        review: Callable[[Write, kv_pb2.KeyValue | None], None],
    ) -> None:
        """Fill the plan.

        Args:
            until: the keys at a revision after which changes must stay; None = there is none.
            is_alive: whether the cluster has a lease of `wanted`.
            is_alike: whether a change of a value after `until` does not count.
            review: gets each write, and the state that it replaces.
        """
        for number, (key, old, before, now) in enumerate(_states(wanted, present, until)):
            if number % REPORT_KEYS == 0:
                progress.report("comparing the keys", number)
            if is_same(old, now):
                if now is not None:
                    self.left_out.add("unchanged", key)
            elif _mod_revision(before) != _mod_revision(now) and not (
                before and now and is_alike(before.value, now.value)
            ):
                self.left_out.add("newer", key)
            elif old is None and not delete_extras:
                self.left_out.add("extras", key)
            elif old is not None and old.lease and not is_alive(old.lease):
                self.left_out.add("expired", key)
            else:
                value, lease = (None, 0) if old is None else (old.value, old.lease)
                write = Write(key, value, lease, 0 if now is None else now.mod_revision)
                self._add(write)
                review(write, now)


def _states(
    wanted: Keys, present: Keys, until: Keys | None
) -> Iterator[tuple[bytes, _State, _State, _State]]:
    """Yield each key with its wanted state, that at `until`, and the present one."""
    if until is None:
        for key, old, now in paired(wanted, present):
            yield key, old, now, now
        return
    for key, pair, now in paired(map(_Pair._make, paired(wanted, until)), present):
        old, before = (None, None) if pair is None else (pair.wanted, pair.before)
        yield key, old, before, now


def _mod_revision(pair: kv_pb2.KeyValue | None) -> int:
    return 0 if pair is None else pair.mod_revision

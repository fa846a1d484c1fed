"""Computes the transactions that a mirror (`follower`) sends to its destination. Pure.

While it copies, the mirror compares each page of the source with the corresponding key range of
the destination (a *window*), and writes the difference. While it follows, it writes the watch
events, in the order of their revisions.

Each transaction also moves the *checkpoint*, a key in the destination that says how far the copy
is. The transaction only succeeds if the checkpoint still has the expected value. So it can be sent
again if its answer was lost, and neither a late duplicate nor a second mirror can set the
destination back.

    checkpoint     {"source": "<cluster id>", "prefix": "<hex>", "phase": "copy" | "follow",
                    "revision": R, "key": "<hex, copy: everything below is done>", "part": n,
                    "seen": {the fingerprint of the source's keys; optional}}

Keys below RESERVED are neither copied nor deleted, so that mirrors can be chained.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal

from conclave.node.client.position import Fingerprint
from conclave.node.client.ranges import is_same, paired
from conclave.node.machine.interval import prefix_end
from conclave.node.proto import kv_pb2, rpc
from conclave.tools.mirror.errors import CheckpointConflict

RESERVED = b"conclave.mirror/"
TXN_BYTES_MAX = 1 << 20
"""Keys and values in a transaction of several operations. Any etcd accepts this size by default."""
DELETE = kv_pb2.Event.EventType.DELETE
Phase = Literal["copy", "follow"]


@dataclass(frozen=True, slots=True)
class Names:
    """Maps the keys of the source to those of the destination."""

    prefix: bytes
    """The prefix to copy; b"" = all keys."""
    dest_prefix: bytes
    """Replaces the prefix in the destination."""

    def mapped(self, key: bytes) -> bytes:
        """Return the key in the destination."""
        return self.dest_prefix + key[len(self.prefix) :]

    @property
    def checkpoint(self) -> bytes:
        """The key of the checkpoint. Each destination prefix has its own."""
        return RESERVED + self.dest_prefix

    def copied(self, key: bytes) -> bool:
        """Return whether a key of the source is copied."""
        return not key.startswith(RESERVED) and not self.mapped(key).startswith(RESERVED)

    def source_range(self, after: bytes = b"") -> tuple[bytes, bytes]:
        """Return the range of the source after a key; b"" = all of it."""
        return after + b"\0" if after else self.prefix or b"\0", prefix_end(self.prefix)

    def dest_window(self, after: bytes, last: bytes) -> tuple[bytes, bytes]:
        """Return the range of the destination that corresponds to the source's keys after `after`,
        up to `last`; b"" as `last` = to the end."""
        start = self.mapped(after) + b"\0" if after else self.dest_prefix or b"\0"
        return start, self.mapped(last) + b"\0" if last else prefix_end(self.dest_prefix)


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """How far the destination is."""

    source: int
    """The cluster ID of the source."""
    prefix: bytes
    phase: Phase
    revision: int
    """copy: the revision that is copied. follow: the destination has all changes up to it."""
    key: bytes = b""
    """copy: all keys of the source up to this one are copied; b"" = none."""
    part: int = 0
    """Completed transactions of the next window or revision, if it needs several."""
    seen: Fingerprint | None = None
    """Identifies the source's history. Its revision is ahead within a batch of events."""

    def has_reached(self, source: int, prefix: bytes, revision: int) -> bool:
        """Return whether the destination already has `revision` of this source."""
        same = (self.source, self.prefix) == (source, prefix)
        return same and self.phase == "follow" and self.revision >= revision - 1

    def encode(self) -> bytes:
        """Return the value of the checkpoint's key."""
        document: dict[str, object] = {
            "source": f"{self.source:x}",
            "prefix": self.prefix.hex(),
            "phase": self.phase,
            "revision": self.revision,
            "key": self.key.hex(),
            "part": self.part,
        }
        if seen := self.seen:
            document["seen"] = {
                "revision": seen.revision,
                "count": seen.count,
                "since": seen.since,
                "key": seen.key.hex(),
                "checksum": seen.checksum,
            }
        return json.dumps(document, separators=(",", ":")).encode()

    @classmethod
    def decode(cls, value: bytes) -> Checkpoint:
        """Parse the value of a checkpoint's key.

        Raises:
            CheckpointConflict: the value is no checkpoint.
        """
        try:
            document = json.loads(value)
            phase, revision, part = document["phase"], document["revision"], document["part"]
            if phase not in ("copy", "follow"):
                raise ValueError(f"phase {phase!r}")
            if not (type(revision) is int and revision >= 0 and type(part) is int and part >= 0):
                raise ValueError("invalid revision or part number")
            source = int(document["source"], 16)
            return cls(
                source,
                bytes.fromhex(document["prefix"]),
                phase,
                revision,
                bytes.fromhex(document["key"]),
                part,
                _fingerprint(source, document["seen"]) if "seen" in document else None,
            )
        except (ValueError, KeyError, TypeError) as error:
            raise CheckpointConflict(f"failed to read the checkpoint: {error}") from error


@dataclass(frozen=True, slots=True)
class Change:
    """The new state of a key in the destination; None = deleted."""

    key: bytes
    value: bytes | None

    @property
    def size(self) -> int:
        """Its size in bytes."""
        return len(self.key) + len(self.value or b"")


@dataclass(frozen=True, slots=True)
class Step:
    """One transaction: its changes, and the new checkpoint."""

    changes: tuple[Change, ...]
    checkpoint: Checkpoint


def difference(
    names: Names,
    source: Iterable[kv_pb2.KeyValue],
    dest: Iterable[kv_pb2.KeyValue],
    *,
    delete_extras: bool,
) -> tuple[list[Change], int]:
    """Return the changes that make a window of the destination equal to the source's, in the order
    of keys, and the number of keys that only the destination has. Both are sorted.

    A key that has a lease in the destination is always written, or it would end with that lease.
    """
    wanted = (
        kv_pb2.KeyValue(key=names.mapped(kv.key), value=kv.value)
        for kv in source
        if names.copied(kv.key)
    )
    changes, extras = [], 0
    for key, new, old in paired(wanted, (kv for kv in dest if not kv.key.startswith(RESERVED))):
        extras += new is None
        if not is_same(new, old) and (new is not None or delete_extras):
            changes.append(Change(key, None if new is None else new.value))
    return changes, extras


def copy_steps(
    changes: Sequence[Change], at: Checkpoint, last: bytes, operations_max: int
) -> list[Step]:
    """Return the transactions for one window of the copy, up to the key `last`; b"" = the last
    window.

    Only the last transaction moves the checkpoint past the window. If the mirror fails before, the
    window is compared again.
    """
    parts = list(_split(changes, operations_max - 1)) or [()]
    done = replace(at, key=last, part=0) if last else replace(at, phase="follow", key=b"", part=0)
    return [
        Step(part, done if number == len(parts) else replace(at, part=at.part + number))
        for number, part in enumerate(parts, start=1)
    ]


def follow_steps(
    names: Names, events: Iterable[kv_pb2.Event], at: Checkpoint, revision: int, operations_max: int
) -> list[Step]:
    """Return the transactions for events in order, up to a revision of the source.

    Revisions share a transaction as long as they fit and change different keys, so that every
    version of a key appears in the destination. A revision that does not fit is split. Only its
    last transaction moves the checkpoint past it, so that a repetition changes nothing.
    """
    steps: list[Step] = []
    waiting: dict[bytes, Change] = {}
    upto = at.revision

    def flush() -> None:
        nonlocal at
        if waiting:
            at = replace(at, revision=upto, part=0)
            steps.append(Step(tuple(waiting.values()), at))
            waiting.clear()

    for number, changes in _revisions(names, events):
        parts = list(_split(changes, operations_max - 1))
        if len(parts) == 1:
            together = [*waiting.values(), *parts[0]]
            if waiting.keys() & {change.key for change in parts[0]} or not _fits(
                together, operations_max - 1
            ):
                flush()
            waiting.update((change.key, change) for change in parts[0])
            upto = number
            continue
        flush()
        for index, part in enumerate(parts, start=1):
            whole = index == len(parts)
            at = replace(at, revision=number if whole else number - 1, part=0 if whole else index)
            steps.append(Step(part, at))
        upto = number
    flush()
    if revision > at.revision:  # the last revisions changed no copied key
        changes = steps.pop().changes if steps else ()
        steps.append(Step(changes, replace(at, revision=revision, part=0)))
    return steps


def transaction(names: Names, step: Step, expected: bytes | None) -> rpc.TxnRequest:
    """Return the request for one step. It requires `expected` in the checkpoint; None = no such
    key."""
    key = names.checkpoint
    compare = rpc.Compare(key=key, result=rpc.Compare.EQUAL)
    if expected is None:
        compare.target, compare.create_revision = rpc.Compare.CREATE, 0
    else:
        compare.target, compare.value = rpc.Compare.VALUE, expected
    own = rpc.PutRequest(key=key, value=step.checkpoint.encode())
    look = rpc.RequestOp(request_range=rpc.RangeRequest(key=key))
    return rpc.TxnRequest(
        compare=[compare],
        success=[*map(_operation, step.changes), rpc.RequestOp(request_put=own)],
        failure=[look],
    )


def _fingerprint(source: int, seen: dict[str, Any]) -> Fingerprint:
    revision, count, since, checksum = (
        seen[name] for name in ("revision", "count", "since", "checksum")
    )
    numbers = revision, 0 if count is None else count, since, checksum
    if not all(type(number) is int and number >= 0 for number in numbers):
        raise ValueError("invalid fingerprint")
    return Fingerprint(source, revision, count, since, bytes.fromhex(seen["key"]), checksum)


def _revisions(
    names: Names, events: Iterable[kv_pb2.Event]
) -> Iterator[tuple[int, Sequence[Change]]]:
    """Yield the changes of each revision. Duplicates are removed."""
    revisions: dict[int, dict[bytes, Change]] = {}
    for event in events:
        changes = revisions.setdefault(int(event.kv.mod_revision), {})
        if names.copied(event.kv.key):
            key = names.mapped(event.kv.key)
            changes[key] = Change(key, None if event.type == DELETE else event.kv.value)
    for revision, changes in sorted(revisions.items()):
        if changes:
            yield revision, list(changes.values())


def _split(changes: Sequence[Change], operations_max: int) -> Iterator[tuple[Change, ...]]:
    """Yield parts that fit into one transaction each."""
    piece: list[Change] = []
    for change in changes:
        if piece and not _fits([*piece, change], operations_max):
            yield tuple(piece)
            piece = []
        piece.append(change)
    if piece:
        yield tuple(piece)


def _fits(changes: Sequence[Change], operations_max: int) -> bool:
    size = sum(change.size for change in changes)
    return len(changes) <= operations_max and size <= TXN_BYTES_MAX


def _operation(change: Change) -> rpc.RequestOp:
    if change.value is None:
        return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=change.key))
    return rpc.RequestOp(request_put=rpc.PutRequest(key=change.key, value=change.value))

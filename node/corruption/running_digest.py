"""A running checksum over all applied entries and their effects.

Members that have applied the same entries with the same results have the same value:

    crc = crc32(previous crc, index, term, data, outcome, effects)

*Effects* are the records that the entry writes. The value at every 256th index, and at each state
check, is kept in memory as a *checkpoint*, at which members compare.

The checksum covers each entry as read and everything that applying it produced. A different log or
a different result therefore shows at that index and at all later ones. It depends on the index
alone, not on batches or restarts. It is written to disk with the applied index, and snapshots
contain it.

The checksum starts at its `origin`, and only checksums of the same origin are comparable. All
founding members have the same origin. A member whose disk or snapshot has no checksum starts at its
own position. Each state check (`node.corruption.state_check`) starts a new one on all members,
because it compares the states themselves.

A second CRC-32 with another seed would add nothing: CRC is affine, so the difference of two inputs
is the same under every seed.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from struct import Struct
from typing import NamedTuple
from zlib import crc32

import msgspec

from conclave.node.machine.answer import Answer, Operation
from conclave.node.machine.body import flat
from conclave.node.machine.errors import Refusal
from conclave.node.machine.long_effects import LongEffects
from conclave.node.machine.record import CURRENT, REVISION, has_summary, position_of
from conclave.node.machine.run import Logged
from conclave.node.machine.steps import Steps

CHECKPOINT_ENTRIES = 256
CHECKPOINTS_MAX = 64
"""Stored checkpoints. A follower more than 16,384 entries behind is not compared."""

_DIGEST = Struct(">QI")
_HEAD = Struct(">QQqII").pack
"""Index, term, revision (-1 = no answer), size of the data, number of effects."""
_GONE, _AGAIN = b"-", b"="
"""Stand for the value of an effect: a deletion, or the same value as in the previous effect."""
JOINED_BYTES_MAX = 2048
"""Smaller entries are copied into one buffer, which is faster than another call of crc32."""
_encode = msgspec.msgpack.Encoder().encode


class Digest(NamedTuple):
    """The checksum at an index."""

    origin: int
    crc: int


class RunningDigest:
    """This member's checksum and its checkpoints."""

    __slots__ = ("_checkpoints", "_crc", "_origin")

    def __init__(self, digest: bytes, index: int) -> None:
        """Continue from the checksum stored with the applied `index`."""
        self._checkpoints: dict[int, Digest] = {}
        self.resume(digest, index)

    def resume(self, digest: bytes, index: int) -> None:
        """Continue from a snapshot. Start a new checksum at `index` if `digest` is missing or has
        an unknown format."""
        self._origin, self._crc = index, 0
        if len(digest) == _DIGEST.size:
            self._origin, self._crc = _DIGEST.unpack(digest)
        self._checkpoints.clear()

    @property
    def current(self) -> Digest:
        """The current checksum."""
        return Digest(self._origin, self._crc)

    @property
    def newest(self) -> int:
        """Index of the newest checkpoint; 0 = there is none."""
        return next(reversed(self._checkpoints), 0)

    def encoded(self) -> bytes:
        """The checksum as it is stored and sent."""
        return _DIGEST.pack(self._origin, self._crc)

    def absorb(
        self,
        index: int,
        term: int,
        data: bytes,
        outcome: Answer | Refusal | None = None,
        effects: Sequence[Operation] = (),
    ) -> None:
        """Add an applied entry. `outcome` None = it had none.

        A put writes the same record under two keys, and its bytes are read once. Small parts are
        joined first: the CRC does not depend on how the input is split, and a copy is cheaper than
        a call.
        """
        if isinstance(outcome, Answer):
            revision, body = outcome.revision, outcome.body
        else:
            revision, body = -1, _encode((type(outcome).__name__, outcome))
        size, crc = len(data), self._crc
        head = _HEAD(index, term, revision, size, len(effects))
        if (
            size < JOINED_BYTES_MAX
            and len(effects) == 2
            and (value := effects[0][1]) is not None
            and value is effects[1][1]
            and not (isinstance(outcome, Answer) and outcome.rest)
        ):
            parts = (head, data, body, effects[0][0], value, effects[1][0], _AGAIN)
            crc = crc32(b"".join(parts), crc)
        else:
            crc = crc32(data, crc32(head, crc))
            if body:
                crc = crc32(body, crc)
            if isinstance(outcome, Answer):
                for piece in flat(outcome.rest):
                    crc = crc32(piece, crc)
            crc, _ = _with_effects(crc, effects, None)
        self._crc = crc
        if not index % CHECKPOINT_ENTRIES:
            self._store_checkpoint(index)

    def precompute(self, entry: Logged, answer: Answer, effects: LongEffects) -> Steps[bytes]:
        """Compute what `encoded` returns after `absorb` of a long change, without absorbing it."""
        head = _HEAD(entry.index, entry.term, answer.revision, len(entry.data), len(effects))
        crc, before = crc32(head, self._crc), None
        for piece in (entry.data, answer.body, *flat(answer.rest)):
            crc = crc32(piece, crc)
            yield
        for segment in effects.segments:
            crc, before = _with_effects(crc, segment.items(), before)
            yield
        return _DIGEST.pack(self._origin, crc)

    def absorb_precomputed(self, index: int, digest: bytes) -> None:
        """Add the entry at `index`, for which `precompute` has returned `digest`."""
        _, self._crc = _DIGEST.unpack(digest)
        if not index % CHECKPOINT_ENTRIES:
            self._store_checkpoint(index)

    def begin(self, index: int) -> None:
        """Store a checkpoint at `index`, then start a new checksum there."""
        self._store_checkpoint(index)
        self._origin, self._crc = index, 0

    def at(self, index: int) -> Digest | None:
        """The checkpoint at an index; None = it is not stored."""
        return self._checkpoints.get(index)

    def _store_checkpoint(self, index: int) -> None:
        checkpoints = self._checkpoints
        checkpoints[index] = self.current
        if len(checkpoints) > CHECKPOINTS_MAX:
            del checkpoints[next(iter(checkpoints))]


def _with_effects(
    crc: int, effects: Collection[Operation], before: bytes | None
) -> tuple[int, bytes | None]:
    """Continue a checksum. `before`, and the second result, is the last value that was written.

    A reference with a summary counts as its whole record, which another store may have instead.
    """
    small: list[bytes] = []
    by_key: dict[bytes, bytes | None] = {}
    for key, written in effects:
        value = written
        if written and written is not before and key[:1] == CURRENT and has_summary(written):
            by_key = by_key or dict(effects)
            value = by_key[REVISION + position_of(written)]
        if value is None:
            part = _GONE
        elif value == before:
            part = _AGAIN
        else:
            part = before = value
        if len(key) + len(part) < JOINED_BYTES_MAX:
            small += key, part
        else:
            crc = crc32(part, crc32(key, crc32(b"".join(small), crc)))
            small.clear()
    return crc32(b"".join(small), crc), before

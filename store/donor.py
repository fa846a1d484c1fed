"""Starts a new member with a copy of another member's database, the *donor's*.

    copy ──► read every record ──► replace the donor's own records ──► the mark leaves 0

The result is that of an installed snapshot: the donor's applied state, and an empty log after it.
The identity, the vote, the term and the log of the donor are not inherited.

While the mark is at 0, the next start begins again (`store.boot`). So a crash or a power loss at
any step is harmless. A copy that cannot be used is discarded, and the member starts empty.
"""

from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import chain
from typing import Final, Generic, TypeVar

from conclave.failpoint import armed, failpoint
from conclave.store import record
from conclave.store.engine import Engine, Operation
from conclave.store.errors import Damaged, FormatTooNew, StoreError
from conclave.store.leveldb import LevelDBEngine, describe_failure
from conclave.store.log import DurableLog
from conclave.store.overlay import StateSnapshot
from conclave.store.record import Floor, HardState, Head, Meta, Position
from conclave.store.room import NoRoom

EngineT = TypeVar("EngineT", bound=Engine)


class Unsuitable(StoreError):
    """The copy is intact, but the member must not start with it."""


_FAILURES: Final[tuple[type[Exception], ...]] = (
    Damaged,
    FormatTooNew,
    NoRoom,
    Unsuitable,
    *LevelDBEngine.failures,
)


@dataclass(frozen=True, slots=True)
class Donor(Generic[EngineT]):
    """Another member of the cluster, and how to copy its database."""

    member_id: int
    copy: Callable[[], AbstractContextManager[EngineT]]
    """Replaces this member's database, like `store.live_copy.copied`."""
    check: Callable[[StateSnapshot], None]
    """Raises `Unsuitable` for a state that the member must not take."""
    on_used: Callable[[int], None]
    """Gets the applied index of the copy."""
    on_discarded: Callable[[str], None]
    """Gets the reason."""


def take_over(donor: Donor[EngineT], meta: Meta) -> EngineT | None:
    """Make a synced copy that belongs to the member of `meta`. None = it cannot be used."""
    try:
        with donor.copy() as engine:
            if armed:
                failpoint("copy.before-verify")
            _verify(engine, donor.member_id, meta.cluster_id)
            with StateSnapshot(engine.snapshot()) as state:
                donor.check(state)
            engine.write(_own_records(engine, meta, state.position))
            if armed:
                failpoint("copy.before-sync")
    except _FAILURES as error:
        donor.on_discarded(describe_failure(error))
        return None
    donor.on_used(state.position.index)
    return engine


def _verify(engine: Engine, donor_id: int, cluster_id: int) -> None:
    """Check that the copy is the donor's and complete, and let the engine verify each block."""
    log = DurableLog(engine)
    meta = record.decode_meta(log.require_record(record.META))
    if (meta.cluster_id, meta.member_id) != (cluster_id, donor_id):
        raise Unsuitable(f"it belongs to member {meta.member_id:x} of cluster {meta.cluster_id:x}")
    log.verify_marker(record.decode_head(log.require_record(record.HEAD)).write_seq)
    for key in (record.GENERATION, record.APPLIED, record.CONF):
        log.require_record(key)
    deque(engine.scan(b"", b""), maxlen=0)


def _own_records(engine: Engine, meta: Meta, applied: Position) -> list[Operation]:
    """Entries after `applied` are deleted at once, and the others by `store.sweep`."""
    unapplied = engine.scan(record.entry_key(applied.index + 1), record.after_prefix(record.ENTRY))
    markers = engine.scan(record.GROUP_MARKER, record.after_prefix(record.GROUP_MARKER))
    head = Head(1, HardState(applied.term, 0, applied.index), applied)
    return [
        *((key, None) for key, _ in chain(unapplied, markers)),
        (record.META, record.encode_meta(meta)),
        (record.FLOOR, record.encode_floor(Floor(applied, 0))),
        (record.HEAD, record.encode_head(head)),
        (record.marker_key(head.write_seq), record.encode_marker()),
    ]

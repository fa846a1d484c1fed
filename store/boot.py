"""Opens a data directory and decides whether its data can be trusted.

The *mark* is a file beside the database with the number of the last synced batch (`store.mark`).

    no mark, no database                   first start: create, if the caller brings a membership
    mark at 0                              a first start was interrupted: begin again
    mark at n, database at m >= n          open and verify
    mark at n, database behind, missing,   quarantine: this member could have lost votes and
      damaged or of another member         acknowledged entries, so it must not take part any more
    no mark, but a database                quarantine: nothing shows that the database is complete

Verification reads the whole log once: checksums, gaps, terms that go back, and the relations of the
indices. It also detects a write that is missing between two others (`store.commit`, group markers).
State records are verified when they are read, by LevelDB's block checksums.

A start repairs nothing. LevelDB's repair keeps what it can read and drops the rest, and a Raft
member must not lose entries silently.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Generic, TypeVar

from conclave.store import record
from conclave.store.commit import BatchValidator, Committer, figures_of
from conclave.store.config import StoreConfig
from conclave.store.directory import DataDirectory
from conclave.store.donor import Donor, take_over
from conclave.store.engine import Engine, Operation, Reader
from conclave.store.errors import Damaged, DiskFailed, Quarantined
from conclave.store.fatal import OnExit, die, to_stderr
from conclave.store.leveldb import LevelDBEngine, describe_failure
from conclave.store.log import DurableLog, LogImage
from conclave.store.mark import Mark, MarkFigures
from conclave.store.medium import FileMedium, Medium
from conclave.store.overlay import StateView
from conclave.store.record import Floor, HardState, Head, Meta, Position
from conclave.store.rewrite import Rewriter, ThreadRewriter
from conclave.store.room import Room
from conclave.store.sweep import Sweep
from conclave.store.writer import BatchWriter, Writer

EngineT = TypeVar("EngineT", bound=Engine)

_FIRST_GENERATION = 1
FirstState = Callable[[Reader], Iterable[Sequence[Operation]]]
"""State records in batches. The reader shows the earlier ones, as `Engine.load` guarantees."""
BEGINNING = Position(0, 0)
"""The position before the first entry of any log."""


@dataclass(frozen=True, slots=True)
class StoreParts:
    """The parts of an open, verified store on any medium."""

    engine: Engine
    mark: Mark
    log: DurableLog
    image: LogImage
    view: StateView
    writer: BatchWriter
    rewriter: Rewriter


@dataclass(frozen=True, slots=True)
class Store(StoreParts):
    """A store in a data directory, with its threads."""

    writer: Writer
    rewriter: ThreadRewriter
    directory: DataDirectory
    room: Room

    def close(self) -> None:
        """Write what is queued, then release all parts in a safe order.

        While a rewrite or compaction runs, the files stay open until the process ends.
        """
        self.writer.close()
        if self.rewriter.busy or self.writer.compacting:
            return
        self.engine.close()
        self.mark.close()
        self.directory.release()


def open_store(
    directory: DataDirectory,
    cluster_id: int,
    member_id: int,
    config: StoreConfig,
    *,
    first_conf: bytes | None = None,
    first_position: Position = BEGINNING,
    first_state: FirstState | None = None,
    donor: Donor[LevelDBEngine] | None = None,
    on_exit: OnExit = to_stderr,
) -> Store:
    """Lock the directory, verify its data and start the writer.

    `first_conf` is the membership for a first start. It is ignored if the directory already has
    data; without it, an empty directory is refused. The new member starts as if it had installed a
    snapshot at `first_position`: an empty state, or `first_state`. A usable copy of the `donor`
    takes the place of all three.

    If a later write fails, the process ends and passes the reason to `on_exit`.

    Raises (the lock is then released):
        DirectoryHeld: another process uses the directory.
        DiskFailed: the files cannot be opened, for a reason outside of the data.
        FormatTooNew: a newer release wrote the data.
        Quarantined: the data cannot be trusted.
    """
    directory.acquire()
    try:
        first = (
            None
            if first_conf is None
            else FirstContent(first_conf, first_position, first_state, donor)
        )
        trusted = open_verified(FileMedium(directory), cluster_id, member_id, config, first)
    except BaseException:
        directory.release()
        raise
    directory.fatal_path.unlink(missing_ok=True)
    directory.make_private()
    engine, mark, log, image = trusted.engine, trusted.mark, trusted.log, trusted.image
    end = partial(die, directory.fatal_path, on_exit)
    writer = Writer(trusted.committer(), BatchValidator(image, config), config, end)
    view = StateView(engine, image.generation)
    rewriter = ThreadRewriter(engine, end)
    return Store(engine, mark, log, image, view, writer, rewriter, directory, engine.room)


@dataclass(frozen=True, slots=True)
class FirstContent(Generic[EngineT]):
    """The content of a store at its first start. See `open_store`."""

    conf: bytes
    position: Position
    state: FirstState | None
    donor: Donor[EngineT] | None


@dataclass(frozen=True, slots=True)
class Verified(Generic[EngineT]):
    """An open database that has passed all checks."""

    engine: EngineT
    mark: Mark
    log: DurableLog
    image: LogImage
    sweep: Sweep

    def committer(self) -> Committer:
        """The one object that writes to the database from now on."""
        return Committer(self.engine, self.mark, self.image, self.sweep)


def open_verified(
    medium: Medium[EngineT],
    cluster_id: int,
    member_id: int,
    config: StoreConfig,
    first: FirstContent[EngineT] | None,
) -> Verified[EngineT]:
    """Open or create the database on the medium, and verify it. See `open_store` for the errors."""
    mark = _open_mark(medium, member_id, may_create=first is not None)
    engine = _open_engine(medium, mark, cluster_id, member_id, config, first)
    try:
        with _quarantined_if_damaged(engine):
            log = DurableLog(engine)
            image = log.load(config.tail_bytes_max)
            check_against_mark(image, mark.figures, cluster_id, member_id)
            _raise_format(engine, image.meta)
            floor = Floor(image.boundary, image.swept)
            sweep = Sweep(engine, floor, image.generation, config)
        with _failed_if_refused(medium.mark_name):
            _update_mark(mark, image)
    except BaseException:
        engine.close()
        raise
    return Verified(engine, mark, log, image, sweep)


def _raise_format(engine: Engine, meta: Meta) -> None:
    """Record the present format before the member writes anything in it."""
    if engine.get(record.META) != (present := record.encode_meta(meta)):
        engine.write([(record.META, present)])


def first_records(meta: Meta, conf: bytes, position: Position = BEGINNING) -> list[Operation]:
    """The records of a new database: an empty log after `position`, an empty state, a
    membership."""
    head = Head(1, HardState(position.term, 0, position.index), position)
    return [
        (record.META, record.encode_meta(meta)),
        (record.FLOOR, record.encode_floor(Floor(position, position.index + 1))),
        (record.CONF, record.encode_conf(position.index, conf)),
        (record.APPLIED, record.encode_applied(position, b"")),
        (record.GENERATION, record.encode_generation(_FIRST_GENERATION)),
        (record.HEAD, record.encode_head(head)),
        (record.marker_key(head.write_seq), record.encode_marker()),
    ]


def _open_mark(medium: Medium[Engine], member_id: int, *, may_create: bool) -> Mark:
    """Open the mark. Create it only if there is no database either."""
    with _failed_if_refused(medium.mark_name):
        try:
            return medium.open_mark()
        except FileNotFoundError:
            if medium.holds_database():
                raise Quarantined(f"{medium.mark_name} is missing") from None
            if not may_create:
                raise Quarantined(f"there is no data in {medium.name}") from None
        except Damaged as damage:
            raise Quarantined(damage.what) from damage
        return medium.create_mark(member_id)


def _open_engine(
    medium: Medium[EngineT],
    mark: Mark,
    cluster_id: int,
    member_id: int,
    config: StoreConfig,
    first: FirstContent[EngineT] | None,
) -> EngineT:
    """Open the database, or create it while the mark is at 0: nothing was acknowledged by then, so
    the remains of an interrupted start may be replaced."""
    figures = mark.figures
    if figures.write_seq == 0 and first is not None:
        meta = Meta(figures.uuid, cluster_id, member_id)
        if first.donor is not None and (copy := take_over(first.donor, meta)) is not None:
            return copy
        engine = medium.create_engine(config, first_records(meta, first.conf, first.position))
        if first.state is not None:
            _write_initial_state(engine, first.state)
        return engine
    if not medium.holds_database():
        raise Quarantined(
            f"the database was lost: batch {figures.write_seq} was acknowledged, "
            f"but {medium.name} is missing or empty"
        )
    return medium.open_engine(config)


def _write_initial_state(engine: Engine, first_state: FirstState) -> None:
    """Write the initial state. If this is interrupted, the mark is still at 0 and the next start
    begins again."""
    prefix = record.state_prefix(_FIRST_GENERATION)
    try:
        engine.load(first_state(engine.prefixed(prefix)), prefix)
    except BaseException:
        engine.close()
        raise


@contextmanager
def _failed_if_refused(name: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise DiskFailed(f"{error.filename or name}: {error.strerror}") from error


@contextmanager
def _quarantined_if_damaged(engine: Engine) -> Iterator[None]:
    try:
        yield
    except Damaged as damage:
        raise Quarantined(damage.what) from damage
    except engine.failures as error:
        raise Quarantined(f"LevelDB cannot read the database: {describe_failure(error)}") from error


def check_against_mark(image: LogImage, mark: MarkFigures, cluster_id: int, member_id: int) -> None:
    """Check that a database is this member's, and has all that the member has acknowledged.

    Raises:
        Quarantined: it is not, or has not.
    """
    meta = image.meta
    if (meta.cluster_id, meta.member_id) != (cluster_id, member_id):
        raise Quarantined(
            f"the data belongs to member {meta.member_id:x} of cluster {meta.cluster_id:x}, "
            f"not to member {member_id:x} of cluster {cluster_id:x}"
        )
    if meta.uuid != mark.uuid or meta.member_id != mark.member_id:
        raise Quarantined("the database was replaced: it does not belong to the mark file")
    if image.write_seq < mark.write_seq:
        raise Quarantined(
            f"the most recent writes were lost: batch {mark.write_seq} was acknowledged, "
            f"but the database ends at {image.write_seq}"
        )


def _update_mark(mark: Mark, image: LogImage) -> None:
    """Bring the mark up to the database, and sync it.

    The mark is behind if the process died between sync and mark, or if a power cut reset an
    unsynced mark. This member acknowledges what it has read as soon as a peer asks, without another
    write, so the mark must cover it first. A mark at 0 would even allow the next start to replace
    the database.

    The sync is needed even if the mark was current: the process that wrote it may have died before
    its sync.
    """
    if mark.figures.write_seq < image.write_seq:
        mark.update(figures_of(image.meta, Head(image.write_seq, image.hard_state, image.last)))
    mark.sync()

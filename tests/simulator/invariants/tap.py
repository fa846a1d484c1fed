"""Gives the checks access to the events inside a member's process.

When a process starts, some methods of its parts are replaced by wrappers that also call the checks:

    core.ready ──► ready         the effects that the core requests, before they happen
    core.step ──► before, after  one message is handled
    peers.send ──► sent          messages are sent
    applier.apply ──► applied    entries were applied
    reads, hub, writer, …        see `Check`

A check overrides the methods for the events that it needs. Other events cost nothing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, ClassVar, cast

from conclave.node.machine.answer import Event, Operation
from conclave.node.machine.errors import Refusal
from conclave.node.machine.long_effects import LongEffects
from conclave.node.machine.record import DEAD, REVISION
from conclave.node.proto import rpc
from conclave.node.raft.core import Core
from conclave.node.raft.message import ConfChange, ConfState, Entry, InstallSnapshot, Message
from conclave.node.raft.ready import Ready
from conclave.node.watch.batch import Found
from conclave.node.watch.watcher import Watcher
from tests.simulator.invariants.disk_content import DiskContent, DiskContents
from tests.simulator.invariants.ledger import Ledger
from tests.support.member_cluster import MemberCluster, Node

if TYPE_CHECKING:
    from conclave.node.watch.stream import Stream

Listener = Callable[["Subject", Any], None]


class Subject:
    """One process of a member, from its start to its end."""

    def __init__(self, node: Node, number: int, on_disk: DiskContent) -> None:
        assert node.life is not None
        self.node = node
        self.id = node.id
        self.number = number
        """Number of this process among those of all members."""
        self.life = node.life
        self.parts = node.life.parts
        self.core = self.parts.core
        self.raft = self.core._raft
        self.log = self.raft.log
        self.on_disk = on_disk
        self.conf = self.parts.conf
        """The applied configuration."""
        self.conf_at_ready = self.conf
        """The applied configuration when the core's last `Ready` was taken."""
        self.applied = self.parts.disk.applied.index
        """The last applied entry."""
        self.term = self.raft.term
        self.commit = self.log.commit
        self.facts: dict[str, Any] = {}
        """Notes that the checks keep about this process."""


class Check:
    """One invariant. Override the methods of the events that it needs."""

    sent: ClassVar[Mapping[type, str]] = {}
    """Type of message → name of the method (subject, message) to call when it is sent."""
    taken: ClassVar[Mapping[type, str]] = {}
    """The same for messages after the core has handled them."""
    arriving: ClassVar[Mapping[type, str]] = {}
    """The same for messages before the core handles them."""

    def __init__(
        self, cluster: MemberCluster, ledger: Ledger, on_disk: DiskContents, marks: Counter[str]
    ) -> None:
        self.cluster = cluster
        self.ledger = ledger
        self.on_disk = on_disk
        self.marks = marks

    def began(self, subject: Subject) -> None:
        """A process has started. Nothing has run in it."""

    def ended(self, subject: Subject) -> None:
        """A process is about to end."""

    def ready(self, subject: Subject, ready: Ready) -> None:
        """The core has returned a `Ready`. None of its effects has happened."""

    def written(self, subject: Subject) -> None:
        """The writer has completed some batches, and nothing was notified yet."""

    def applied(self, subject: Subject, entries: Sequence[Entry]) -> None:
        """Entries were applied."""

    def staged(self, subject: Subject, index: int, effects: Sequence[Operation]) -> None:
        """The entry at `index` has written these records."""

    def conf_changed(
        self, subject: Subject, index: int, change: ConfChange | None, conf: ConfState
    ) -> None:
        """A change was applied, or refused if it is None. `conf` is the new configuration,
        `subject.conf` the old one."""

    def adopted(self, subject: Subject) -> None:
        """An installed snapshot has become the state."""

    def read_asked(self, subject: Subject, context: int, *, again: bool) -> None:
        """A round of reads begins, or is repeated because there was no answer."""

    def read_confirmed(self, subject: Subject, context: int, index: int) -> None:
        """A round of reads was answered, perhaps an earlier one."""

    def read_began(self, subject: Subject) -> Callable[[Refusal | None], None] | None:
        """A client starts a linearizable read. The returned function gets the outcome first."""

    def published(self, subject: Subject, events: Sequence[Event]) -> None:
        """The events of one revision are passed to the hub."""

    def watched(self, subject: Subject, watcher: Watcher) -> None:
        """A watcher was created."""

    def events_sent(self, subject: Subject, watcher: Watcher, events: Sequence[Event]) -> None:
        """Events are sent to a watcher."""

    def turned(self, subject: Subject) -> None:
        """A step has involved this member."""

    def looked(self, subjects: Sequence[Subject]) -> None:
        """For expensive checks: called now and then with all running processes."""

    def calmed(self, subjects: Sequence[Subject]) -> None:
        """The liveness phase has ended successfully."""


class TappedCore:
    """A wrapper around a core that calls the checks."""

    def __init__(self, subject: Subject, checks: Sequence[Check]) -> None:
        core = subject.core
        self._raft = core._raft
        self._core, self._subject = core, subject
        self._ready = listeners(checks, "ready")
        self._arriving, self._taken = by_kind(checks, "arriving"), by_kind(checks, "taken")
        # Methods are called often, so they are looked up once. Properties are read each time.
        for name, member in vars(Core).items():
            if callable(member) and not name.startswith("_") and not hasattr(type(self), name):
                setattr(self, name, getattr(core, name))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._core, name)

    def ready(self, *, room: bool = True) -> Ready:
        ready = self._core.ready(room=room)
        subject = self._subject
        for listener in self._ready:
            listener(subject, ready)
        subject.conf_at_ready = subject.conf
        subject.term, subject.commit = self._raft.term, self._raft.log.commit
        return ready

    def step(self, message: Message) -> None:
        kind = type(message)
        subject = self._subject
        for listener in self._arriving.get(kind, ()):
            listener(subject, message)
        self._core.step(message)
        for listener in self._taken.get(kind, ()):
            listener(subject, message)


def tap(subject: Subject, checks: Sequence[Check]) -> None:
    """Connect the checks to a process that has just started."""
    subject.parts.core = cast(Core, TappedCore(subject, checks))
    _tap_messages(subject, checks)
    _tap_applier(subject, checks)
    _tap_state(subject, checks)
    _tap_reads(subject, checks)
    _tap_hub(subject, checks)


def listeners(checks: Sequence[Check], name: str) -> list[Callable[..., Any]]:
    """The methods with this name that checks override."""
    usual = getattr(Check, name)
    return [getattr(check, name) for check in checks if getattr(type(check), name) is not usual]


def by_kind(checks: Sequence[Check], table: str) -> dict[type, list[Listener]]:
    """The methods to call for each type of message."""
    kinds: dict[type, list[Listener]] = {}
    for check in checks:
        for kind, name in getattr(check, table).items():
            kinds.setdefault(kind, []).append(getattr(check, name))
    return kinds


def _replace(owner: object, name: str, method: Callable[..., Any]) -> None:
    """Replace a method of an object."""
    setattr(owner, name, method)


def _tap_messages(subject: Subject, checks: Sequence[Check]) -> None:
    kinds = by_kind(checks, "sent")
    peers, snapshots = subject.parts.peers, subject.parts.snapshots
    post, stream = peers.send, snapshots.start

    def send(messages: list[Message], now_ns: int) -> list[Message]:
        for message in messages:
            for listener in kinds.get(type(message), ()):
                listener(subject, message)
        return post(messages, now_ns)

    def start(message: InstallSnapshot, now: float) -> None:
        for listener in kinds.get(InstallSnapshot, ()):
            listener(subject, message)
        stream(message, now)

    _replace(peers, "send", send)
    _replace(snapshots, "start", start)


def _tap_applier(subject: Subject, checks: Sequence[Check]) -> None:
    on_applied = listeners(checks, "applied")
    on_change = listeners(checks, "conf_changed")
    applier = subject.parts.applier
    apply_slice, change_conf = applier.apply, applier._change_conf
    waiting = applier.committed

    def apply(entries_max: int, has_time: Callable[[], bool]) -> Entry | None:
        front = list(islice(waiting, entries_max))
        before = len(waiting)
        last = apply_slice(entries_max, has_time)
        done = front[: before - len(waiting)]
        if done:
            for listener in on_applied:
                listener(subject, done)
            subject.applied = done[-1].index
        return last

    def changed(change: ConfChange | None, index: int) -> ConfState:
        conf = change_conf(change, index)
        for listener in on_change:
            listener(subject, index, change, conf)
        subject.conf = conf
        return conf

    _replace(applier, "apply", apply)
    _replace(applier, "_change_conf", changed)


def _tap_state(subject: Subject, checks: Sequence[Check]) -> None:
    on_staged = listeners(checks, "staged")
    on_adopted = listeners(checks, "adopted")
    on_written = listeners(checks, "written")
    applier, view, parts = subject.parts.applier, subject.life.store.view, subject.parts
    writer, hub = subject.life.store.writer, parts.hub
    stage, compact, write_long = view.stage, applier.compact, applier._write_long
    step, replace = writer.step, hub.replace_history
    compacting = False

    def staging(operations: Sequence[Operation]) -> None:
        if not compacting:
            changes = _by_revision(operations)
            last: int = applier._machine.applied_index  # type: ignore[attr-defined]
            for index, effects in enumerate(changes, last + 1 - len(changes)):
                for listener in on_staged:
                    listener(subject, index, effects)
        stage(operations)

    def writing_long(entry: Entry, digest: bytes, effects: LongEffects) -> None:
        for listener in on_staged:
            listener(subject, entry.index, list(effects))
        write_long(entry, digest, effects)

    def compacted(records_max: int) -> bool:
        nonlocal compacting
        compacting = True
        try:
            return compact(records_max)
        finally:
            compacting = False

    def replaced(history: Any) -> None:
        replace(history)
        subject.conf = parts.conf
        subject.applied = parts.disk.applied.index
        for listener in on_adopted:
            listener(subject)

    def wrote(batches_max: int | None = None) -> bool:
        done = step(batches_max)
        if done:
            for listener in on_written:
                listener(subject)
        return done

    _replace(view, "stage", staging)
    _replace(applier, "_write_long", writing_long)
    _replace(applier, "compact", compacted)
    _replace(hub, "replace_history", replaced)
    _replace(writer, "step", wrote)


def _by_revision(operations: Sequence[Operation]) -> list[list[Operation]]:
    """Split operations by entry: a run is staged at once, with one revision per entry."""
    changes: list[list[Operation]] = [[]]
    made = b""
    for operation in operations:
        name, _ = operation
        if name.startswith(REVISION):
            if made not in (b"", name[:9]):
                last, value = changes[-1][-1]
                revives = last.startswith(DEAD) and value is None  # a put removes a tombstone first
                changes.append([changes[-1].pop()] if revives else [])
            made = name[:9]
        changes[-1].append(operation)
    return changes


def _tap_reads(subject: Subject, checks: Sequence[Check]) -> None:
    on_asked = listeners(checks, "read_asked")
    on_confirmed = listeners(checks, "read_confirmed")
    on_began = listeners(checks, "read_began")
    reads = subject.parts.reads
    start, confirmed, add = reads.start, reads.confirmed, reads.add

    def starting(now: float) -> int:
        again = bool(reads._asking)
        context = start(now)
        for listener in on_asked:
            listener(subject, context, again=again)
        return context

    def confirming(context: int, index: int) -> None:
        for listener in on_confirmed:
            listener(subject, context, index)
        confirmed(context, index)

    def adding(done: Callable[[Refusal | None], None], now: float) -> None:
        on_outcome = [listener(subject) for listener in on_began]

        def finished(refusal: Refusal | None) -> None:
            for listener in filter(None, on_outcome):
                listener(refusal)
            done(refusal)

        add(finished, now)

    _replace(reads, "add", adding)
    _replace(reads, "start", starting)
    _replace(reads, "confirmed", confirming)


def _tap_hub(subject: Subject, checks: Sequence[Check]) -> None:
    on_published = listeners(checks, "published")
    on_watched = listeners(checks, "watched")
    on_events_sent = listeners(checks, "events_sent")
    hub = subject.parts.hub
    publish, publish_each, publish_long = hub.publish, hub.publish_each, hub.publish_long
    send, create = hub._send, hub._create

    def publishing(events: Sequence[Event]) -> None:
        for listener in on_published:
            listener(subject, events)
        publish(events)

    def publishing_each(events: Sequence[Event]) -> None:
        for event in events:
            for listener in on_published:
                listener(subject, (event,))
        publish_each(events)

    def publishing_long(revision: int) -> None:
        for listener in on_published:
            listener(subject, list(subject.parts.machine.events(revision, revision + 1)))
        publish_long(revision)

    def sending(stream: Stream, watcher: Watcher, header: bytes, found: Found) -> int:
        for listener in on_events_sent:
            listener(subject, watcher, _decoded(found.since(watcher.next_revision)[1]))
        return send(stream, watcher, header, found)

    def creating(stream: Stream, request: Any) -> None:
        known = set(stream.watchers)
        create(stream, request)
        for watcher_id, watcher in stream.watchers.items():
            if watcher_id not in known:
                for listener in on_watched:
                    listener(subject, watcher)

    _replace(hub, "publish", publishing)
    _replace(hub, "publish_each", publishing_each)
    _replace(hub, "publish_long", publishing_long)
    _replace(hub, "_send", sending)
    _replace(hub, "_create", creating)


def _decoded(pieces: Sequence[bytes]) -> list[Event]:
    """Revision, key and kind of events that are encoded for a response."""
    events = rpc.WatchResponse.FromString(b"".join(pieces)).events
    return [Event(e.kv.mod_revision, 0, e.kv.key, bool(e.type), b"", b"", b"") for e in events]

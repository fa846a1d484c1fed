"""Runs a mirror, which keeps the keys of a destination etcd equal to those of a source etcd.

In the phase `copy`, the mirror reads all keys at one revision, page by page. In the phase `follow`,
it watches the changes after that revision. A key in the destination, the *checkpoint*, records the
progress, so a new run continues there. If the source has compacted the needed revision, the mirror
fails, or copies again (`Options.on_compaction`). It also fails if either end was rolled back or
replaced, because only the user knows which end has the data to keep.

Any request may be repeated: the checkpoint protects each transaction (`plan`), reads change
nothing, and a watch resumes after the last revision in the destination. If an endpoint cannot be
reached or has no leader, the mirror waits up to `patience_s`.

Leases are not copied. When a lease ends in the source, the deletion of its keys is copied like any
other.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from typing import Literal, TypeVar

from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient, Unreachable
from conclave.node.client.position import COMPACTED, Fingerprint, HistoryChanged, Position
from conclave.node.client.ranges import is_transient, paged, pages
from conclave.node.machine.interval import prefix_end
from conclave.node.proto import kv_pb2, rpc
from conclave.tools.mirror.errors import (
    CheckpointConflict,
    Compacted,
    DestinationChanged,
    SameKeys,
    SourceChanged,
    WatchEnded,
)
from conclave.tools.mirror.plan import (
    Checkpoint,
    Names,
    Step,
    copy_steps,
    difference,
    follow_steps,
    transaction,
)
from conclave.transport.grpc import Status

PAUSE_S = 0.05
Answer = TypeVar("Answer")


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of a mirror."""

    operations_max: int = 128
    """Operations in a transaction, including the checkpoint (--max-txn-ops of the destination)."""
    revision: int = 0
    """Follow from this revision without a copy, unless the checkpoint is further; 0 = continue at
    the checkpoint, or begin with a copy."""
    delete_extras: bool = False
    """Delete keys that only the destination has."""
    on_compaction: Literal["error", "restart"] = "error"
    patience_s: float = 60.0
    recopy: bool = False
    """Begin with a copy, whatever the checkpoint and `revision` say."""


@dataclass(slots=True)
class Progress:
    """The state of a mirror, reported after each page and each batch of events."""

    phase: str
    revision: int
    """The revision of the source that the destination has (follow), or will have (copy)."""
    puts: int = 0
    """Keys written since the start."""
    deletes: int = 0
    transactions: int = 0
    extras: int = 0
    """Keys that only the destination had."""


class Mirror:
    """Copies one source to one destination until it fails."""

    def __init__(
        self,
        source: EtcdClient,
        dest: EtcdClient,
        names: Names,
        options: Options,
        on_progress: Callable[[Progress], None],
    ) -> None:
        """`on_progress` receives the progress, always the same object."""
        self._source = source
        self._dest = dest
        self._names = names
        self._options = options
        self._on_progress = on_progress
        self._progress = Progress("start", 0)
        self._expected: bytes | None = None
        """The value of the checkpoint in the destination."""
        self._written_at = 0
        """The mod_revision of that value."""
        self._checkpoint = Checkpoint(0, names.prefix, "copy", 0)
        self._failing_since = 0.0
        """Since when all attempts have failed; 0 = the last one succeeded."""

    def run(self) -> None:
        """Copy, and follow. This never returns.

        Raises:
            Compacted: the next revision was compacted. CheckpointConflict: there is another mirror.
            SourceChanged, DestinationChanged: an end was rolled back or replaced.
            SameKeys, WatchEnded. ClientError: an endpoint could not be reached for too long.
        """
        self._checkpoint = self._load_checkpoint()
        while True:
            try:
                if self._checkpoint.phase == "copy":
                    self._copy()
                self._follow()
            except Compacted:
                if self._options.on_compaction == "error":
                    raise
                self._checkpoint = Checkpoint(
                    self._checkpoint.source, self._names.prefix, "copy", 0
                )
            except HistoryChanged as error:
                raise SourceChanged(f"the source was reset: {error}") from error
            except ClientError as error:
                self._wait(error)

    def _load_checkpoint(self) -> Checkpoint:
        look = rpc.RangeRequest(key=self._names.checkpoint)
        there = self._repeat_until_answered(self._source_header)
        source = int(there.cluster_id)
        response = self._repeat_until_answered(lambda: self._dest.range(look))
        if int(response.header.cluster_id) == source:
            self._refuse_overlap()
        if response.kvs:
            self._expected = bytes(response.kvs[0].value)
            self._written_at = int(response.kvs[0].mod_revision)
        prefix = self._names.prefix
        if self._options.recopy:
            return Checkpoint(source, prefix, "copy", 0)
        at = None if self._expected is None else Checkpoint.decode(self._expected)
        first = self._options.revision
        if first and (at is None or not at.has_reached(source, prefix, first)):
            return Checkpoint(source, prefix, "follow", first - 1)
        if at is None:
            return Checkpoint(source, prefix, "copy", 0)
        if (at.source, at.prefix) != (source, prefix):
            conflict = SourceChanged if at.prefix == prefix else CheckpointConflict
            raise conflict(
                f"the checkpoint belongs to {describe_prefix(at.prefix)} of cluster {at.source:x}, "
                f"not to {describe_prefix(prefix)} of cluster {source:x}"
            )
        if at.revision > there.revision:
            raise SourceChanged(
                f"the source was reset: it is at revision {there.revision}, "
                f"but the destination already has revision {at.revision}"
            )
        return at

    def _source_header(self) -> rpc.ResponseHeader:
        """Read a key that a user of the prefix may read."""
        request = rpc.RangeRequest(key=self._names.prefix or b"\0", count_only=True)
        return self._source.range(request).header

    def _refuse_overlap(self) -> None:
        one, other = self._names.prefix, self._names.dest_prefix
        if one.startswith(other) or other.startswith(one):
            prefixes = f"{describe_prefix(one)} and {describe_prefix(other)}"
            raise SameKeys(f"source and destination overlap: {prefixes} in the same cluster")

    # Copy.

    def _copy(self) -> None:
        latest = int(self._source_header().revision)
        self._checkpoint = replace(self._checkpoint, revision=self._checkpoint.revision or latest)
        self._check_source()
        for page in self._source_pages(self._checkpoint):
            at = self._checkpoint
            last = bytes(page.kvs[-1].key) if page.more else b""
            window = self._names.dest_window(at.key, last)
            changes, extras = difference(
                self._names,
                page.kvs,
                self._dest_keys(*window),
                delete_extras=self._options.delete_extras,
            )
            self._progress.extras += extras
            for step in copy_steps(changes, at, last, self._options.operations_max):
                self._execute_step(step)
            if not last:
                self._check_source()
            self._report_progress()

    def _check_source(self) -> None:
        """Compare the source with the checkpoint's fingerprint, or take the first one."""
        with closing(self._watch()) as responses:
            self._checkpoint = replace(self._checkpoint, seen=next(responses)[1])

    def _source_pages(self, at: Checkpoint) -> Iterator[rpc.RangeResponse]:
        def read(request: rpc.RangeRequest) -> rpc.RangeResponse:
            return self._repeat_until_answered(lambda: self._source.page(request))

        key, range_end = self._names.source_range(at.key)
        request = rpc.RangeRequest(key=key, range_end=range_end, revision=at.revision)
        try:
            yield from pages(read, request)
        except CallFailed as error:
            if COMPACTED in error.text:
                raise Compacted(at.revision, 0) from error
            if error.status == Status.OUT_OF_RANGE:
                reason = f"the source was reset: revision {at.revision} does not exist"
                raise SourceChanged(reason) from error
            raise

    def _dest_keys(self, key: bytes, range_end: bytes) -> Iterator[kv_pb2.KeyValue]:
        """Yield the keys of the destination in a range. Only this mirror writes there, so the
        pages may have different revisions."""

        def read(request: rpc.RangeRequest) -> rpc.RangeResponse:
            return self._repeat_until_answered(lambda: self._dest.page(request))

        return paged(read, key, range_end)

    # Follow.

    def _watch(self) -> Generator[tuple[rpc.WatchResponse, Fingerprint], None, None]:
        """Watch from the checkpoint on. Yields each response, and the fingerprint after it."""
        key = self._names.prefix or b"\0"
        first = self._checkpoint.revision + 1
        request = rpc.WatchCreateRequest(
            key=key,
            range_end=prefix_end(self._names.prefix),
            start_revision=first,
            progress_notify=True,
            fragment=True,
        )
        position = Position(request, self._checkpoint.seen or Fingerprint(self._checkpoint.source))
        responses = self._source.watch(request, on_check=self._on_source_checked, position=position)
        for response in responses:
            yield response, position.fingerprint

    def _follow(self) -> None:
        self._source_header()  # renews the token, which a new watch does not
        events: list[kv_pb2.Event] = []
        for answer, seen in self._watch():
            if answer.canceled:
                if answer.compact_revision:
                    raise Compacted(self._checkpoint.revision + 1, int(answer.compact_revision))
                raise WatchEnded(answer.cancel_reason or "the source closed the watch")
            self._failing_since = 0.0
            # A response may have a thousand revisions, so those that are complete do not wait.
            if (
                events
                and answer.events
                and answer.events[0].kv.mod_revision > events[-1].kv.mod_revision
            ):
                self._apply_events(events, int(answer.header.revision))
                events = []
            self._checkpoint = replace(self._checkpoint, seen=seen)
            if answer.created:
                self._report_progress()
                continue
            events += answer.events
            if not answer.fragment:
                self._apply_events(events, int(answer.header.revision))
                events = []

    def _on_source_checked(self, trouble: str | None) -> None:
        """A watch for which no endpoint has a leader waits as long as a call would."""
        if trouble is None:
            self._failing_since = 0.0
            self._check_destination()
        else:
            self._wait(Unreachable(f"no endpoint of the source has a leader ({trouble})"))

    def _check_destination(self) -> None:
        """Notice a restored destination while there is nothing to write. An outage can wait."""
        with suppress(ClientError):
            self._refuse_rollback(self._dest.range(rpc.RangeRequest(key=self._names.checkpoint)))

    def _refuse_rollback(self, found: rpc.RangeResponse) -> None:
        """Another mirror leaves a newer checkpoint. A restore leaves an older one, or none."""
        if (found.kvs[0].mod_revision if found.kvs else 0) < self._written_at:
            state = "is older than the last one written" if found.kvs else "is gone"
            raise DestinationChanged(f"the destination was reset: its checkpoint {state}")

    def _apply_events(self, events: list[kv_pb2.Event], revision: int) -> None:
        """Apply the events of whole revisions. Only a response without events proves that there
        were no other events up to its revision. While a watch catches up, responses with events
        already have the current revision in their header."""
        upto = int(events[-1].kv.mod_revision) if events else revision
        steps = follow_steps(
            self._names, events, self._checkpoint, upto, self._options.operations_max
        )
        for step in steps:
            self._execute_step(step)
        if steps:
            self._report_progress()

    # Transactions.

    def _execute_step(self, step: Step) -> None:
        """Execute one transaction exactly once, even if answers are lost."""
        request = transaction(self._names, step, self._expected)
        value = step.checkpoint.encode()
        attempts = 0

        def attempt() -> rpc.TxnResponse:
            nonlocal attempts
            attempts += 1
            return self._dest.txn(request)

        answer = self._repeat_until_answered(attempt)
        written_at = answer.header.revision
        if not answer.succeeded:
            self._refuse_rollback(answer.responses[0].response_range)
            kvs = answer.responses[0].response_range.kvs
            stored = bytes(kvs[0].value) if kvs else None
            if stored != value or attempts == 1:
                raise CheckpointConflict(
                    "another process updated the checkpoint: is a second mirror running?"
                )
            written_at = kvs[0].mod_revision
        self._written_at = int(written_at)
        self._expected, self._checkpoint = value, step.checkpoint
        self._progress.transactions += 1
        gone = sum(change.value is None for change in step.changes)
        self._progress.deletes += gone
        self._progress.puts += len(step.changes) - gone

    def _report_progress(self) -> None:
        self._progress.phase, self._progress.revision = (
            self._checkpoint.phase,
            self._checkpoint.revision,
        )
        self._on_progress(self._progress)

    def _repeat_until_answered(self, call: Callable[[], Answer]) -> Answer:
        while True:
            try:
                answer = call()
            except ClientError as error:
                self._wait(error)
            else:
                self._failing_since = 0.0
                return answer

    def _wait(self, error: ClientError) -> None:
        """Pause before the next attempt.

        Raises:
            ClientError: a retry is useless, or all attempts have failed for too long.
        """
        now = time.monotonic()
        self._failing_since = self._failing_since or now
        if not is_transient(error) or now - self._failing_since > self._options.patience_s:
            raise error
        time.sleep(PAUSE_S)


def describe_prefix(prefix: bytes) -> str:
    """The keys with a prefix, for messages."""
    return f"prefix {prefix.decode(errors='backslashreplace')!r}" if prefix else "all keys"

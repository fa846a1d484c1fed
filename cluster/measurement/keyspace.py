"""Measures a member's keys and their history with reads, one at a time, within a budget."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from time import monotonic
from typing import Final

from conclave.cluster.diagnosis.sample import Keyspace, Origin
from conclave.cluster.kubernetes.kinds import kind_at
from conclave.cluster.kubernetes.layout import DEFAULT_PREFIX, Layout
from conclave.cluster.kubernetes.stored import is_encrypted, last_writer, read_stored
from conclave.cluster.measurement.history import Writes
from conclave.cluster.measurement.prefixes import (
    PREFIX_BYTES_MAX,
    largest_keys,
    largest_prefixes,
    printable,
)
from conclave.cluster.measurement.strata import Page, Plan, Read, Strata
from conclave.cluster.model.restored_keys import as_bytes
from conclave.cluster.observe.errors import Refused
from conclave.cluster.observe.reader import Reader
from conclave.node.proto import kv_pb2, rpc
from conclave.transport.grpc import Status

REQUESTS_MAX: Final = 4_000
BYTES_MAX: Final = 64 << 20
"""No request is sent after the responses have reached this size."""
DIVIDING_FRACTION: Final = 0.6
"""The part of each budget for the first step of `Strata`."""
SLOW_READ_S: Final = 0.005
"""A slower read is followed by a pause of half its duration."""
REVISIONS_FRACTION: Final = 0.1
"""The part of the time for the search for the last compaction."""
HISTORY_FRACTION: Final = 0.6
"""The time for the history is this much of that for the present keys, and is added to it."""
WATCHED_BYTES_MAX: Final = 32 << 20
WATCHED_REVISIONS_MAX: Final = 8_192
FIRST_WATCHED_REVISIONS: Final = 8
"""Each further watch begins twice as far back, if the size of the earlier ones permits that."""
CHECKED_BYTES_MAX: Final = 16 << 20
"""For the reads of single keys."""


async def survey_keyspace(reader: Reader, seconds_max: float = 5.0) -> Keyspace | None:
    """The size of the keys and values: exact for a small keyspace, else an estimate.

    Returns None if the user may not read all keys, the member fails, or the time is too short.
    """
    strata, reads = Strata(), _Reads(reader, seconds_max)
    revisions = None
    try:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds_max):
                await reader.connect()
                await reads.follow(
                    strata.divide(), DIVIDING_FRACTION, lambda: strata.is_representative
                )
                revisions = await reads.count_revisions()
                await reads.follow(strata.sample(), 1.0, lambda: True)
        if not reads.revision or not strata.is_representative:
            return None
        sizes = strata.sizes()
        prefixes = await asyncio.to_thread(largest_prefixes, sizes)
        history, origins = await _survey_history(reads, prefixes, seconds_max * HISTORY_FRACTION)
    except OSError:
        return None
    finally:
        reader.close()
    rewritten = largest_keys(reads.writes.sizes(reads.oldest)) if reads.oldest else {}
    return Keyspace(
        keys=strata.keys,
        bytes=round(sum(sizes.values())),
        prefixes={printable(prefix): size for prefix, size in prefixes.items()},
        revisions=revisions,
        is_estimate=strata.is_estimate,
        history={printable(prefix): size for prefix, size in history.items()},
        history_keys={printable(key): size for key, size in rewritten.items()},
        replaced_bytes=reads.writes.replaced_bytes(),
        origins={printable(prefix): origin for prefix, origin in origins.items()},
    )


async def _survey_history(
    reads: _Reads, present: Iterable[bytes], seconds_max: float
) -> tuple[dict[bytes, int], dict[bytes, Origin]]:
    """The largest prefixes of the history, and the origins of those and of the `present` ones.
    A step that fails or takes too long leaves what it has found."""
    writes, oldest, origins = reads.writes, reads.oldest, dict[bytes, Origin]()
    for step in (reads.watch_latest, reads.check_versions) if oldest else ():
        with suppress(OSError):  # also TimeoutError
            async with asyncio.timeout(seconds_max / 3):
                await step()
    history = await asyncio.to_thread(largest_prefixes, writes.sizes(oldest) if oldest else {})
    with suppress(OSError):
        async with asyncio.timeout(seconds_max / 3):
            for prefix, since in (dict.fromkeys(present) | dict.fromkeys(history, oldest)).items():
                example = writes.example(prefix, since)
                pair = await reads.value(example.key, example.mod_revision) if example else None
                if pair and (origin := _origin(prefix, pair)):
                    origins[prefix] = origin
    return history, origins


def _origin(prefix: bytes, example: kv_pb2.KeyValue) -> Origin | None:
    """What the keys below a prefix share with one of them; None = it is not of Kubernetes."""
    stored, layout = read_stored(example.value), Layout.at(DEFAULT_PREFIX)
    if stored or (is_encrypted(example.value) and not layout.place(example.key)):
        layout = Layout.around(example.key, is_namespaced=not stored or bool(stored.namespace))
    elif not is_encrypted(example.value):
        return None
    if not (place := layout.place(example.key)) or not prefix.startswith(
        layout.key(place.directory, "")
    ):
        return None
    is_in_one = prefix.startswith(layout.key(place.directory, place.namespace, ""))
    only_namespace = place.namespace if is_in_one else ""
    texts = kind_at(place, stored), only_namespace, last_writer(example.value)
    kind, namespace, manager = (printable(as_bytes(each)[:PREFIX_BYTES_MAX]) for each in texts)
    return Origin(kind=kind, namespace=namespace, manager=manager)


class _Reads:
    """Sends the reads, and keeps the budget."""

    def __init__(self, reader: Reader, seconds_max: float) -> None:
        self._reader = reader
        self._seconds_max = seconds_max
        self._began = monotonic()
        self._requests = 0
        self._bytes = 0
        self._pause_s = 0.0
        self.revision = 0
        """The member's revision; 0 = it has not responded yet."""
        self.oldest = 0
        """The first revision that is known to be in its history; 0 = none was tried."""
        self.writes = Writes()

    async def follow(self, plan: Plan, fraction: float, may_stop: Callable[[], bool]) -> None:
        """Do the reads of a plan until it ends, or a budget is spent. If `may_stop`, a budget is
        spent at `fraction`."""
        with suppress(StopIteration):
            read = next(plan)
            while (spent := self._spent()) < 1 and not (spent >= fraction and may_stop()):
                read = plan.send(await self._page(read))

    def _spent(self) -> float:
        """The used fraction of the scarcest budget."""
        seconds = monotonic() - self._began
        return max(
            self._requests / REQUESTS_MAX, self._bytes / BYTES_MAX, seconds / self._seconds_max
        )

    async def count_revisions(self) -> int | None:
        """Bisect for the oldest revision at which one key can be read; None = it takes too long."""
        newest, oldest, readable = self.revision, 1, self.revision
        self.oldest = readable
        ends_at = monotonic() + self._seconds_max * REVISIONS_FRACTION
        while oldest < readable:
            if monotonic() > ends_at:
                return None
            middle = (oldest + readable) // 2
            try:
                await self._range(rpc.RangeRequest(key=b"\0", revision=middle, count_only=True))
                self.oldest = readable = middle
            except Refused as refusal:
                if refusal.status != Status.OUT_OF_RANGE:
                    raise
                oldest = middle + 1
        return newest - readable

    async def watch_latest(self) -> None:
        """Note the writes of the latest revisions."""
        newest, count, size = self.revision, 0, 0
        deletions: list[kv_pb2.KeyValue] = []
        try:
            while count < min(newest - self.oldest, WATCHED_REVISIONS_MAX):
                last = newest - count
                count = min(max(2 * count, FIRST_WATCHED_REVISIONS), newest - self.oldest)
                events = await self._reader.changes(
                    newest - count + 1, last, WATCHED_BYTES_MAX - size
                )
                self.writes.note_events(events)
                deletions += (each.kv for each in events if each.type)
                if 2 * (size := size + sum(each.ByteSize() for each in events)) > WATCHED_BYTES_MAX:
                    return
        finally:
            self.writes.note_deletions(deletions)

    async def check_versions(self) -> None:
        """Read the values that the most rewritten keys had at the last compaction."""
        end = self._bytes + CHECKED_BYTES_MAX
        for each in self.writes.to_check(self.oldest):
            if self._bytes >= end:
                return
            if pair := await self.value(each.key, self.oldest):
                each.compacted_version = pair.version
                each.compacted_bytes = len(pair.key) + len(pair.value)

    async def value(self, key: bytes, revision: int) -> kv_pb2.KeyValue | None:
        """One key at a revision, or at the last compaction if that is later."""
        revision = max(revision, self.oldest) if self.oldest else 0
        request = rpc.RangeRequest(key=key, revision=revision)
        return next(iter((await self._range(request)).kvs), None)

    async def _page(self, read: Read) -> Page:
        request = rpc.RangeRequest(key=read.start, range_end=read.end or b"\0", limit=read.limit)
        response = await self._range(request)
        for each in response.kvs:
            self.writes.note(each)
        sizes = [(each.key, len(each.key) + len(each.value)) for each in response.kvs]
        return Page(sizes, max(0, response.count - len(sizes)))

    async def _range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        await asyncio.sleep(self._pause_s)
        request.serializable = True
        began = monotonic()
        try:
            response = await self._reader.range(request)
        finally:  # a refusal counts too
            duration_s = monotonic() - began
            self._pause_s = duration_s / 2 if duration_s > SLOW_READ_S else 0.0
            self._requests += 1
        self._bytes += response.ByteSize()
        self.revision = response.header.revision
        return response

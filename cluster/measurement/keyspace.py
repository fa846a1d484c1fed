"""Measures a member's present keys with serializable reads, one at a time, within a budget."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from time import monotonic
from typing import Final

from conclave.cluster.diagnosis.sample import Keyspace
from conclave.cluster.measurement.prefixes import largest_prefixes
from conclave.cluster.measurement.strata import Page, Plan, Read, Strata
from conclave.cluster.observe.errors import Refused
from conclave.cluster.observe.reader import Reader
from conclave.node.proto import rpc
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
    except OSError:
        return None
    finally:
        reader.close()
    if not reads.revision or not strata.is_representative:
        return None
    sizes = strata.sizes()
    return Keyspace(
        keys=strata.keys,
        bytes=round(sum(sizes.values())),
        prefixes=await asyncio.to_thread(largest_prefixes, sizes),
        revisions=revisions,
        is_estimate=strata.is_estimate,
    )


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
        ends_at = monotonic() + self._seconds_max * REVISIONS_FRACTION
        while oldest < readable:
            if monotonic() > ends_at:
                return None
            middle = (oldest + readable) // 2
            try:
                await self._range(rpc.RangeRequest(key=b"\0", revision=middle, count_only=True))
                readable = middle
            except Refused as refusal:
                if refusal.status != Status.OUT_OF_RANGE:
                    raise
                oldest = middle + 1
        return newest - readable

    async def _page(self, read: Read) -> Page:
        request = rpc.RangeRequest(key=read.start, range_end=read.end or b"\0", limit=read.limit)
        response = await self._range(request)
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

"""Reads the final state of a drill from every member, after the faults have ended.

1. Write until a write is acknowledged, at revision F.
2. Wait until all watchers have reached F.
3. Read all keys at F from each endpoint.
4. Watch all changes again from the beginning.
5. Let each member hash its state at F.
6. Delete the keys of the run.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from itertools import cycle
from time import monotonic_ns
from typing import Final

from conclave.node.proto import rpc
from conclave.tools.check.convert import message_of
from conclave.tools.check.history import COMPACTED, DeleteRange, HashReport, Put, Range
from conclave.tools.drill.probe.connection import ProbeConnection
from conclave.tools.drill.probe.message import REPLAY
from conclave.tools.drill.probe.recorder import PATHS, Recorder
from conclave.tools.drill.probe.watcher import Watcher

CLIENT: Final = "ending"
HASH: Final = "/etcdserverpb.Maintenance/HashKV"
AGAIN_S: Final = 0.1


class Compacted(Exception):
    """The state at the last write was compacted."""


class Refused(Exception):
    """A member refuses the request, and would refuse it again."""


def _stop_if_refused(error: str) -> None:
    if error == COMPACTED:
        raise Compacted
    if error.endswith(("permission denied", "database space exceeded")):
        raise Refused(error)


class FinalRead:
    """Reads through its own connections, one for each endpoint."""

    def __init__(
        self,
        connections: Sequence[ProbeConnection],
        recorder: Recorder,
        interval: tuple[bytes, bytes],
        began: int,
    ) -> None:
        """`began` is the revision of the store before the run."""
        self._connections = connections
        self._recorder = recorder
        self._interval = interval
        self._began = began
        self.missing: list[str] = []
        """What could not be read."""

    async def look(self, watchers: Sequence[Watcher], value: bytes, patience_s: float) -> bool:
        """Read the final state; False = it is not known, and `missing` says why.

        A member that does not respond leaves it known, because the replay has all changes.
        """
        try:
            async with asyncio.timeout(patience_s):
                last = await self._last_write(value)
        except (TimeoutError, Refused):
            self.missing.append("the final write was not acknowledged")
            for watcher in watchers:
                watcher.finish(0)
            await self.delete_keys()  # a full database refuses puts, but no deletion
            return False
        replay = Watcher(
            REPLAY, self._connections, self._interval, self._began, self._recorder, AGAIN_S * 20
        )
        async with asyncio.TaskGroup() as group:
            for each in (*watchers, replay):
                group.create_task(self._finish(each, last, patience_s))
            for connection in self._connections:
                group.create_task(self._read_member(connection, last, patience_s))
        await self.delete_keys()
        return all(each.shown >= last for each in (*watchers, replay))

    async def _last_write(self, value: bytes) -> int:
        """Write until a write is acknowledged. Each attempt is recorded."""
        put = Put(self._interval[0] + b"end", value)
        for connection in cycle(self._connections):
            answer = await self._recorder.request(CLIENT, connection, put)
            if answer.response is not None:
                return answer.response.revision
            _stop_if_refused(answer.error)
            # An unanswered attempt may have taken effect, so the next one writes a different value.
            put = Put(put.key, put.value + b"+")
            await asyncio.sleep(AGAIN_S)
        raise AssertionError("a cycle has no end")

    async def _finish(self, watcher: Watcher, last: int, patience_s: float) -> None:
        try:
            async with asyncio.timeout(patience_s):
                await watcher.reach(last)
        except TimeoutError:
            self.missing.append(
                f"{watcher.name} reached revision {watcher.shown} of {last} within {patience_s:g} s"
            )
        # No timeout shows that a change is lost, because the member may only be slow.
        watcher.finish(last if watcher.shown >= last else 0)

    async def _read_member(self, connection: ProbeConnection, last: int, patience_s: float) -> None:
        """Read all keys from one member, and its hash."""
        everything = Range(*self._interval, revision=last)
        try:
            async with asyncio.timeout(patience_s):
                while (
                    answer := await self._recorder.request(CLIENT, connection, everything)
                ).response is None:
                    _stop_if_refused(answer.error)
                    await asyncio.sleep(AGAIN_S)
                self._recorder.write(await self._hash(connection, last))
        except TimeoutError:
            self.missing.append(f"{connection.endpoint} did not respond to the final read")
        except Refused as refusal:
            self.missing.append(f"{connection.endpoint} rejected the final read: {refusal}")
        except Compacted:
            self.missing.append(
                f"another client compacted the final state of {connection.endpoint}"
            )

    async def _hash(self, connection: ProbeConnection, last: int) -> HashReport:
        request = rpc.HashKVRequest(revision=last).SerializeToString()
        while (answer := await connection.request(HASH, request)).message is None:
            _stop_if_refused(answer.error)
            await asyncio.sleep(AGAIN_S)
        response = rpc.HashKVResponse.FromString(answer.message)
        return HashReport(
            connection.endpoint, monotonic_ns(), last, response.hash, response.compact_revision
        )

    async def delete_keys(self) -> int | None:
        """Delete the keys of the run, and return their number; None = no endpoint answers."""
        key, range_end = self._interval
        request = message_of(DeleteRange(key, range_end)).SerializeToString()
        for connection in self._connections:
            answer = await connection.request(PATHS[DeleteRange], request)
            if answer.message is not None:
                return rpc.DeleteRangeResponse.FromString(answer.message).deleted
        return None

"""Reads the changes of all keys from one member, and notices if any is missing.

Each revision changes a key, so a watch of all keys sees them all. It begins one revision early, to
check that the member has the history of the recording. A restore may have replaced that.

The watch asks for no fragments. etcd measures a fragment again after each event that it adds, so a
large deletion would keep it busy for minutes. A response may therefore have up to 2 GiB.
Source: etcd server/etcdserver/api/v3rpc/watch.go (sendFragments).
"""

from __future__ import annotations

import time
from bisect import bisect_left
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from zlib import crc32

from conclave.node.client.etcd_client import CallFailed, EtcdClient, Unreachable
from conclave.node.proto import kv_pb2, rpc
from conclave.transport.errors import ConnectionLost
from conclave.transport.grpc import CallEnded, ClientEvent, MessageReceived, Status

TAKE_BYTES: Final = 2 << 20


class Gap(Exception):
    """The recording cannot continue. The message says why."""


class Feed:
    """One watch. All methods may raise `ClientError` and `Gap`."""

    def __init__(self, client: EtcdClient, revision: int, checksum: int | None) -> None:
        """Watch the changes after a revision. `checksum` is that of its last event, if known."""
        self.revision, self.checksum = revision, checksum
        """Both are about the last event that was taken."""
        self._is_checked = False
        self.has_received = False
        """Whether the last `take` has got any bytes, if only a part of a response."""
        self._connection = client.new_connection()
        self._connection.open_watch(
            rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=revision)
        )

    def close(self) -> None:
        self._connection.close()

    def take(self, wait_s: float) -> tuple[bytes, set[int]]:
        """The revisions that have arrived, as an encoded `WatchResponse`, and the leases of their
        keys. It waits for the first bytes only."""
        if not (messages := self._receive(wait_s)):
            return b"", set()
        # Messages that are joined decode as one. That is several times as fast as a loop.
        merged = rpc.WatchResponse.FromString(b"".join(messages))
        messages.clear()  # they may be very large
        if merged.compact_revision:
            raise Gap(f"the changes after revision {self.revision} were compacted")
        if merged.canceled:
            raise CallFailed(Status.CANCELLED, merged.cancel_reason)
        events = merged.events
        if events and not self._is_checked:
            known = _count_below(events, self.revision + 1)
            self._check(events[known - 1] if known else None)
            del events[:known]
        if not events:
            return b"", set()
        revisions, leases = set[int](), set[int]()
        for event in events:
            pair = event.kv
            revisions.add(pair.mod_revision)
            leases.add(pair.lease)
        last = events[-1].kv.mod_revision
        if revisions != set(range(self.revision + 1, last + 1)):
            raise Gap(f"the watch has left out changes after revision {self.revision}")
        self.revision, self.checksum = last, event_checksum(events[-1])
        for name in ("header", "created"):
            merged.ClearField(name)
        return merged.SerializeToString(), leases - {0}

    def _check(self, event: kv_pb2.Event | None) -> None:
        if self.checksum not in (None, event_checksum(event) if event else -1):
            raise Gap(f"the cluster's revision {self.revision} is not the one that was recorded")
        self._is_checked = True

    def _receive(self, wait_s: float) -> list[bytes]:
        messages, size = list[bytes](), 0
        try:
            arrived: list[ClientEvent] | None = None
            with suppress(CallFailed):  # nothing has arrived in time
                arrived = self._connection.exchange(time.monotonic() + wait_s)
            self.has_received = arrived is not None
            while arrived is not None:
                for each in arrived:
                    if type(each) is MessageReceived:
                        messages.append(each.message)
                        size += len(each.message)
                    elif type(each) is CallEnded:
                        raise self._error_of(CallFailed(each.status, each.text))
                arrived = self._connection.arrived() if size < TAKE_BYTES else None
        except ConnectionLost as error:
            raise Unreachable("the connection of the watch was lost") from error
        return messages

    def _error_of(self, error: CallFailed) -> Exception:
        """Another attempt would get the same response, so one that is too large is a gap."""
        if error.refused_bytes:
            return Gap(f"the changes after revision {self.revision} exceed 2 GiB in one response")
        return error


def _count_below(events: Sequence[kv_pb2.Event], revision: int) -> int:
    return bisect_left(events, revision, key=lambda event: event.kv.mod_revision)


def event_checksum(event: kv_pb2.Event) -> int:
    """See `Bookmark.checksum`."""
    return crc32(event.SerializeToString())

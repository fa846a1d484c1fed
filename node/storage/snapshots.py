"""Sends the whole applied state to followers that are too far behind, and receives it.

    leader    InstallSnapshot from Raft ──► start() reads a database snapshot, chunk by chunk
    follower  chunks ──► an `Installer` stores them ──► after the last: InstallSnapshot to Raft
              Raft accepts ──► the next write switches to the new records ──► new state machine
              Raft declines ──► abandon(): the stored records are deleted

The installer writes a separate *generation* of the store, under its own key prefix, so the old
state stays intact until the switch. A *stream* is one transfer of a snapshot to one peer.

- **Chunks** travel on the bulk channel, apart from Raft's messages, and at most WINDOW without
  acknowledgement. An acknowledgement names the next expected chunk, and lost chunks are sent again.
  A record larger than a chunk takes several.
- **Checksum.** Every chunk contains the checksum of all records so far, so a missing or doubled
  chunk is detected.
- **Position.** The follower gets the position of the state that was sent, which may be newer than
  the one that Raft requested.
- **Limits:** one stream per peer, `streams_max` in total, one install at a time. A newer install
  replaces an older one.

Source: Raft §7; etcd server/etcdserver/api/rafthttp/snapshot_sender.go.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from itertools import chain

import msgspec
from fastcrc.crc32 import iso_hdlc as crc32  # zlib's checksum, but faster

from conclave.failpoint import armed, failpoint
from conclave.node.raft.message import ConfState, InstallSnapshot, Number, SnapshotMeta
from conclave.store.errors import QueueFull
from conclave.store.installer import Installer
from conclave.store.overlay import StateSnapshot

WINDOW = 4
RETRY_SECONDS = 0.5
SILENCE_SECONDS_MAX = 5.0
"""Time without an acknowledgement after which a stream has failed."""

Records = list[tuple[bytes, bytes]]


class Chunk(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Part of a snapshot. Only the first one contains `message`."""

    stream: int
    sequence: Number
    records: Records
    checksum: int
    """CRC-32 over keys and values of all records so far."""
    last: bool
    message: InstallSnapshot | None
    digest: bytes = b""
    """The running digest at the position in `message`."""
    continues: bool = False
    """The value of the last record continues in the next chunk, which contains nothing else."""


class ChunkReply(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """`wanted` is the next expected chunk; 0 = the receiver does not know the stream. `refused`
    ends the stream."""

    stream: int
    wanted: Number
    refused: bool = False


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Chunk | ChunkReply).decode
_decode_conf = msgspec.msgpack.Decoder(ConfState).decode


class Sending:
    """A stream to a peer."""

    def __init__(
        self, stream: int, message: InstallSnapshot, snapshot: StateSnapshot, now: float
    ) -> None:
        """Stream `snapshot`. Its position and configuration replace those of the message."""
        position = snapshot.position
        meta = SnapshotMeta(position.index, position.term, _decode_conf(snapshot.conf))
        self.stream = stream
        self.to = message.to
        self.message: InstallSnapshot | None = msgspec.structs.replace(message, meta=meta)
        self.snapshot = snapshot
        self.cursor: bytes | None = b""
        self.rest: tuple[bytes, bytes] | None = None
        """The rest of a record that is larger than a chunk."""
        self.sequence = 0
        self.checksum = 0
        self.unacknowledged: OrderedDict[int, bytes] = OrderedDict()
        self.heard_at = self.sent_at = now

    def next_chunk(self, bytes_max: int) -> bytes:
        """Encode the next chunk, and keep it until it is acknowledged."""
        if armed:
            failpoint("snapshot.before-chunk")
        records = self._next_records(bytes_max)
        self.checksum = checksum_of(records, self.checksum)
        chunk = Chunk(
            self.stream,
            self.sequence,
            records,
            self.checksum,
            self.exhausted,
            self.message,
            self.snapshot.digest if self.message is not None else b"",
            self.rest is not None,
        )
        self.message = None
        payload = _encode(chunk)
        self.unacknowledged[self.sequence] = payload
        self.sequence += 1
        return payload

    def _next_records(self, bytes_max: int) -> Records:
        if self.rest is not None:
            records = [self.rest]
        else:
            records, self.cursor = self.snapshot.chunk(self.cursor or b"", bytes_max)
        self.rest = None
        if records and len(records[-1][1]) > bytes_max:
            key, value = records[-1]
            records[-1], self.rest = (key, value[:bytes_max]), (key, value[bytes_max:])
        return records

    @property
    def exhausted(self) -> bool:
        """Whether everything was sent."""
        return self.cursor is None and self.rest is None

    @property
    def finished(self) -> bool:
        """Whether everything was sent and acknowledged."""
        return self.exhausted and not self.unacknowledged


class Receiving:
    """The snapshot that is being received."""

    def __init__(
        self, sender: int, stream: int, message: InstallSnapshot, installer: Installer, now: float
    ) -> None:
        self.sender = sender
        self.stream = stream
        self.message = message
        self.installer = installer
        self.wanted = 0
        self.checksum = 0
        self.partial_value: list[bytes] = []
        """Received parts of a value that is larger than a chunk."""
        self.heard_at = now

    def complete(self, chunk: Chunk) -> tuple[Records, list[bytes]]:
        """The complete records in a chunk, and the parts of an incomplete value."""
        if not chunk.records:
            return [], []
        *whole, (key, value) = chunk.records
        parts = [*self.partial_value, value]
        return (whole, parts) if chunk.continues else ([*whole, (key, b"".join(parts))], [])


class Snapshots:
    """All snapshot streams of this member, in both directions."""

    def __init__(
        self,
        *,
        read: Callable[[], StateSnapshot],
        installer: Callable[[], Installer],
        send: Callable[[int, bytes], bool],
        first_stream: int,
        chunk_bytes: int,
        streams_max: int,
    ) -> None:
        """`read` opens the durable applied state, `installer` begins an install, `send` uses the
        bulk channel."""
        self._read = read
        self._new_installer = installer
        self._send = send
        self._stream = first_stream
        self._chunk_bytes = chunk_bytes
        self._streams_max = streams_max
        self._sending: dict[int, Sending] = {}
        self._receiving: Receiving | None = None
        self.arrived: Receiving | None = None
        """A complete snapshot that Raft has not been told of; None = there is none."""
        self._completed = (0, 0)
        """(sender, stream) of the last complete snapshot."""
        self._outcomes: list[tuple[int, bool]] = []
        """(peer, delivered) of the streams that have ended since the last `tick`."""

    # -- sending -------------------------------------------------------------------------------

    def start(self, message: InstallSnapshot, now: float) -> None:
        """Stream the state to `message.to`, unless a stream to it is in progress."""
        if armed:
            failpoint("snapshot.before-stream")
        if message.to in self._sending:
            return
        if len(self._sending) >= self._streams_max:
            self._outcomes.append((message.to, False))
            return
        self._stream += 1
        sending = Sending(self._stream, message, self._read(), now)
        self._sending[message.to] = sending
        self._fill_window(sending, now)

    def tick(self, now: float) -> list[tuple[int, bool]]:
        """Repeat lost chunks and end silent streams. Returns (peer, delivered) for each ended
        stream to a peer."""
        for sending in list(self._sending.values()):
            if now - sending.heard_at > SILENCE_SECONDS_MAX:
                self._end(sending, delivered=False)
            elif now - sending.sent_at > RETRY_SECONDS:
                sending.sent_at = now
                for payload in sending.unacknowledged.values():
                    self._send(sending.to, payload)
        receiving = self._receiving
        if receiving is not None and now - receiving.heard_at > SILENCE_SECONDS_MAX:
            self._receiving = None
            self._give_up(receiving)
        outcomes, self._outcomes = self._outcomes, []
        return outcomes

    def _fill_window(self, sending: Sending, now: float) -> None:
        while not sending.exhausted and len(sending.unacknowledged) < WINDOW:
            sending.sent_at = now
            self._send(sending.to, sending.next_chunk(self._chunk_bytes))

    def _handle_reply(self, sender: int, reply: ChunkReply, now: float) -> None:
        sending = self._sending.get(sender)
        if sending is None or sending.stream != reply.stream:
            return
        forgotten = reply.wanted == 0 and 0 not in sending.unacknowledged
        if reply.refused or forgotten:  # 0 = the receiver has restarted
            self._end(sending, delivered=False)
            return
        sending.heard_at = now
        for sequence in [s for s in sending.unacknowledged if s < reply.wanted]:
            del sending.unacknowledged[sequence]
        self._fill_window(sending, now)
        if sending.finished:
            self._end(sending, delivered=True)

    def _end(self, sending: Sending, *, delivered: bool) -> None:
        del self._sending[sending.to]
        sending.snapshot.close()
        self._outcomes.append((sending.to, delivered))

    # -- receiving -----------------------------------------------------------------------------

    def receive(self, sender: int, payload: bytes, now: float) -> None:
        """Handle a message of the bulk channel. `arrived` is set when a snapshot is complete."""
        try:
            frame = _decode(payload)
        except (msgspec.MsgspecError, UnicodeDecodeError):
            return
        if isinstance(frame, ChunkReply):
            self._handle_reply(sender, frame, now)
        else:
            self._handle_chunk(sender, frame, now)

    def take_installer(self) -> Installer:
        """The installer of the received snapshot, which Raft has accepted."""
        assert self.arrived is not None
        arrived, self.arrived = self.arrived, None
        return arrived.installer

    def abandon(self) -> None:
        """Delete the received snapshot, because Raft has declined it."""
        if self.arrived is not None:
            self._give_up(self.arrived)
            self.arrived = None

    def _handle_chunk(self, sender: int, chunk: Chunk, now: float) -> None:
        receiving = self._current(sender, chunk) or self._begin(sender, chunk, now)
        if receiving is None:
            return
        receiving.heard_at = now
        if chunk.sequence == receiving.wanted:
            checksum = checksum_of(chunk.records, receiving.checksum)
            if checksum != chunk.checksum:
                self._refuse(receiving)
                return
            records, partial_value = receiving.complete(chunk)
            try:
                receiving.installer.add(records)
            except QueueFull:
                return  # not acknowledged, so the sender repeats it
            receiving.partial_value = partial_value
            receiving.checksum = checksum
            receiving.wanted += 1
        self._send(sender, _encode(ChunkReply(chunk.stream, receiving.wanted)))
        if chunk.last and receiving.wanted == chunk.sequence + 1:
            self.abandon()  # a newer snapshot replaces one that still waits
            self._receiving, self.arrived = None, receiving
            self._completed = (sender, chunk.stream)

    def _current(self, sender: int, chunk: Chunk) -> Receiving | None:
        receiving = self._receiving
        if receiving and (receiving.sender, receiving.stream) == (sender, chunk.stream):
            return receiving
        return None

    def _begin(self, sender: int, chunk: Chunk, now: float) -> Receiving | None:
        """Start to receive a stream if this is its first chunk. Otherwise reply which chunk is
        expected."""
        message, stream = chunk.message, chunk.stream
        if (sender, stream) == self._completed:
            self._send(sender, _encode(ChunkReply(stream, chunk.sequence + 1)))
            return None
        if chunk.sequence != 0 or message is None or message.sender != sender:
            self._send(sender, _encode(ChunkReply(stream, 0)))
            return None
        receiving = self._receiving
        if receiving is not None:
            if message.term < receiving.message.term:  # from an older leader
                self._send(sender, _encode(ChunkReply(stream, 0, refused=True)))
                return None
            self._give_up(receiving)
        installer = self._new_installer()
        installer.digest = chunk.digest
        self._receiving = Receiving(sender, stream, message, installer, now)
        return self._receiving

    def _refuse(self, receiving: Receiving) -> None:
        self._send(receiving.sender, _encode(ChunkReply(receiving.stream, 0, refused=True)))
        self._give_up(receiving)
        self._receiving = None

    def _give_up(self, receiving: Receiving) -> None:
        with suppress(QueueFull):  # the next start deletes all unused generations
            receiving.installer.abandon()


def checksum_of(records: Records, checksum: int) -> int:
    """Continue a CRC-32 over keys and values."""
    return crc32(b"".join(chain.from_iterable(records)), checksum)

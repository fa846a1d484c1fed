"""The frame format between members: a fixed header, then the payload.

An *incarnation* is one process of a member, identified by a random number. A frame names its sender
and receiver and the incarnations of both. A member refuses frames meant for an earlier incarnation.
No field is used before the checksum over header and payload is verified. The payload is opaque.

    offset  0  magic 4s | version u8 | channel u8 | flags u16, all zero
            8  cluster | sender | to | incarnation | to_incarnation          5 × u64
           48  sequence u64 | 16 reserved bytes
           72  length u32 | crc u32 (CRC-32 of bytes 0–75 and of the payload)
           80  payload

All numbers are little-endian, because both ends are on one host. The checksum is zlib's CRC-32: the
standard library computes it at 7 GB/s, and CRC-32C would need another dependency.

`sequence` increases with every frame of a sender, so that a channel delivers in order and at most
once.
"""

from __future__ import annotations

from enum import IntEnum, StrEnum
from struct import Struct as Layout
from typing import Final
from zlib import crc32

import msgspec

MAGIC: Final = b"cncl"
VERSION: Final = 1

_PREFIX: Final = Layout("<4sBBxxQQQQQ")
_TAIL: Final = Layout("<Q16xI")
_CRC: Final = Layout("<I")
_HEADER: Final = Layout("<4sBBHQQQQQQ16xII")
HEADER_BYTES: Final = _HEADER.size
_CRC_OFFSET: Final = HEADER_BYTES - _CRC.size

_IDENTITY: Final = Layout("<cQQQQQ")
_IDENTITY_MARK: Final = b"C"


class Channel(IntEnum):
    """The kinds of traffic. Each has its own queue and its own order.

    Otherwise, heartbeats would wait behind snapshots, and the delay could cause an election.
    """

    CONTROL = 0
    """Periodic heartbeats, votes, transfers: read first. Through ZeroMQ."""
    APPEND = 1
    """The log, and all that a client waits for. Through shared memory, if the peer has a ring."""
    BULK = 2
    """Snapshot chunks. Through ZeroMQ."""


_CHANNELS: Final = len(Channel)


class Rejection(StrEnum):
    """Why a received message was dropped. Label of its counter."""

    SHORT = "short"
    MAGIC = "magic"
    VERSION = "version"
    CHANNEL = "channel"
    FLAGS = "flags"
    LENGTH = "length"
    CHECKSUM = "checksum"
    IDENTITY = "identity"
    """A connection whose routing ID is not an `Identity`."""
    CLUSTER = "cluster"
    RECIPIENT = "recipient"
    """Meant for another member."""
    SENDER = "sender"
    """From a member that is not a peer."""
    INCARNATION = "incarnation"
    """From an earlier incarnation of its sender, or from an unknown one."""
    PREDECESSOR = "predecessor"
    """Meant for an earlier incarnation of this member."""
    ORDER = "order"
    """Not newer than the last frame of its channel."""


class FrameRejected(Exception):
    """A message that is not a valid frame for this member. Drop it and count the reason."""

    def __init__(self, reason: Rejection) -> None:
        """`reason` is the label of its counter."""
        super().__init__(reason.value)
        self.reason = reason


class Frame(msgspec.Struct, frozen=True, gc=False):
    """A message with a correct checksum. Sender and receiver are not checked yet."""

    channel: int
    cluster: int
    sender: int
    to: int
    incarnation: int
    """The incarnation of the sender."""
    to_incarnation: int
    """The incarnation of the receiver for which the frame is meant."""
    sequence: int
    payload: bytes


class Stamp:
    """Encodes frames from one member to one incarnation of another on one channel.

    The constant part is packed, and its checksum computed, only once.
    """

    __slots__ = ("_prefix", "_prefix_crc")

    def __init__(
        self,
        channel: int,
        cluster: int,
        sender: int,
        to: int,
        incarnation: int,
        to_incarnation: int,
    ) -> None:
        """Set all fields except the payload and the sequence number."""
        self._prefix = _PREFIX.pack(
            MAGIC, VERSION, channel, cluster, sender, to, incarnation, to_incarnation
        )
        self._prefix_crc = crc32(self._prefix)

    def encode(self, payload: bytes, sequence: int) -> bytes:
        """Return the complete frame."""
        tail = _TAIL.pack(sequence, len(payload))
        crc = crc32(payload, crc32(tail, self._prefix_crc))
        return b"".join((self._prefix, tail, _CRC.pack(crc), payload))


def decode(data: bytes) -> Frame:
    """Return the frame in `data`.

    Raises:
        FrameRejected: `data` is not a frame, or damaged.
    """
    if len(data) < HEADER_BYTES:
        raise FrameRejected(Rejection.SHORT)
    (
        magic,
        version,
        channel,
        flags,
        cluster,
        sender,
        to,
        incarnation,
        to_incarnation,
        sequence,
        length,
        crc,
    ) = _HEADER.unpack_from(data)
    if magic != MAGIC:
        raise FrameRejected(Rejection.MAGIC)
    if version != VERSION:
        raise FrameRejected(Rejection.VERSION)
    payload = data[HEADER_BYTES:]
    if length != len(payload):
        raise FrameRejected(Rejection.LENGTH)
    if crc32(payload, crc32(data[:_CRC_OFFSET])) != crc:
        raise FrameRejected(Rejection.CHECKSUM)
    if channel >= _CHANNELS:
        raise FrameRejected(Rejection.CHANNEL)
    if flags:
        raise FrameRejected(Rejection.FLAGS)
    return Frame(channel, cluster, sender, to, incarnation, to_incarnation, sequence, payload)


def flip_bit(data: bytes, bit: int) -> bytes:
    """Return `data` with one bit flipped. `bit` counts from the beginning, modulo the length."""
    byte, place = divmod(bit % (8 * len(data)), 8)
    return data[:byte] + bytes((data[byte] ^ 1 << place,)) + data[byte + 1 :]


class Identity(msgspec.Struct, frozen=True, gc=False):
    """Identifies a connection before its first frame: one incarnation of one member."""

    cluster: int
    member: int
    incarnation: int
    born_ns: int
    """Start time of this incarnation on the host's monotonic clock. It orders the incarnations of a
    member."""
    dial: int = 0
    """Number of the socket within this incarnation. Two sockets never share a routing ID, not even
    while one closes. Otherwise ZeroMQ could replace the new connection by the closing one, which
    then looks connected forever and delivers nothing."""
    address: str = ""
    """Address at which this incarnation listens, "host:port"; "" = derived from its ID."""

    def encode(self) -> bytes:
        """Return the ZeroMQ routing ID. Its first byte is not zero, which is reserved for
        ZeroMQ."""
        numbers = (self.cluster, self.member, self.incarnation, self.born_ns, self.dial)
        return _IDENTITY.pack(_IDENTITY_MARK, *numbers) + self.address.encode()

    @staticmethod
    def decode(data: bytes) -> Identity:
        """Return the identity in `data`.

        Raises:
            FrameRejected: `data` is not an identity.
        """
        address = data[_IDENTITY.size :]
        if len(data) < _IDENTITY.size or data[:1] != _IDENTITY_MARK or not address.isascii():
            raise FrameRejected(Rejection.IDENTITY)
        _, cluster, member, incarnation, born_ns, dial = _IDENTITY.unpack_from(data)
        return Identity(cluster, member, incarnation, born_ns, dial, address.decode())

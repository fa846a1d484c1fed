"""Reads and writes the length-prefixed messages in the DATA of a stream.

    | compressed (8) | length (32) | message ... |

Clients may compress with gzip. Answers are never compressed, which every client accepts.

Source: gRPC over HTTP/2, "Length-Prefixed-Message"; grpc-go rpc_util.go for the error texts.
"""

from __future__ import annotations

import struct
import zlib
from typing import Final

from conclave.transport.grpc.status import Status

PREFIX: Final = struct.Struct(">BI")
PREFIX_BYTES: Final = PREFIX.size
_GZIP: Final = 16
"""Makes zlib expect a gzip header."""


class MessageRefused(Exception):
    """A message that is not accepted. The call ends with this status."""

    def __init__(self, status: Status, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.text = text


class Compressed(bytes):
    """A received message that is still compressed."""

    __slots__ = ()


def inflate(message: Compressed, bytes_max: int) -> bytes:
    """Decompress a message.

    Raises:
        MessageRefused: it is larger than `bytes_max`, or not valid gzip.
    """
    inflater = zlib.decompressobj(wbits=zlib.MAX_WBITS | _GZIP)
    try:
        plain = inflater.decompress(message, bytes_max + 1)
    except zlib.error as error:
        text = f"grpc: failed to decompress the received message: {error}"
        raise MessageRefused(Status.INTERNAL, text) from None
    if len(plain) > bytes_max:
        text = f"grpc: received message after decompression larger than max {bytes_max}"
        raise MessageRefused(Status.RESOURCE_EXHAUSTED, text)
    if not inflater.eof:
        text = "grpc: failed to decompress the received message: unexpected EOF"
        raise MessageRefused(Status.INTERNAL, text)
    return plain


def encode_message(message: bytes) -> bytes:
    """Return the message with its prefix."""
    return PREFIX.pack(0, len(message)) + message


class MessageReader:
    """Splits the bytes of one direction of a call into messages."""

    __slots__ = ("_bytes_max", "_gzip", "_pending")

    def __init__(self, bytes_max: int, *, gzip: bool = False) -> None:
        """`gzip`: messages may be compressed, and are then returned as `Compressed`."""
        self._bytes_max = bytes_max
        self._gzip = gzip
        self._pending = bytearray()

    @property
    def held(self) -> int:
        """Bytes of the incomplete message at the end."""
        return len(self._pending)

    @property
    def missing(self) -> int:
        """Bytes that the incomplete message still needs; 0 = its size is not known yet."""
        if self.held < PREFIX_BYTES:
            return 0
        size: int = PREFIX.unpack_from(self._pending)[1]
        return PREFIX_BYTES + size - self.held

    def add(self, data: bytes) -> list[bytes]:
        """Add received bytes and return the messages that are complete.

        Raises:
            MessageRefused: the next message is too large, or compressed without announcement.
        """
        pending = self._pending
        pending += data
        messages: list[bytes] = []
        position = 0
        while len(pending) - position >= PREFIX_BYTES:
            compressed, size = PREFIX.unpack_from(pending, position)
            self._check_prefix(compressed, size)
            start = position + PREFIX_BYTES
            if start + size > len(pending):
                break
            kind = Compressed if compressed else bytes
            messages.append(kind(pending[start : start + size]))
            position = start + size
        del pending[:position]
        return messages

    def _check_prefix(self, compressed: int, size: int) -> None:
        if compressed and not self._gzip:
            text = "grpc: compressed flag set with identity or empty encoding"
            raise MessageRefused(Status.INTERNAL, text)
        if size > self._bytes_max:
            text = f"grpc: received message larger than max ({size} vs. {self._bytes_max})"
            raise MessageRefused(Status.RESOURCE_EXHAUSTED, text)

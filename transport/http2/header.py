"""Compresses and decompresses header blocks (HPACK), with a cache for repeated blocks.

A gRPC client sends the same few header lists again and again. Once their fields are in the dynamic
table, the compressed block is the same each time, and it keeps its meaning until the table changes.
So the decoder caches block → headers, and the encoder headers → block. Both clear their cache when
their table changes. A cached block costs 0.1 µs, a decoded one 5-20 µs.

The tables and the Huffman code come from `hpack`. The loop over a block is implemented here,
because the cache needs to know whether the table changed, and because hpack logs every field.

Source: RFC 7541; RFC 9113 §8.2, §8.3 for malformed header lists.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Final

from hpack import Encoder, HPACKError
from hpack.huffman_table import decode_huffman
from hpack.table import HeaderTable

from conclave.transport.http2.errors import ConnectionViolation, ErrorCode
from conclave.transport.http2.event import Headers
from conclave.transport.http2.huffman import decode_ahead, read_integer

_TABLE_BYTES: Final = 4096
"""Size of the dynamic tables in both directions. The default, so SETTINGS need not announce it."""
_CACHED_BLOCKS_MAX: Final = 64
_CACHED_BLOCK_BYTES_MAX: Final = 1024
_RESIZE_BYTES_MAX: Final = 256
"""New table sizes at the start of a block. An encoder needs at most two (RFC 7541 §4.2)."""
_BOMB_FACTOR: Final = 8
"""A header list that exceeds its limit by this factor ends the connection."""
_FIELD_OVERHEAD_BYTES: Final = 32
_FIELDS_MAX: Final = 4_096
"""Fields of one block, which are decoded and checked in one step."""
_INVALID: Final = "invalid HPACK encoding"

_INDEXED_NAMES: Final = frozenset(
    b":method :scheme :path :authority :status te user-agent content-type grpc-accept-encoding"
    b" grpc-status hasleader client-api-version".split()
)
"""Fields with few different values. Others, such as timeouts and tokens, would replace the useful
entries of the table."""

_NAME: Final = re.compile(rb":?[!#$%&'*+\-.^_`|~0-9a-z]+")
_BAD_VALUE: Final = re.compile(rb"[\x00\r\n]|\A[ \t]|[ \t]\Z")
_CONNECTION_FIELDS: Final = frozenset(
    (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
)
_REMEMBERED_FIELDS_MAX: Final = 1024
_REMEMBERED_BYTES_MAX: Final = _TABLE_BYTES
"""A field of the table costs its sender one byte, so checking it again has to be cheap."""
_REQUEST_PSEUDO: Final = frozenset((b":method", b":scheme", b":path", b":authority"))


class HeaderDecoder:
    """Decodes the header blocks of one connection. It must get all of them, in order."""

    def __init__(self, list_bytes_max: int) -> None:
        self._table = HeaderTable()
        self._table.maxsize = _TABLE_BYTES
        self._list_bytes_max = list_bytes_max
        self._bomb_bytes = _BOMB_FACTOR * list_bytes_max
        self.string_bytes_max = max(list_bytes_max, 4 * _TABLE_BYTES)
        self._strings: Mapping[int, bytes] | None = None
        self._table_changed = False
        self._cache: dict[bytes, Headers] = {}
        self.heads: dict[bytes, Headers] = {}
        """Blocks that are well-formed as the first block of a stream. Valid until the next
        `decode`."""
        self.tails: dict[bytes, Headers] = {}
        """Blocks that are well-formed as trailers."""

    def decode(self, block: bytes, strings: Mapping[int, bytes] | None = None) -> Headers | None:
        """Decompress one block; None = the list is too large, but the connection can continue.

        `strings` are those of `Block`.

        Raises:
            ConnectionViolation: the block is not HPACK (COMPRESSION_ERROR), or far too large to be
                decoded completely (ENHANCE_YOUR_CALM). The table is invalid afterwards.
        """
        headers = self._cache.get(block)
        if headers is not None:
            return headers
        self._table_changed = False
        self._strings = strings
        try:
            headers = self._decode_fields(block)
        except (HPACKError, IndexError) as error:
            raise ConnectionViolation(ErrorCode.COMPRESSION_ERROR, _INVALID) from error
        self._strings = None
        self._update_cache(block, headers)
        return headers

    def admit_head(self, block: bytes) -> None:
        """Record that the last decoded block is well-formed as the first block of a stream."""
        if block in self._cache:
            self.heads[block] = self._cache[block]

    def admit_tail(self, block: bytes) -> None:
        """Record that the last decoded block is well-formed as trailers."""
        if block in self._cache:
            self.tails[block] = self._cache[block]

    def _update_cache(self, block: bytes, headers: Headers | None) -> None:
        if self._table_changed or len(self._cache) >= _CACHED_BLOCKS_MAX:
            self._cache.clear()
            self.heads.clear()
            self.tails.clear()
        if headers and not self._table_changed and len(block) <= _CACHED_BLOCK_BYTES_MAX:
            self._cache[block] = headers

    def _decode_fields(self, block: bytes) -> Headers | None:
        fields: list[tuple[bytes, bytes]] = []
        position, size, end = 0, 0, len(block)
        left = min(self._list_bytes_max // _FIELD_OVERHEAD_BYTES, _FIELDS_MAX)
        table = self._table
        while position < end:
            octet = block[position]
            if 0x80 < octet < 0xFF:  # nearly all fields, so decoded without a call
                field = table.get_by_index(octet & 0x7F)
                position += 1
            elif octet & 0x80:
                index, position = read_integer(block, position, 0x7F)
                field = table.get_by_index(index)
            elif octet & 0x40:
                field, position = self._literal(block, position, 0x3F)
                table.add(*field)
                self._table_changed = True
            elif octet & 0x20:
                position = self._resize(block, position, bool(fields))
                continue
            else:
                field, position = self._literal(block, position, 0x0F)
            size += len(field[0]) + len(field[1]) + _FIELD_OVERHEAD_BYTES
            left -= 1
            if left < 0 or size > self._bomb_bytes:
                raise ConnectionViolation(ErrorCode.ENHANCE_YOUR_CALM, "header list far too large")
            if size <= self._list_bytes_max:
                fields.append(field)
        return tuple(fields) if size <= self._list_bytes_max else None

    def _literal(self, block: bytes, position: int, mask: int) -> tuple[tuple[bytes, bytes], int]:
        index, position = read_integer(block, position, mask)
        if index:
            name = self._table.get_by_index(index)[0]
        else:
            name, position = self._string(block, position)
        value, position = self._string(block, position)
        return (name, value), position

    def _string(self, block: bytes, position: int) -> tuple[bytes, int]:
        """Read a string literal (RFC 7541 §5.2). Returns it and the position after it.

        A string that exceeds the limit of a whole list stays compressed: decoding is slow, and
        neither the list nor the table has space for it.
        """
        huffman = block[position] & 0x80
        length, position = read_integer(block, position, 0x7F)
        end = position + length
        if end > len(block):
            raise HPACKError
        raw = block[position:end]
        if huffman and length <= self.string_bytes_max:
            raw = self._strings[position] if self._strings else decode_huffman(raw)
        return raw, end

    def _resize(self, block: bytes, position: int, late: bool) -> int:
        size, position = read_integer(block, position, 0x1F)
        if late or position > _RESIZE_BYTES_MAX or size > _TABLE_BYTES:
            raise HPACKError
        self._table.maxsize = size
        self._table_changed = True
        return position


class HeaderEncoder:
    """Encodes the header blocks of one connection, in the order in which they are sent.

    Without Huffman coding: on loopback, the extra bytes cost less than the coding.
    """

    def __init__(self) -> None:
        self._encoder = Encoder()
        self._cache: dict[Headers, bytes] = {}

    def resize(self, bytes_max: int) -> None:
        """Apply the peer's SETTINGS_HEADER_TABLE_SIZE, up to `_TABLE_BYTES`."""
        size = min(bytes_max, _TABLE_BYTES)
        if size != self._encoder.header_table_size:  # otherwise hpack omits the previous change
            self._encoder.header_table_size = size
            self._cache.clear()

    def encode(self, headers: Headers) -> bytes:
        """Compress a header list. Send the block before the next one is encoded."""
        block = self._cache.get(headers)
        if block is not None:
            return block
        entries = self._encoder.header_table.dynamic_entries
        newest = entries[0] if entries else None
        marked = [(name, value, name not in _INDEXED_NAMES) for name, value in headers]
        block = bytes(self._encoder.encode(marked, huffman=False))
        # A field larger than the table empties it (RFC 7541 §4.4).
        inserted = (entries[0] if entries else None) is not newest
        if inserted or len(self._cache) >= _CACHED_BLOCKS_MAX:
            self._cache.clear()
        elif not any(sensitive for _, _, sensitive in marked):
            self._cache[headers] = block
        return block


def request_error(headers: Headers) -> str:
    """Return why the header list of a request is malformed; "" if it is not."""
    fault = _fields_error(headers, _REQUEST_PSEUDO)
    if fault:
        return fault
    pseudo = {name: value for name, value in headers if name.startswith(b":")}
    if not (pseudo.get(b":method") and pseudo.get(b":scheme") and pseudo.get(b":path")):
        return "a required pseudo-header is missing"
    return ""


def response_error(headers: Headers) -> str:
    """Return why the header list of a response is malformed; "" if it is not."""
    fault = _fields_error(headers, frozenset((b":status",)))
    if fault:
        return fault
    status = headers[0][1] if headers and headers[0][0] == b":status" else b""
    return "" if len(status) == 3 and status.isdigit() else ":status is missing"


def trailers_error(headers: Headers) -> str:
    """Return why trailers are malformed; "" if they are not."""
    return _fields_error(headers, frozenset())


@lru_cache(_REMEMBERED_FIELDS_MAX)
def _is_clean(name: bytes, value: bytes) -> bool:
    """Whether a field has only allowed characters. Cached, because nearly all fields are
    repeated."""
    return bool(_NAME.fullmatch(name)) and not _BAD_VALUE.search(value)


def _fields_error(headers: Headers, pseudo_allowed: frozenset[bytes]) -> str:
    seen: set[bytes] = set()
    regular = False
    for name, value in headers:
        short = len(name) + len(value) <= _REMEMBERED_BYTES_MAX
        if not (_is_clean(name, value) if short else _is_clean.__wrapped__(name, value)):
            return "invalid characters in a header name or value"
        if name.startswith(b":"):
            if regular or name in seen or name not in pseudo_allowed:
                return "misplaced, duplicate or unknown pseudo-header"
            seen.add(name)
            continue
        regular = True
        if name in _CONNECTION_FIELDS or (name == b"te" and value != b"trailers"):
            return "connection-specific header not allowed"
    return ""


class Block:
    """A header block whose CONTINUATION frames are still arriving."""

    __slots__ = ("_bytes", "_decoding", "_frames", "end_stream", "stream_id", "strings")

    def __init__(self, stream_id: int, end_stream: bool) -> None:
        self.stream_id = stream_id
        self.end_stream = end_stream
        self.strings: dict[int, bytes] = {}
        """The decoded Huffman strings of a block with several frames, by position."""
        self._bytes = bytearray()
        self._decoding: Iterator[None] | None = None
        self._frames = 0

    def add(self, piece: bytes, bytes_max: int, frames_max: int, string_bytes_max: int) -> None:
        """Add the fragment of one frame.

        Raises:
            ConnectionViolation: the block is too large, has too many frames, or is not HPACK.
        """
        self._bytes += piece
        self._frames += 1
        if len(self._bytes) > bytes_max or self._frames > frames_max:
            raise ConnectionViolation(ErrorCode.ENHANCE_YOUR_CALM, "header block too large")
        if self._frames == 2:
            self._decoding = decode_ahead(self._bytes, self.strings, string_bytes_max)
        if self._decoding is not None:
            try:
                next(self._decoding)
            except HPACKError as error:
                raise ConnectionViolation(ErrorCode.COMPRESSION_ERROR, _INVALID) from error

    def whole(self) -> bytes:
        """Return the complete block after its last frame."""
        return bytes(self._bytes)

"""Decodes the Huffman strings of a long header block while its frames arrive.

Decoding them takes half a second per MiB, which is too long for one step at the end of the block.
The state machine is that of `hpack`. Source: RFC 7541 §5 and §6.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import Final

from hpack import HPACKError
from hpack.huffman_table import HUFFMAN_COMPLETE, HUFFMAN_EMIT_SYMBOL, HUFFMAN_FAIL, HUFFMAN_TABLE

_INTEGER_SHIFT_MAX: Final = 28
"""Five continuation bytes of 7 bits each, which is enough for any 32-bit integer."""


def decode_ahead(block: bytearray, strings: dict[int, bytes], bytes_max: int) -> Iterator[None]:
    """Add each Huffman string of at most `bytes_max` to `strings`, by its position. Each step goes
    to the current end of `block`, to which the caller appends.

    Raises:
        HPACKError: the block is malformed.
    """
    position = 0
    while True:
        while position >= len(block):
            yield
        octet = block[position]
        mask = 0x7F if octet & 0x80 else 0x3F if octet & 0x40 else 0x1F if octet & 0x20 else 0x0F
        index, position = yield from _awaited_integer(block, position, mask)
        if mask in (0x7F, 0x1F):  # an indexed field, or a new size of the table
            continue
        for _ in range(1 if index else 2):
            length, start = yield from _awaited_integer(block, position, 0x7F)
            if block[position] & 0x80 and length <= bytes_max:
                strings[start] = yield from _awaited_string(block, start, length)
            position = start + length


def read_integer(block: bytes | bytearray, position: int, mask: int) -> tuple[int, int]:
    """Read a prefixed integer (RFC 7541 §5.1). Returns it and the position after it."""
    number = block[position] & mask
    position += 1
    if number != mask:
        return number, position
    shift = 0
    while True:
        octet = block[position]
        position += 1
        number += (octet & 0x7F) << shift
        if octet < 0x80:
            return number, position
        shift += 7
        if shift > _INTEGER_SHIFT_MAX:
            raise HPACKError


def _awaited_integer(
    block: bytearray, position: int, mask: int
) -> Generator[None, None, tuple[int, int]]:
    while True:
        try:
            return read_integer(block, position, mask)
        except IndexError:
            pass
        yield


def _awaited_string(block: bytearray, start: int, length: int) -> Generator[None, None, bytes]:
    state, flags, decoded = 0, HUFFMAN_COMPLETE, bytearray()
    for position in range(start, start + length):
        while position >= len(block):
            yield
        for half in divmod(block[position], 16):
            state, flags, symbol = HUFFMAN_TABLE[16 * state + half]
            if flags & HUFFMAN_FAIL:
                raise HPACKError
            if flags & HUFFMAN_EMIT_SYMBOL:
                decoded.append(symbol)
    if not flags & HUFFMAN_COMPLETE:
        raise HPACKError
    return bytes(decoded)

"""The layout of bbolt's pages. All numbers are little-endian.

    page      id u64 │ flags u16 │ count u16 │ overflow u32 │ elements … │ keys and values …
    leaf      flags u32 │ position u32 │ key bytes u32 │ value bytes u32
    branch    position u32 │ key bytes u32 │ child u64
    bucket    root u64 │ sequence u64 [│ a page, if root is 0: the bucket is inline]
    meta      magic u32 │ version u32 │ page bytes u32 │ flags u32 │ bucket │ freelist u64 │
              pages u64 │ transaction u64 │ FNV-1a of all before u64

A position counts from the first byte of its element. Content longer than one page continues in the
`overflow` pages that follow.
"""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

BRANCH: Final = 0x01
LEAF: Final = 0x02
META: Final = 0x04
FREELIST: Final = 0x10

IS_BUCKET: Final = 0x01
"""Flag of a leaf element whose value is a bucket header."""

MAGIC: Final = 0xED0CDAED
VERSION: Final = 2

HEADER: Final = Struct("<QHHI")
LEAF_ELEMENT: Final = Struct("<IIII")
BRANCH_ELEMENT: Final = Struct("<IIQ")
BUCKET: Final = Struct("<QQ")
_META: Final = Struct("<IIIIQQQQQ")
_CHECKSUM: Final = Struct("<Q")

PAGE_BYTES_MIN, PAGE_BYTES_MAX = 1 << 9, 1 << 16
META_BYTES: Final = HEADER.size + _META.size + _CHECKSUM.size

_FNV_OFFSET: Final = 0xCBF29CE484222325
_FNV_PRIME: Final = 0x100000001B3


class Meta(NamedTuple):
    """The content of a meta page."""

    page_bytes: int
    root: int
    """Page of the root bucket."""
    freelist: int
    pages: int
    """The first page ID that is not in use."""
    transaction: int

    @property
    def used_bytes(self) -> int:
        """The end of the last page in use."""
        return self.pages * self.page_bytes


def encode_meta(meta: Meta, page: int) -> bytes:
    """The first bytes of the meta page with the ID `page`."""
    body = _META.pack(
        MAGIC,
        VERSION,
        meta.page_bytes,
        0,
        meta.root,
        0,
        meta.freelist,
        meta.pages,
        meta.transaction,
    )
    return HEADER.pack(page, META, 0, 0) + body + _CHECKSUM.pack(_fnv1a(body))


def decode_meta(raw: bytes) -> Meta | None:
    """The inverse of `encode_meta`; None if `raw` is not an intact meta page of this format."""
    if len(raw) < META_BYTES:
        return None
    body = raw[HEADER.size : HEADER.size + _META.size]
    (checksum,) = _CHECKSUM.unpack_from(raw, HEADER.size + _META.size)
    magic, version, page_bytes, _, root, _, freelist, pages, transaction = _META.unpack(body)
    if (magic, version) != (MAGIC, VERSION) or checksum != _fnv1a(body):
        return None
    return Meta(page_bytes, root, freelist, pages, transaction)


def _fnv1a(data: bytes) -> int:
    """The 64-bit FNV-1a hash."""
    value = _FNV_OFFSET
    for byte in data:
        value = (value ^ byte) * _FNV_PRIME & 0xFFFF_FFFF_FFFF_FFFF
    return value

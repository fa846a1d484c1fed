"""Reads the buckets of a bbolt file and their items in order.

A snapshot is input from outside, so every page is checked before use: it has the expected ID, its
elements lie within it, keys ascend, and no page is visited twice. A damaged file cannot cause an
endless loop or a read out of bounds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, starmap, tee

from conclave.chunks import CHUNK_BYTES
from conclave.store.bolt.page import (
    BRANCH,
    BRANCH_ELEMENT,
    BUCKET,
    HEADER,
    IS_BUCKET,
    LEAF,
    LEAF_ELEMENT,
    META_BYTES,
    PAGE_BYTES_MAX,
    PAGE_BYTES_MIN,
    Meta,
    decode_meta,
)
from conclave.store.errors import Damaged

Item = tuple[bytes, bytes]
"""Key and value of a leaf element."""
Columns = tuple[list[bytes], list[bytes]]
"""The keys of some items, and their values."""
REPORT_BYTES = 1 << 20


class BoltReader:
    """Reads one file, given as bytes or a memory map that must not change meanwhile."""

    def __init__(self, content: bytes | memoryview) -> None:
        """Find the newer intact meta page.

        Raises:
            Damaged: there is none, or the file is shorter than its meta page says.
        """
        self._content = memoryview(content)
        self._meta = newest_meta(content)
        self.used_bytes = used = self._meta.used_bytes
        if used > len(content):
            raise Damaged(f"the file is truncated: it has {len(content)} of {used} bytes")

    def buckets(self) -> list[bytes]:
        """The names of all buckets, in order.

        Raises:
            Damaged: a page is invalid.
        """
        return list(self._root())

    def items(
        self, bucket: bytes, on_progress: Callable[[int], None] = lambda _: None
    ) -> Iterator[Item]:
        """Keys and values of one bucket in key order; none if there is no such bucket.

        Args:
            on_progress: called from time to time with the bytes that were read.

        Raises:
            Damaged: a page is invalid. The items before it are correct.
        """
        return chain.from_iterable(starmap(zip, self.chunks(bucket, on_progress)))

    def chunks(
        self, bucket: bytes, on_progress: Callable[[int], None] = lambda _: None
    ) -> Iterator[Columns]:
        """As `items`, for about `CHUNK_BYTES` of pages at a time. No chunk is empty."""
        header = self._root().get(bucket)
        if header is None:
            return
        if len(header) < BUCKET.size:
            raise Damaged("a bucket's header is too short")
        root, _ = BUCKET.unpack_from(header)
        inline = header[BUCKET.size :]
        leaves = (
            self._leaves(root, on_progress)
            if root
            else [(inline, _header(inline, LEAF, "an inline bucket"))]
        )
        yield from _chunks_of(leaves)

    def last_up_to(self, bucket: bytes, key: bytes) -> Item | None:
        """The last item of a bucket whose key is not greater than `key`. It reads one leaf.

        Raises:
            Damaged: a page is invalid.
        """
        header, seen = self._root().get(bucket, b""), set[int]()
        number = BUCKET.unpack_from(header)[0] if len(header) >= BUCKET.size else 0
        items = () if number else self.items(bucket)
        while number:
            if number in seen:
                raise Damaged(f"page {number} is used twice")
            seen.add(number)
            page, flags, count = self._page(number)
            if flags == LEAF:
                items, number = _items_of([(page, count)]), 0
            else:
                number = _child_for(page, count, key)
        return max((item for item in items if item[0] <= key), default=None)

    def _root(self) -> dict[bytes, bytes]:
        """The headers of the buckets, by name."""
        leaves, again = tee(self._leaves(self._meta.root, lambda _: None))
        flags = (element[0] for leaf in again for element in _elements(*leaf))
        flagged = zip(_items_of(leaves), flags, strict=True)
        return dict(item for item, flag in flagged if flag & IS_BUCKET)

    def _leaves(self, root: int, on_progress: Callable[[int], None]) -> Iterator[tuple[bytes, int]]:
        """The leaves below a page, with their counts."""
        stack, seen = [root], set[int]()
        read_bytes = reported_bytes = 0
        while stack:
            number = stack.pop()
            if number in seen:
                raise Damaged(f"page {number} is used twice")
            seen.add(number)
            page, flags, count = self._page(number)
            read_bytes += len(page)
            if read_bytes - reported_bytes >= REPORT_BYTES:
                on_progress(reported_bytes := read_bytes)
            if flags == BRANCH:
                stack += reversed(_branch(page, count))
            else:
                yield page, count

    def _page(self, number: int) -> tuple[bytes, int, int]:
        """A page with its overflow pages, its flags and its count."""
        size = self._meta.page_bytes
        if not 2 <= number < self._meta.pages:
            raise Damaged(f"page {number} does not exist")
        start = number * size
        found, flags, count, overflow = HEADER.unpack_from(self._content, start)
        if found != number or flags not in (BRANCH, LEAF):
            raise Damaged(f"page {number} has an invalid ID or type")
        if number + overflow >= self._meta.pages:
            raise Damaged(f"page {number} extends beyond the file")
        return self._content[start : start + (1 + overflow) * size].tobytes(), flags, count


def newest_meta(content: bytes | memoryview) -> Meta:
    """The newer intact meta page, from the beginning of a file. The page size is in the meta pages,
    so the second one is searched at every possible size.

    Raises:
        Damaged: there is none.
    """
    found = []
    first = decode_meta(bytes(content[:META_BYTES]))
    sizes = [1 << bits for bits in range(9, 17)]
    if first is not None:
        found.append(first)
        sizes = [first.page_bytes]
    for size in sizes:
        meta = decode_meta(bytes(content[size : size + META_BYTES]))
        if meta is not None and meta.page_bytes == size:
            found.append(meta)
    found = [meta for meta in found if PAGE_BYTES_MIN <= meta.page_bytes <= PAGE_BYTES_MAX]
    if not found:
        raise Damaged("not a bbolt file, or its meta pages are corrupt")
    return max(found, key=lambda meta: meta.transaction)


def _header(page: bytes, wanted: int, what: str) -> int:
    if len(page) < HEADER.size:
        raise Damaged(f"{what} is too short")
    _, flags, count, _ = HEADER.unpack_from(page)
    if flags != wanted:
        raise Damaged(f"{what} has an invalid type")
    return int(count)


def _items_of(leaves: Iterable[tuple[bytes, int]]) -> Iterator[Item]:
    return chain.from_iterable(starmap(zip, _chunks_of(leaves)))


def _chunks_of(leaves: Iterable[tuple[bytes, int]]) -> Iterator[Columns]:
    """The items of consecutive leaves."""
    keys: list[bytes] = []
    values: list[bytes] = []
    last, size, element_bytes = None, 0, LEAF_ELEMENT.size
    for page, count in leaves:
        element, page_bytes = HEADER.size, len(page)
        for _, position, key_bytes, value_bytes in _elements(page, count):
            start = element + position
            middle = start + key_bytes
            end = middle + value_bytes
            if end > page_bytes:
                raise Damaged("a value extends beyond its page")
            key = page[start:middle]
            if last is not None and key <= last:
                raise Damaged(f"keys are out of order in page {HEADER.unpack_from(page)[0]}")
            keys.append(last := key)
            values.append(page[middle:end])
            element += element_bytes
        size += page_bytes
        if size >= CHUNK_BYTES and keys:
            yield keys, values
            keys, values, size = [], [], 0
    if keys:
        yield keys, values


def _elements(page: bytes, count: int) -> Iterator[tuple[int, ...]]:
    end = HEADER.size + count * LEAF_ELEMENT.size
    if end > len(page):
        raise Damaged("a page is too short for its elements")
    return LEAF_ELEMENT.iter_unpack(page[HEADER.size : end])


def _branch(page: bytes, count: int) -> list[int]:
    end = HEADER.size + count * BRANCH_ELEMENT.size
    if not count or end > len(page):
        raise Damaged("a page is too short for its elements")
    starts = range(HEADER.size, end, BRANCH_ELEMENT.size)
    return [BRANCH_ELEMENT.unpack_from(page, start)[2] for start in starts]


def _child_for(page: bytes, count: int, key: bytes) -> int:
    """The last child of a branch whose first key is not greater than `key`, else the first."""
    children = _branch(page, count)
    for index in reversed(range(1, count)):
        element = HEADER.size + index * BRANCH_ELEMENT.size
        position, key_bytes, _ = BRANCH_ELEMENT.unpack_from(page, element)
        if page[element + position : element + position + key_bytes] <= key:
            return children[index]
    return children[0]

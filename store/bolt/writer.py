"""Writes a bbolt file in one pass over sorted items.

Leaves and branches are written as they fill up, so only one page of each level stays in memory,
and no call takes long. `close` writes the meta pages at the start of the file; until then the file
is not valid.

Pages are filled completely. bbolt itself leaves half of each free, and splits pages when it needs
to.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Final, Protocol

from conclave.store.bolt.page import (
    BRANCH,
    BRANCH_ELEMENT,
    BUCKET,
    FREELIST,
    HEADER,
    IS_BUCKET,
    LEAF,
    LEAF_ELEMENT,
    Meta,
    encode_meta,
)
from conclave.store.errors import InvariantViolated, check

PAGE_BYTES: Final = 4096
_META_PAGES: Final = 2
HEAD_BYTES: Final = _META_PAGES * PAGE_BYTES
"""The size of the meta pages."""

Child = tuple[bytes, int]
"""The first key below a page, and the ID of the page."""


class Output(Protocol):
    """A file. The writer fills it in order from `HEAD_BYTES` on, and then from 0 on."""

    def seek(self, offset: int, /) -> object: ...

    def write(self, data: bytes, /) -> object: ...

    def flush(self) -> object: ...


class _Branch:
    def __init__(self) -> None:
        self.children: list[Child] = []
        self.size = HEADER.size


class BoltWriter:
    """Writes one file: `begin`, then `add` or `take`, for each bucket; then `close`. The
    items of a bucket come in ascending order."""

    def __init__(self, file: Output) -> None:
        """Write to `file`, which must be empty and seekable. It is not closed."""
        self._file = file
        self._next_page = _META_PAGES
        self._buckets: list[tuple[bytes, int]] = []
        self._name = b""
        self._leaf: list[tuple[bytes, bytes]] = []
        self._leaf_bytes = HEADER.size
        self._flags = 0
        self._branches: list[_Branch] = []
        """The unwritten branch of each level, from the lowest."""
        self._last: bytes | None = None
        file.seek(HEAD_BYTES)

    def begin(self, name: bytes) -> None:
        """End the current bucket and begin the next one."""
        self._end_bucket()
        check(name not in dict(self._buckets), "a bucket must be written once", name)
        self._name = name

    def add(self, key: bytes, value: bytes) -> None:
        """Add an item to the current bucket."""
        self.take([(key, value)])

    def take(self, items: Iterable[tuple[bytes, bytes]], bytes_max: float = inf) -> bool:
        """Add items to the current bucket, until the file has grown by `bytes_max`. Returns False
        if there was none."""
        check(bool(self._name), "an item outside of a bucket")
        before = self._last
        self._fill_leaves(items, self._next_page + bytes_max / PAGE_BYTES)
        return self._last != before

    @property
    def size(self) -> int:
        """Bytes of the pages that are written."""
        return self._next_page * PAGE_BYTES

    def close(self) -> int:
        """End the last bucket and complete the file. Returns its size in bytes."""
        self._end_bucket()
        self._flags = IS_BUCKET
        self._fill_leaves((name, BUCKET.pack(root, 0)) for name, root in sorted(self._buckets))
        root = self._end_tree()
        freelist = self._write_page(FREELIST, 0, b"")
        for page in range(_META_PAGES):
            meta = Meta(PAGE_BYTES, root, freelist, self._next_page, transaction=page)
            self._file.seek(page * PAGE_BYTES)
            self._file.write(encode_meta(meta, page).ljust(PAGE_BYTES, b"\0"))
        self._file.flush()
        return self.size

    def _end_bucket(self) -> None:
        if self._name:
            self._buckets.append((self._name, self._end_tree()))
            self._name = b""

    def _fill_leaves(self, items: Iterable[tuple[bytes, bytes]], page_max: float = inf) -> None:
        leaf, used, last = self._leaf, self._leaf_bytes, self._last
        element_bytes = LEAF_ELEMENT.size
        for item in items:
            key, value = item
            if last is not None and key <= last:
                raise InvariantViolated(f"items must be in order: {key!r}")
            size = element_bytes + len(key) + len(value)
            used += size
            if used > PAGE_BYTES and leaf:
                self._write_leaf()
                used = HEADER.size + size
            leaf.append(item)
            last = key
            if self._next_page > page_max:
                break
        self._leaf_bytes, self._last = used, last

    def _end_tree(self) -> int:
        """Write the rest of a bucket and return the ID of its root page."""
        if self._leaf or not self._branches:
            self._write_leaf()
        level = 0
        while level + 1 < len(self._branches) or len(self._branches[level].children) > 1:
            self._end_branch(level)
            level += 1
        ((_, root),) = self._branches[level].children
        self._branches, self._last = [], None
        return root

    def _write_leaf(self) -> None:
        items, flags = self._leaf, self._flags
        pack, element_bytes = LEAF_ELEMENT.pack, LEAF_ELEMENT.size
        elements: list[bytes] = []
        data: list[bytes] = []
        position = element_bytes * len(items)
        for item in items:
            key_bytes, value_bytes = len(item[0]), len(item[1])
            elements.append(pack(flags, position, key_bytes, value_bytes))
            data += item
            position += key_bytes + value_bytes - element_bytes
        page = self._write_page(LEAF, len(items), b"".join(elements + data))
        self._add_child(0, (items[0][0] if items else b"", page))
        items.clear()
        self._leaf_bytes = HEADER.size

    def _add_child(self, level: int, child: Child) -> None:
        if level == len(self._branches):
            self._branches.append(_Branch())
        branch, more = self._branches[level], BRANCH_ELEMENT.size + len(child[0])
        # bbolt panics at a deletion below a branch with one child (node.go, rebalance). So the full
        # branch keeps at least two, and the next one begins with two.
        if len(branch.children) > 2 and branch.size + more > PAGE_BYTES:
            moved = branch.children.pop()
            self._end_branch(level)
            self._add_child(level, moved)
            branch = self._branches[level]
        branch.children.append(child)
        branch.size += more

    def _end_branch(self, level: int) -> None:
        full, self._branches[level] = self._branches[level], _Branch()
        self._add_child(level + 1, self._write_branch(full.children))

    def _write_branch(self, children: list[Child]) -> Child:
        elements: list[bytes] = []
        position = BRANCH_ELEMENT.size * len(children)
        for key, page in children:
            elements.append(BRANCH_ELEMENT.pack(position, len(key), page))
            position += len(key) - BRANCH_ELEMENT.size
        content = b"".join(elements) + b"".join([key for key, _ in children])
        return children[0][0], self._write_page(BRANCH, len(children), content)

    def _write_page(self, flags: int, count: int, content: bytes) -> int:
        size = HEADER.size + len(content)
        pages = -(-size // PAGE_BYTES)
        page, self._next_page = self._next_page, self._next_page + pages
        header = HEADER.pack(page, flags, count, pages - 1)
        self._file.write((header + content).ljust(pages * PAGE_BYTES, b"\0"))
        return page

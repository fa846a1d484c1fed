"""Plans the reads that measure a keyspace, and estimates its size from their results. No I/O.

etcd reports the number of keys in an interval, but not their size. The keyspace is therefore
divided into *strata*: intervals with a known number of keys, of which the first few are read.

1. **Divide.** A read from a point inside a stratum to its end yields a new stratum, or shows that
   the stratum ends earlier. Three strata take turns: the one with the most keys, the one with the
   most bytes, and the one with the shortest prefix, which may hide a few large keys.
2. **Sample.** More keys of each stratum are read, until all are read or the budget is spent. Only
   these keys estimate the rest. The first ones would give too little, because step 1 separates the
   large values that it happens to see.

The server counts all keys of an interval for each read. Dividing keeps the intervals short.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Generator
from heapq import heapify, heappop, heappush
from itertools import cycle
from typing import Final, NamedTuple

from conclave.cluster.measurement.prefixes import PREFIX_BYTES_MAX, cut_prefix
from conclave.prefix import common_length

PAGE_KEYS_MAX: Final = 16
FIRST_PAGE_KEYS_MAX: Final = 4
"""For a read at a new place, where the values may have any size."""
PAGE_BYTES: Final = 256 << 10
"""The intended size of a response."""
STRATA_MAX: Final = 400
UNDIVIDED_KEYS: Final = 64
"""A stratum with no more unread keys is divided only if they exceed `PAGE_BYTES`."""
CAREFUL_KEYS: Final = 5_000
"""The prefix of a larger stratum is searched byte by byte. A longer stride saves requests, but may
separate only a few keys, at the price of counting all others."""
DEPTH_MAX: Final = 512
"""Strata are divided only within the first bytes of their keys."""


class Read(NamedTuple):
    """A request for the first keys of an interval."""

    start: bytes
    end: bytes | None
    """None = the interval has no end."""
    limit: int


class Page(NamedTuple):
    """The result of a `Read`."""

    sizes: list[tuple[bytes, int]]
    """Each key, and its size together with its value."""
    unread: int
    """The number of further keys in the interval."""


Plan = Generator[Read, Page, None]


class Stratum:
    """The unread keys between `last`, which has been read, and `end`."""

    def __init__(self, page: Page, end: bytes | None, *, branches: bool = False) -> None:
        self.last = page.sizes[-1][0]
        self.end = end
        self.unread = page.unread
        self.branches = branches
        """Its keys probably differ in the first byte after `prefix`."""
        self.prefix = _shared_prefix(self.last, end)
        """All its keys begin with this."""
        self.largest = max(size for _, size in page.sizes)
        self.first_mean = sum(size for _, size in page.sizes) / len(page.sizes)
        self.sampled_keys = 0
        self.sampled_bytes = 0

    @property
    def unread_bytes(self) -> float:
        mean = self.sampled_bytes / self.sampled_keys if self.sampled_keys else self.first_mean
        return self.unread * mean

    def limit(self, keys_max: int) -> int:
        return max(1, min(keys_max, PAGE_BYTES // self.largest))

    def end_at(self, end: bytes) -> None:
        self.end = end
        self.prefix = _shared_prefix(self.last, end)

    def middle(self) -> bytes | None:
        """The point halfway through the values of the byte after `prefix`; None = there is none."""
        depth = len(self.prefix)
        low = self.last[depth] if depth < len(self.last) else -1
        end = self.end or b""
        high = end[depth] if len(end) > depth and end.startswith(self.prefix) else 256
        return self.prefix + bytes([(low + high) // 2]) if high - low > 1 else None


_TURNS: Final[tuple[Callable[[Stratum], tuple[float, ...]], ...]] = (
    lambda each: (each.unread,),
    lambda each: (each.unread_bytes,),
    lambda each: (-each.prefix.count(b"/"), -len(each.prefix), each.unread),
)


class Strata:
    """The knowledge about one keyspace. A plan may be abandoned at any read."""

    def __init__(self) -> None:
        self._strata: list[Stratum] = []
        self._read_keys = 0
        self._read_sizes: defaultdict[bytes, float] = defaultdict(float)

    @property
    def keys(self) -> int:
        return self._read_keys + sum(each.unread for each in self._strata)

    @property
    def is_estimate(self) -> bool:
        return any(each.unread for each in self._strata)

    @property
    def is_representative(self) -> bool:
        """False if the keys at one place would have to stand for most of the keyspace."""
        half = self.keys / 2
        return all(each.unread <= half for each in self._strata)

    def sizes(self) -> dict[bytes, float]:
        """Bytes by the beginning of the keys. Unread keys count for their stratum's prefix."""
        sizes = self._read_sizes.copy()
        for each in self._strata:
            if each.unread:
                sizes[cut_prefix(each.prefix[:PREFIX_BYTES_MAX])] += each.unread_bytes
        return sizes

    def divide(self) -> Plan:
        """Step 1."""
        page = yield Read(b"\0", None, 1)
        self._add(page, None)
        for turn in cycle(_TURNS):
            large = [
                each
                for each in self._strata
                if each.unread > UNDIVIDED_KEYS or each.unread_bytes > PAGE_BYTES
            ]
            if not large or len(self._strata) >= STRATA_MAX:
                return
            yield from self._divide(max(large, key=turn))

    def sample(self) -> Plan:
        """Step 2. A stratum is sampled in proportion to its keys and to its probable bytes."""
        mean = sum(self.sizes().values()) / max(1, self.keys)

        def entry(index: int) -> tuple[float, int]:
            each = self._strata[index]
            return -each.unread * (each.first_mean + mean) / (each.sampled_keys + 1), index

        queue = [entry(index) for index, each in enumerate(self._strata) if each.unread]
        heapify(queue)
        while queue:
            _, index = heappop(queue)
            stratum = self._strata[index]
            page = yield Read(stratum.last + b"\0", stratum.end, stratum.limit(PAGE_KEYS_MAX))
            self._note(page)
            stratum.unread = page.unread if page.sizes else 0
            for key, size in page.sizes:
                stratum.last, stratum.largest = key, max(stratum.largest, size)
                stratum.sampled_keys += 1
                stratum.sampled_bytes += size
            if stratum.unread:
                heappush(queue, entry(index))

    def _divide(self, stratum: Stratum) -> Plan:
        """Move the end of a stratum forward until there are keys behind it. Empty intervals cost
        the server nothing."""
        stride = 1
        while True:
            depth, following = len(stratum.prefix), stratum.last + b"\0"
            cut = stratum.middle() if stratum.branches and depth < DEPTH_MAX else None
            stratum.branches = cut is not None
            if cut is None and depth < min(len(stratum.last), DEPTH_MAX):
                cut = _successor(stratum.last[: depth + stride])
                stride *= 1 if stratum.unread > CAREFUL_KEYS else 2
            if cut is None or (stratum.end is not None and cut >= stratum.end):
                cut = following
            page = Page([], 0)
            if cut != stratum.end:
                page = yield Read(cut, stratum.end, stratum.limit(FIRST_PAGE_KEYS_MAX))
            self._add(page, stratum.end, branches=True)
            stratum.end_at(cut)
            moved = len(page.sizes) + page.unread
            stratum.unread = 0 if cut == following else max(0, stratum.unread - moved)
            if page.sizes or not stratum.unread:
                return

    def _add(self, page: Page, end: bytes | None, *, branches: bool = False) -> None:
        self._note(page)
        if page.sizes and page.unread:
            self._strata.append(Stratum(page, end, branches=branches))

    def _note(self, page: Page) -> None:
        self._read_keys += len(page.sizes)
        for key, size in page.sizes:
            self._read_sizes[key[:PREFIX_BYTES_MAX]] += size


def _successor(prefix: bytes) -> bytes | None:
    """The first key after all keys with this prefix; None = there is none."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes([kept[-1] + 1]) if kept else None


def _shared_prefix(first: bytes, end: bytes | None) -> bytes:
    """The beginning that all keys from `first` to before `end` have."""
    first = first[:DEPTH_MAX]
    depth = common_length([first, end]) if end else 0
    while depth < len(first):
        after = _successor(first[: depth + 1])
        if after is not None and (end is None or after < end):
            break
        depth += 1
    return first[:depth]

"""Range: selects keys, sorts and filters them, and encodes the response.

    scan ──► filter ──► encode as found                                in key order
                  └───► sort in runs ──► merge ──► encode              in every other order
         └► count the keys beyond the limit

All of it happens in short steps (`node.machine.steps`), because an interval may contain a gigabyte.
The keys of one answer show one moment, whatever is applied in between (`node.machine.moment`).

One oddity of etcd is kept: with a sort target but no sort order, the limit first cuts in key order
(one key later than requested), and only these keys are sorted. Source: etcd
server/etcdserver/txn/range.go.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice

from conclave.node.machine import history
from conclave.node.machine.body import Body, Part, flat
from conclave.node.machine.history import Version
from conclave.node.machine.interval import interval
from conclave.node.machine.moment import Moment
from conclave.node.machine.record import CURRENT, REFERENCE, bounds, create_of, main_of
from conclave.node.machine.sorting import Sorting
from conclave.node.machine.steps import STEP_BYTES, STEP_KEYS, Steps, finish
from conclave.node.machine.view import LiveView, View
from conclave.node.machine.wire import varint
from conclave.node.proto import rpc

_NONE, _DESCEND = rpc.RangeRequest.NONE, rpc.RangeRequest.DESCEND
_BY_KEY = rpc.RangeRequest.KEY
LIMIT_MAX = (1 << 62) - 1
"""Larger limits are reduced to this one, because iterators do not accept `limit + 1` for the
largest int64. No store has that many keys."""
FIRST_KEYS = 32
"""Keys of the first step. The size of their values determines how many follow in the next."""
COUNT_KEYS = 2_000
"""Keys that are counted in one step."""
_MORE = b"\x18\x01"
"""`more = true` in a RangeResponse. The byte 0x20 starts its field `count`."""


class Scan:
    """The versions of an interval, read in steps."""

    __slots__ = ("_pauses", "_versions")

    def __init__(self, versions: Iterator[Version], *, pauses: bool) -> None:
        """`pauses`: they come with pauses, from `history.visible` or from a long change."""
        self._versions = versions
        self._pauses = pauses

    def take(self, count: int) -> Steps[list[Version]]:
        """Read the next versions, fewer than `count` only at the end."""
        if not self._pauses:
            return list(islice(self._versions, count))
        page: list[Version] = []
        while len(page) < count and (version := next(self._versions, None)):
            if version[1]:
                page.append(version)
            else:
                yield
        return page

    def count_rest(self) -> Steps[int]:
        """Count the versions that were not read."""
        total = 0
        while page := (yield from self.take(COUNT_KEYS)):
            total += len(page)
            yield
        return total


def range_body(view: LiveView, request: rpc.RangeRequest, revision: int) -> bytes:
    """Return the RangeResponse without its header, read at once. Arguments as in `read`."""
    if not request.range_end and _is_latest(request, revision):
        return _one_key(view, request)
    return b"".join(flat(finish(read(Moment(view), request, revision))))


def read(
    view: Moment, request: rpc.RangeRequest, revision: int, *, pauses: bool = False
) -> Steps[list[Part]]:
    """Read the RangeResponse without its header.

    `revision` is the view's newest. The request's own revision must have been checked.
    `pauses`: the view is a long change, whose scans have pauses.
    """
    latest = _is_latest(request, revision)
    backward = latest and request.sort_order == _DESCEND and request.sort_target == _BY_KEY
    lo, hi = interval(request.key, request.range_end)
    limit = min(max(request.limit, 0), LIMIT_MAX)
    total = None
    if latest:
        versions = Scan(history.current(view, lo, hi, reverse=backward), pauses=pauses)
    else:
        versions = Scan(history.visible(view, lo, hi, request.revision), pauses=True)
        if view.key_counts is not None and request.range_end and (limit or request.count_only):
            total = yield from _count_then(view, versions, request, revision)
        view.key_counts = None
    if request.count_only:
        if total is None:
            total = yield from _count(view, versions, lo, hi)
        return _end(Body(), more=False, total=total)
    if request.sort_target != _BY_KEY or (request.sort_order == _DESCEND and not backward):
        return (yield from _sorted(view, request, versions, limit))
    return (yield from _scanned(view, request, versions, limit, total, backward=backward))


def _is_latest(request: rpc.RangeRequest, revision: int) -> bool:
    return request.revision <= 0 or request.revision >= revision


def _scanned(
    view: Moment,
    request: rpc.RangeRequest,
    versions: Scan,
    limit: int,
    counted: int | None,
    *,
    backward: bool,
) -> Steps[list[Part]]:
    """Encode the keys in the order of the scan. `counted` is the number of all, if it is known."""
    body, filtered = Body(), is_filtered(request)
    room, total, keys, more = limit or LIMIT_MAX, 0, FIRST_KEYS, False
    while True:
        wanted = keys if filtered else min(keys, room)
        page = yield from versions.take(wanted)
        total += len(page)
        chosen = [each for each in page if _passes(request, each[1])] if filtered else page
        more = more or len(chosen) > room
        chosen = chosen[:room]
        room -= len(chosen)
        size = yield from _encode(view, request, chosen, body)
        if len(page) < wanted:
            return _end(body, more=more, total=total)
        if not room and not filtered:
            break
        keys = min(STEP_KEYS, max(1, STEP_BYTES * wanted // size)) if size else STEP_KEYS
        yield
    if counted is not None:
        return _end(body, more=counted > total, total=counted)
    lo, hi = interval(request.key, request.range_end)
    last = page[-1][0][1:]
    if backward:
        hi = last
    else:
        lo = last + b"\0"
    rest = yield from _count(view, versions, lo, hi)
    return _end(body, more=rest > 0, total=total + rest)


def _count(view: Moment, versions: Scan, lo: bytes, hi: bytes | None) -> Steps[int]:
    """Count the keys of an interval, or without a cache the remaining versions."""
    if view.key_counts is None:
        return (yield from versions.count_rest())
    count = view.key_counts.start_count(view, *bounds(CURRENT, lo, hi))
    while not count.count(COUNT_KEYS):
        yield
    return count.total


def _count_then(
    view: Moment, versions: Scan, request: rpc.RangeRequest, newest: int
) -> Steps[int | None]:
    """Count the keys at an old revision from the cached count and the changes since. Each further
    page of Kubernetes' lists needs that. None = a scan of the interval is cheaper."""
    lo, hi = interval(request.key, request.range_end)
    now = yield from _count(view, versions, lo, hi)
    if newest - request.revision > now:
        return None
    growth = yield from history.growth_since(view, lo, hi, request.revision, now)
    return None if growth is None else now - growth


def _sorted(view: View, request: rpc.RangeRequest, versions: Scan, limit: int) -> Steps[list[Part]]:
    """Sort all keys that pass the filters, then encode those within the limit."""
    filtered = is_filtered(request)
    cut = limit and not filtered and request.sort_order == _NONE
    total_max = limit + 1 if cut else LIMIT_MAX
    sorting = Sorting(view, request, limit or LIMIT_MAX)
    total, keys = 0, FIRST_KEYS
    while page := (yield from versions.take(min(keys, total_max - total))):
        total += len(page)
        size = yield from sorting.add(
            [each for each in page if _passes(request, each[1])] if filtered else page
        )
        keys = min(STEP_KEYS, max(1, STEP_BYTES * len(page) // size)) if size else STEP_KEYS
        yield
    if cut:
        total += yield from versions.count_rest()
    body = Body()
    yield from sorting.write(body)
    return _end(body, more=0 < limit < sorting.count, total=total)


def _one_key(view: View, request: rpc.RangeRequest) -> bytes:
    record = view.get(CURRENT + request.key)
    if record is None:
        return b""
    if request.count_only or not _passes(request, record):
        return b"\x20\x01"
    if request.keys_only:
        leased = request.sort_target == rpc.RangeRequest.VALUE
        return history.without_value(request.key, record, leased=leased) + b"\x20\x01"
    return history.key_value(view, record) + b"\x20\x01"


def is_filtered(request: rpc.RangeRequest) -> bool:
    """Whether the request filters keys by revision."""
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def _passes(request: rpc.RangeRequest, record: bytes) -> bool:
    """Whether a version passes the revision filters. Bounds are inclusive, 0 disables a filter."""
    mod, create = main_of(record), create_of(record)
    return not (
        (request.min_mod_revision and mod < request.min_mod_revision)
        or (request.max_mod_revision and mod > request.max_mod_revision)
        or (request.min_create_revision and create < request.min_create_revision)
        or (request.max_create_revision and create > request.max_create_revision)
    )


def _encode(
    view: View, request: rpc.RangeRequest, versions: Sequence[Version], body: Body
) -> Steps[int]:
    """Add versions to the answer. Returns their size. Large values are read one by one."""
    if request.keys_only:
        leased = request.sort_target == rpc.RangeRequest.VALUE
        return body.add(
            [history.without_value(key[1:], record, leased=leased) for key, record in versions]
        )
    if not any(record[1] & REFERENCE for _, record in versions):
        return body.add([record[record[0] :] for _, record in versions])
    fields: list[bytes] = []
    size, room = 0, STEP_BYTES
    for _, record in versions:
        fields.append(field := history.key_value(view, record))
        room -= len(field)
        if room <= 0:
            size += body.add(fields)
            fields, room = [], STEP_BYTES
            yield
    return size + body.add(fields)


def _end(body: Body, *, more: bool, total: int) -> list[Part]:
    """Add the last fields of the response."""
    if total:
        body.add([(_MORE if more else b"") + b"\x20" + varint(total)])
    return body.end()

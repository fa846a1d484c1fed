"""A range in pages equals the whole range, even if the store changes in between."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.node.machine.errors import Compacted, FutureRevision
from conclave.node.machine.paging import Page, Paging
from conclave.node.machine.record import CURRENT
from conclave.node.machine.steps import STEP_KEYS
from conclave.node.proto import rpc
from tests.support.machine import Replica, answered
from tests.support.memory.view import MemoryView

KEYS = [b"a", b"a\0", b"b", b"c", b"c\0", b"d", b"\xff"]
BOUNDS = [b"", b"\0", *KEYS]
VALUES = [b"", b"v", b"v" * 300]
BYTES_MAX = 1 << 20
Writes = list[tuple[bytes, bytes | None]]

writes = st.lists(st.tuples(st.sampled_from(KEYS), st.none() | st.sampled_from(VALUES)))


def do(replica: Replica, changes: Writes) -> None:
    """Put keys, or delete those without a value."""
    for key, value in changes:
        if value is None:
            replica.delete(key)
        else:
            replica.put(key, value)


def page_of(outcome: object) -> Page:
    assert isinstance(outcome, Page), outcome
    return outcome


@given(
    before=writes,
    between=st.lists(writes, max_size=4),
    key=st.sampled_from(KEYS),
    range_end=st.sampled_from(BOUNDS),
    back=st.integers(0, 5),
    keys_max=st.integers(1, 4),
    bytes_max=st.sampled_from([1, 400, BYTES_MAX]),
    keys_only=st.booleans(),
)
def test_pages_together_are_the_range_at_its_beginning(
    before: Writes,
    between: list[Writes],
    key: bytes,
    range_end: bytes,
    back: int,
    keys_max: int,
    bytes_max: int,
    keys_only: bool,
) -> None:
    replica = Replica()
    do(replica, before)
    revision = max(1, replica.machine.revision - back)
    request = rpc.RangeRequest(
        key=key, range_end=range_end, keys_only=keys_only, revision=revision if back else 0
    )
    whole = rpc.RangeResponse.FromString(answered(replica.machine.range(request)).body)

    paging = Paging(request, replica.machine.revision)
    found = b""
    pages = iter([*between, *[[]] * 20])
    while paging.next_key is not None:
        page = page_of(replica.machine.next_page(paging, keys_max, bytes_max))
        assert page.keys <= keys_max
        found += page.key_values
        assert page.more == (len(rpc.RangeResponse.FromString(found).kvs) < whole.count)
        do(replica, next(pages))
        replica.compact_some()

    assert list(rpc.RangeResponse.FromString(found).kvs) == list(whole.kvs)


@pytest.mark.parametrize("recreated", [1, 2 * STEP_KEYS])
def test_pages_scan_an_empty_table_again_only_for_its_new_keys(
    recreated: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    replica, keys = Replica(), [b"k%04d" % number for number in range(4 * STEP_KEYS)]
    do(replica, [(key, b"old") for key in keys])
    request = rpc.RangeRequest(key=b"k", range_end=b"l", revision=replica.machine.revision)
    do(replica, [(key, None) for key in keys])
    paging, scan, starts = Paging(request, replica.machine.revision), MemoryView.scan, []

    def noted(view: MemoryView, lo: bytes, hi: bytes, *, reverse: bool = False) -> object:
        starts.append(lo)
        return scan(view, lo, hi, reverse=reverse)

    monkeypatch.setattr(MemoryView, "scan", noted)
    found = b""
    for _ in range(3):
        found += page_of(replica.machine.next_page(paging, 10, BYTES_MAX)).key_values
        replica.put(b"other")
    assert [lo for lo in starts if lo.startswith(CURRENT)] == [CURRENT + b"k"]
    do(replica, [(key, b"new") for key in keys[-recreated:]])
    while paging.next_key is not None:
        found += page_of(replica.machine.next_page(paging, 10, BYTES_MAX)).key_values

    pairs = [(each.key, each.value) for each in rpc.RangeResponse.FromString(found).kvs]
    assert pairs == [(key, b"old") for key in keys]


def test_page_is_full_by_bytes_behind_the_key_that_fills_it() -> None:
    replica = Replica()
    do(replica, [(key, b"v" * 100) for key in KEYS])
    paging = Paging(rpc.RangeRequest(key=b"a", range_end=b"\0"), replica.machine.revision)

    sizes = []
    while paging.next_key is not None:
        sizes.append(page_of(replica.machine.next_page(paging, 100, 150)).keys)

    assert sizes == [2, 2, 2, 1]


def test_compaction_ends_the_reading_only_above_its_revision() -> None:
    replica = Replica()
    do(replica, [(key, b"v") for key in KEYS])
    paging = Paging(rpc.RangeRequest(key=b"a", range_end=b"\0"), replica.machine.revision)
    page_of(replica.machine.next_page(paging, 1, BYTES_MAX))
    do(replica, [(key, None) for key in KEYS])

    replica.compact(paging.revision)
    while replica.compact_some():
        pass
    assert page_of(replica.machine.next_page(paging, 2, BYTES_MAX)).keys == 2

    replica.compact(paging.revision + 1)
    assert isinstance(replica.machine.next_page(paging, 1, BYTES_MAX), Compacted)


@pytest.mark.parametrize("revision", [3, 99])
def test_future_revision_is_refused(revision: int) -> None:
    replica = Replica()
    replica.put(b"a")
    paging = Paging(rpc.RangeRequest(key=b"a", revision=revision), replica.machine.revision)

    assert isinstance(replica.machine.next_page(paging, 1, BYTES_MAX), FutureRevision)
    assert paging.next_key is not None

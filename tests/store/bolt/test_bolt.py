"""bbolt files are read back by `BoltReader` and by etcdutl, and damage is detected."""

from __future__ import annotations

from collections.abc import Mapping
from io import BytesIO
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.chunks import CHUNK_BYTES
from conclave.store.bolt import BoltReader, BoltWriter
from conclave.store.bolt.page import (
    BRANCH,
    BRANCH_ELEMENT,
    BUCKET,
    HEADER,
    LEAF_ELEMENT,
    Meta,
    decode_meta,
    encode_meta,
)
from conclave.store.errors import Damaged, InvariantViolated
from tests.support.etcd_choice import is_before
from tests.support.etcdutl import snapshot_status

PAGE = 4096
Contents = Mapping[bytes, Mapping[bytes, bytes]]

names = st.binary(min_size=1, max_size=20)
keys = st.binary(min_size=1, max_size=40)
values = st.binary(max_size=60) | st.integers(0, 3 * PAGE).map(bytes)
contents = st.dictionaries(names, st.dictionaries(keys, values, max_size=60), max_size=6)


def written(buckets: Contents) -> bytes:
    file = BytesIO()
    writer = BoltWriter(file)
    for name in sorted(buckets):
        writer.begin(name)
        for key in sorted(buckets[name]):
            writer.add(key, buckets[name][key])
    size = writer.close()
    assert size == len(file.getvalue())
    return file.getvalue()


def read(content: bytes) -> dict[bytes, dict[bytes, bytes]]:
    reader = BoltReader(content)
    return {name: dict(reader.items(name)) for name in reader.buckets()}


def height(content: bytes) -> int:
    """The pages from the root of the only bucket down to its first leaf."""
    meta = decode_meta(content)
    assert meta
    element = meta.root * PAGE + HEADER.size
    _, position, name_bytes, _ = LEAF_ELEMENT.unpack_from(content, element)
    page, _ = BUCKET.unpack_from(content, element + position + name_bytes)
    levels = 1
    while HEADER.unpack_from(content, page * PAGE)[1] == BRANCH:
        *_, page = BRANCH_ELEMENT.unpack_from(content, page * PAGE + HEADER.size)
        levels += 1
    return levels


def many(count: int, value: bytes = b"v") -> Contents:
    return {b"key": {b"%08d" % number: value for number in range(count)}}


@given(contents)
def test_file_gives_back_what_was_written(buckets: Contents) -> None:
    assert read(written(buckets)) == buckets


@pytest.mark.parametrize(
    ("count", "levels"), [(0, 1), (1, 1), (12, 1), (13, 2), (2_040, 2), (2_041, 3), (60_000, 3)]
)
def test_tree_is_as_high_as_it_needs_to_be(count: int, levels: int) -> None:
    """A leaf holds 12 of these items, and a branch 170 children."""
    buckets = many(count, b"x" * 300)

    content = written(buckets)

    assert height(content) == levels
    assert list(BoltReader(content).items(b"key")) == list(buckets[b"key"].items())


@pytest.mark.parametrize(
    "buckets",
    [many(2_041, b"x" * 300), {b"key": {b"%03000d" % number: b"" for number in range(17)}}],
    ids=["one leaf after a full branch", "long keys"],
)
def test_each_branch_has_at_least_two_children(buckets: Contents) -> None:
    content = written(buckets)

    headers = [HEADER.unpack_from(content, start) for start in range(0, len(content), PAGE)]

    assert min(count for _, flags, count, _ in headers if flags == BRANCH) >= 2
    assert read(content) == buckets


def test_large_values_end_a_step_early_and_lose_no_item() -> None:
    buckets, file = many(30, bytes(10 * PAGE)), BytesIO()
    writer, items, sizes = BoltWriter(file), iter(buckets[b"key"].items()), [0]
    writer.begin(b"key")

    while writer.take(items, bytes_max=20 * PAGE):
        sizes.append(writer.size)
    writer.close()

    assert max(after - before for before, after in pairwise(sizes)) < 32 * PAGE
    assert read(file.getvalue()) == buckets


def test_chunks_are_bounded_by_bytes_if_large_values_follow_small_ones() -> None:
    items = {b"%08d" % number: bytes(100_000 * (number >= 5_000)) for number in range(5_030)}

    chunks = list(BoltReader(written({b"key": items})).chunks(b"key"))

    assert max(sum(map(len, values)) for _, values in chunks) < 2 * CHUNK_BYTES
    assert [item for chunk in chunks for item in zip(*chunk, strict=True)] == list(items.items())


def test_items_come_in_the_order_of_their_keys() -> None:
    reader = BoltReader(written({b"b": {b"2": b"", b"10": b""}, b"a": {b"1": b""}}))

    assert reader.buckets() == [b"a", b"b"]
    assert [key for key, _ in reader.items(b"b")] == [b"10", b"2"]
    assert list(reader.items(b"c")) == []


def test_etcdutl_counts_the_same_keys(tmp_path: Path) -> None:
    revisions = {
        b"\0" * 7 + b"%c_" % number + bytes(8): b"\x0a\x01%c" % number  # a KeyValue with this key
        for number in range(2, 200)
    }
    buckets: Contents = {b"key": revisions, b"lease": {}, b"meta": {b"term": b"\0" * 8}}

    status = snapshot_status(tmp_path, written(buckets))

    assert status["revision"] == 199
    assert status["totalKey"] == len(revisions) + is_before(3, 6)  # 3.5 counts all buckets


@pytest.mark.parametrize(
    "calls",
    [
        [("add", b"a", b"")],
        [("begin", b"a"), ("begin", b"a")],
        [("begin", b"a"), ("add", b"2", b""), ("add", b"1", b"")],
        [("begin", b"a"), ("add", b"1", b""), ("add", b"1", b"")],
    ],
)
def test_unsorted_keys_are_refused(calls: list[tuple[str, bytes]]) -> None:
    writer = BoltWriter(BytesIO())
    *before, (last, *arguments) = calls
    for name, *parts in before:
        getattr(writer, name)(*parts)

    with pytest.raises(InvariantViolated):
        getattr(writer, last)(*arguments)


def test_newer_meta_page_is_used_and_the_older_one_is_the_fallback() -> None:
    content = bytearray(written(many(3)))
    newer = decode_meta(bytes(content[PAGE : 2 * PAGE]))
    assert newer is not None
    assert newer.transaction == 1

    content[PAGE + 30] ^= 1
    assert len(read(bytes(content))[b"key"]) == 3
    content[30] ^= 1
    with pytest.raises(Damaged, match="meta"):
        BoltReader(bytes(content))


def test_page_size_of_another_machine_is_read() -> None:
    size = 16 << 10
    parts = [written(many(2))[:0]]
    small = written({})
    assert decode_meta(small) is not None
    for page in range(2):
        parts.append(encode_meta(Meta(size, 2, 3, 4, page), page).ljust(size, b"\0"))
    leaf = b"\2\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0"
    content = b"".join([*parts, leaf.ljust(size, b"\0"), bytes(size)])

    assert BoltReader(content).buckets() == []
    assert BoltReader(b"\xff" * size + content[size:]).buckets() == []


@pytest.mark.parametrize("keep", [0, 100, PAGE, 3 * PAGE])
def test_file_that_was_cut_off_is_refused(keep: int) -> None:
    with pytest.raises(Damaged):
        BoltReader(written(many(500))[:keep])


def test_cycle_of_pages_is_damage() -> None:
    """The only branch page points to itself."""
    content = bytearray(written(many(500)))
    branch = next(at for at in range(2 * PAGE, len(content), PAGE) if content[at + 8] == 1)
    content[branch + 16 + 8 : branch + 16 + 16] = (branch // PAGE).to_bytes(8, "little")

    with pytest.raises(Damaged, match="used twice"):
        list(BoltReader(bytes(content)).items(b"key"))


@given(st.data())
def test_damage_is_detected_or_items_stay_in_order(data: st.DataObject) -> None:
    """Pages have no checksum, so a changed value goes unnoticed. The reader must not crash or
    loop."""
    content = bytearray(written({b"a": {b"1": b"x"}, **many(300)}))
    for _ in range(data.draw(st.integers(1, 8))):
        at = data.draw(st.integers(0, len(content) - 1))
        content[at] = data.draw(st.integers(0, 255))
    try:
        found = read(bytes(content))
    except Damaged:
        return
    for items in found.values():
        assert list(items) == sorted(items)


@given(st.dictionaries(keys, values, max_size=200), keys)
def test_last_item_up_to_a_key_is_found(items: dict[bytes, bytes], key: bytes) -> None:
    reader = BoltReader(written({b"bucket": items}))

    for wanted in (key, *list(items)[:5]):
        expected = max((item for item in items.items() if item[0] <= wanted), default=None)
        assert reader.last_up_to(b"bucket", wanted) == expected

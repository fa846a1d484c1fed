"""The versions of a snapshot are checked and counted, however they are cut into chunks."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.chunks import chunks
from conclave.node.machine.versions import Census, SnapshotUnusable, deletions
from conclave.node.proto import kv
from tests.node.machine.test_restore import exported, histories, lived

PLACE = (7).to_bytes(8, "big") + b"_" + bytes(7) + b"t"
"""Its sub revision ends like a deletion."""


@given(histories, st.integers(1, 10))
def test_census_counts_the_keys_that_exist(history, chunk_records):
    replica, census = lived(history), Census(strict=True)

    for chunk in chunks(exported(replica)[b"key"].items(), chunk_records):
        census.add(*zip(*chunk, strict=True))

    assert census.keys == replica.range(b"\0", b"\0").count
    assert census.revision == replica.machine.revision


def test_deletion_is_told_by_its_length():
    assert deletions([PLACE, PLACE + b"t", PLACE]) == b"\0\1\0"


@pytest.mark.parametrize(
    "place",
    [
        b"",
        PLACE[:-1],
        PLACE + b"\0",
        PLACE + b"t\0",
        PLACE + b"t" * 300,
        bytes(8) + PLACE[8:],
        b"\x80" + PLACE[1:],
        PLACE.replace(b"_", b"-"),
        PLACE[:12] + b"\1" + PLACE[13:],
    ],
    ids=lambda place: place[:20].hex(),
)
def test_invalid_place_is_named(place):
    with pytest.raises(SnapshotUnusable, match=f"invalid revision key {place.hex()}$"):
        deletions([PLACE, place, PLACE])


def test_strict_census_checks_the_mod_revision():
    chunk = [PLACE], [kv.KeyValue(key=b"a", mod_revision=6).SerializeToString()]
    Census().add(*chunk)

    with pytest.raises(SnapshotUnusable, match="revision 7 contains a key with mod_revision 6"):
        Census(strict=True).add(*chunk)

"""Whether a snapshot continues an earlier one, if the member IDs are the same."""

import io

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.cluster.backups import lineage
from conclave.cluster.backups.lineage import (
    outline_after,
    outline_of,
    reason_to_keep,
    shares_writes,
)
from conclave.cluster.backups.record import Outline
from conclave.node.proto import kv
from conclave.node.storage.snapshot_file import SnapshotFile
from tests.support.snapshots import snapshot_bytes

BASE = [(b"base", b"1")]
LOST = [*BASE, (b"order", b"paid")]
HOT = [(b"hot", b"%d" % n) for n in range(2 * lineage.OUTLINED_LAST)]


def snapshot(writes, *, idle=5, term=2, bump=0, compacted=0):
    """`idle` entries of its log have created no revision."""
    position, compacted = (term, idle + len(writes)), len(writes) + 1 + bump if bump else compacted
    content = snapshot_bytes(writes, compacted=compacted, position=position)
    return SnapshotFile.from_stream(io.BytesIO(content), "it")


def compacted(writes, **options):
    return snapshot(writes, compacted=len(writes) + 1, **options)


def stored(file):
    return msgspec.json.decode(msgspec.json.encode(outline_of(file)), type=Outline)


def stored_by_0_11(file):
    names = "revision", "auth_revision", "members", "content", "versions"
    document = msgspec.to_builtins(outline_of(file))
    return msgspec.convert({name: document[name] for name in names}, Outline)


def end_of(writes, count, *, is_readable=True):
    """A snapshot of the first `count` writes, and the others as recorded changes."""
    versions = [*snapshot(writes).versions()][count:] if is_readable else []
    events = [kv.Event(kv=kv.KeyValue.FromString(each)) for _, each in versions]
    return outline_after(snapshot(writes[:count]), len(writes) + 1, events)


FORMS = pytest.mark.parametrize("form", [lambda file: file, stored], ids=["file", "outline"])


@pytest.mark.parametrize("form", [lambda file: file, stored, stored_by_0_11])
def test_bumped_restore_of_an_earlier_state_is_noticed(form):
    assert reason_to_keep(form(snapshot(LOST)), snapshot(BASE, bump=1000), watched=True)


@FORMS
def test_bumped_restore_of_the_same_state_leaves_nothing_behind(form):
    assert reason_to_keep(form(snapshot(LOST)), snapshot(LOST, bump=1000)) is None


@FORMS
@pytest.mark.parametrize("later", [HOT, BASE * 9, [b"v"] * 9], ids=["hot", "base", "new"])
def test_restore_with_later_writes_and_a_compaction_is_noticed_by_the_keys(form, later):
    assert reason_to_keep(form(snapshot(LOST)), compacted(BASE + later, idle=50))


@FORMS
@pytest.mark.parametrize("log", [{"idle": 3, "term": 7}, {"idle": 50, "term": 2}])
def test_restore_whose_keys_could_follow_is_noticed_by_the_log(form, log):
    old = snapshot([*BASE, (b"base", b"lost")], idle=20, term=7)

    assert reason_to_keep(form(old), compacted(BASE * 9, **log)) == lineage.OTHER_LOG


@pytest.mark.parametrize(
    "new",
    [
        lambda: snapshot(BASE, bump=1000),
        lambda: snapshot(BASE + HOT),
        lambda: compacted(BASE + HOT),
    ],
)
def test_restore_of_the_last_snapshot_leaves_its_changes_behind(new):
    assert reason_to_keep(snapshot(BASE), new()) is None
    assert reason_to_keep(end_of(LOST, 1), new())


def test_bump_leaves_encrypted_changes_behind():
    assert reason_to_keep(end_of(LOST, 1, is_readable=False), snapshot(BASE, bump=1000))


@settings(deadline=None, max_examples=40)
@given(st.lists(st.sampled_from("abc"), min_size=1, max_size=200), st.data())
def test_compaction_continues_the_history(keys, data):
    writes = [(key.encode(), b"%d" % n) for n, key in enumerate(keys)]
    first, end = sorted(data.draw(st.integers(1, len(writes))) for _ in range(2))
    old = snapshot(writes[:first], compacted=(at := data.draw(st.integers(0, first))))
    new = snapshot(writes, idle=9, term=3, compacted=data.draw(st.integers(at, len(writes) + 1)))
    ends = [end_of(writes[:end], first, is_readable=each) for each in (True, False)]

    assert [reason_to_keep(each, new) for each in (old, stored(old), *ends)] == [None] * 4


@FORMS
def test_only_a_restored_cluster_shares_writes(form):
    old = form(compacted(LOST + HOT))

    assert shares_writes(old, snapshot(BASE))
    assert shares_writes(old, snapshot(LOST + HOT, bump=1000))
    assert not shares_writes(old, snapshot([]))
    assert not shares_writes(old, snapshot([(b"base", b"other"), (b"order", b"other")]))


@FORMS
def test_bumped_restore_shares_writes_that_were_overwritten_since(form):
    assert shares_writes(form(compacted(HOT)), snapshot(HOT[:3], bump=1000))

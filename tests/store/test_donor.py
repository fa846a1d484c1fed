"""A new member starts with a verified copy of a donor's files, or else empty."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import threading
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from conclave.store import record
from conclave.store.boot import Store
from conclave.store.donor import Unsuitable
from conclave.store.leveldb import LevelDBEngine
from conclave.store.log import Batch, HardState, Position
from conclave.store.manifest import decode_manifest
from conclave.store.space import size_of_tree
from tests.store.crash.trace import NOTES, Disk, lay_out, read_trace
from tests.store.crash.witness import HOME, acknowledged, compiled_shim
from tests.support.small_disk import leave_free, run_on_small_disk
from tests.support.store_parts import (
    CLUSTER,
    JOINER,
    MEMBER,
    SMALL,
    close_whole,
    entries,
    open_at,
    open_copy,
    put_state,
    state_value,
    write_and_wait,
)

APPLIED = 1_500


def stopped_donor(path: Path, entry_bytes: int = 10) -> dict[bytes, bytes]:
    """A member with tables, a vote in a later term, and entries that it has not applied."""
    store = open_at(path)
    state = put_state(store, 1, APPLIED + 1)
    later = entries(APPLIED + 1, APPLIED + 500, term=3, size=entry_bytes)
    write_and_wait(store, Batch(entries=later, hard_state=HardState(3, MEMBER, APPLIED)))
    store.engine.rewrite(b"\0", b"\xff")
    close_whole(store)
    return state


def state_of(store: Store) -> dict[bytes, bytes]:
    return dict(store.view.scan(b"", b""))


def files_of(path: Path) -> dict[int, bytes]:
    return {file.stat().st_ino: file.read_bytes() for file in path.iterdir()}


def test_copy_has_the_state_but_not_the_identity_vote_or_log(tmp_path):
    state = stopped_donor(tmp_path / "donor", entry_bytes=8_000)
    before = files_of(tmp_path / "donor")

    store, outcome = open_copy(tmp_path / "new", tmp_path / "donor")

    image = store.image
    assert outcome == ["used"]
    assert state_of(store) == state
    assert (image.meta.cluster_id, image.meta.member_id) == (CLUSTER, JOINER)
    assert image.hard_state == HardState(1, 0, APPLIED)
    assert image.boundary == image.applied == image.last == Position(APPLIED, 1)
    close_whole(store)
    assert files_of(tmp_path / "donor") == before
    assert not files_of(tmp_path / "new").keys() & before.keys()
    assert size_of_tree(tmp_path / "new") < size_of_tree(tmp_path / "donor") / 2
    donor = open_at(tmp_path / "donor")
    assert donor.image.meta.uuid != image.meta.uuid
    close_whole(donor)


def test_rest_of_the_donors_log_is_swept(tmp_path):
    stopped_donor(tmp_path / "donor")
    store, _ = open_copy(tmp_path / "new", tmp_path / "donor")
    store.writer.close()

    while store.writer._committer.tidy():
        pass

    assert not list(store.engine.scan(record.ENTRY, record.after_prefix(record.ENTRY)))
    close_whole(store)


def test_member_that_has_started_never_takes_a_copy(tmp_path):
    store, _ = open_copy(tmp_path / "new", tmp_path / "absent")
    write_and_wait(store, Batch(hard_state=HardState(9, JOINER, 0)))
    close_whole(store)
    stopped_donor(tmp_path / "donor")

    store, outcome = open_copy(tmp_path / "new", tmp_path / "donor")

    assert (outcome, store.image.hard_state) == ([], HardState(9, JOINER, 0))
    close_whole(store)


@pytest.mark.slow
def test_copy_of_a_writing_donor_is_one_of_its_states(tmp_path):
    donor, ended = open_at(tmp_path / "donor"), threading.Event()

    def write():
        lo = 1
        while not ended.is_set():
            put_state(donor, lo, lo + 200)
            lo += 200

    writer = threading.Thread(target=write)
    writer.start()
    indexes = []
    try:
        for number in range(12):
            store, outcome = open_copy(tmp_path / f"new{number}", tmp_path / "donor")
            indexes.append(index := store.image.applied.index)
            found = state_of(store)
            close_whole(store)

            assert outcome == ["used"]
            assert found == {b"key %06d" % at: state_value(at) for at in range(1, index + 1)}
    finally:
        ended.set()
        writer.join()
        close_whole(donor)
    assert indexes[0] < indexes[-1]


def state_table(donor: Path) -> Path:
    (manifest,) = donor.glob("MANIFEST-*")
    tables = decode_manifest(manifest.read_bytes()).tables
    return donor / next(each.name for each in tables if each.last_key.startswith(record.STATE))


def flip(path: Path, offset: int) -> None:
    content = bytearray(path.read_bytes())
    content[offset] ^= 1
    path.write_bytes(content)


def change(donor: Path, key: bytes, value: bytes | None) -> None:
    with closing(LevelDBEngine(donor, SMALL)) as engine:
        engine.write([(key, value)])


FOREIGN = record.encode_meta(record.Meta(bytes(16), CLUSTER + 1, MEMBER))
DAMAGES = {
    "checksum mismatch": lambda donor: flip(state_table(donor), -50_000),
    ".ldb is missing": lambda donor: state_table(donor).unlink(),
    ".log is missing": lambda donor: next(donor.glob("*.log")).unlink(),
    "the manifest is corrupt": lambda donor: flip(next(donor.glob("MANIFEST-*")), 20),
    "are missing": shutil.rmtree,
    "keep changing, or are missing": lambda donor: (donor / "CURRENT").write_bytes(b"\0/\xff"),
    "record b'A' is missing": lambda donor: change(donor, record.APPLIED, None),
    "after batch 7 is missing": lambda donor: change(donor, record.marker_key(7), b"x"),
    "of cluster c2": lambda donor: change(donor, record.META, FOREIGN),
}


@pytest.mark.parametrize("reason", DAMAGES)
def test_damaged_copy_is_discarded(tmp_path, reason):
    stopped_donor(tmp_path / "donor")
    DAMAGES[reason](tmp_path / "donor")

    store, (outcome,) = open_copy(tmp_path / "new", tmp_path / "donor")

    assert reason in outcome
    assert (store.image.applied.index, state_of(store)) == (0, {})
    close_whole(store)


def test_unsuitable_copy_is_discarded(tmp_path):
    def refuse(state):
        raise Unsuitable(f"it is at {state.position.index}")

    stopped_donor(tmp_path / "donor")

    store, outcome = open_copy(tmp_path / "new", tmp_path / "donor", refuse)

    assert (outcome, state_of(store)) == ([f"it is at {APPLIED}"], {})
    close_whole(store)


def test_copy_leaves_the_reserve_on_the_disk(tmp_path):
    run_on_small_disk(copy_on_a_low_disk, tmp_path)


def copy_on_a_low_disk(disk: Path) -> None:
    stopped_donor(disk / "donor")
    leave_free(disk, 3 << 20)

    store, (outcome,) = open_copy(disk / "new", disk / "donor")

    assert "no space left on device" in outcome
    close_whole(store)


def test_long_manifest_takes_several_blocks(tmp_path):
    keys = [b"%04d" % number * 5_000 for number in range(40)]
    with closing(LevelDBEngine(tmp_path, SMALL, create=True)) as engine:
        engine.load([(key, bytes(50_000))] for key in keys)
    (path,) = tmp_path.glob("MANIFEST-*")

    path.write_bytes(decode_manifest(path.read_bytes()).encode())

    assert path.stat().st_size > 3 * (32 << 10)
    with closing(LevelDBEngine(tmp_path, SMALL)) as engine:
        assert [key for key, _ in engine.scan(b"", b"")] == keys


@pytest.mark.slow
def test_power_cut_after_any_call_leaves_the_whole_copy_or_none(tmp_path):
    """The donor is gone at the restart, so a second copy cannot hide a loss."""
    state, root = stopped_donor(tmp_path / "donor"), tmp_path / "root"
    root.mkdir()
    shim = {"LD_PRELOAD": compiled_shim(tmp_path), "SHIM_ROOT": root, "SHIM_TRACE": tmp_path / "t"}
    child = [sys.executable, "-m", "tests.store.crash.copying_child"]
    subprocess.run(
        [*child, root / HOME, tmp_path / "donor", root / NOTES],
        env={**os.environ, **shim},
        cwd=Path(__file__).parents[2],
        check=True,
        timeout=60,
    )
    disk, chance, seen = Disk({}), Random(0), set()

    for call in read_trace(tmp_path / "t", root):
        disk.play(call)
        if call.kind == "w" and chance.random() < 0.9:
            continue
        left = tmp_path / "left"
        left.mkdir()
        lay_out(disk.unplugged(chance), left)
        store, _ = open_copy(left / HOME, tmp_path / "absent")
        found = state_of(store)
        close_whole(store)
        shutil.rmtree(left)

        assert found == state or not (found or acknowledged(disk.notes)), call
        seen.add(bool(found))

    assert seen == {False, True}

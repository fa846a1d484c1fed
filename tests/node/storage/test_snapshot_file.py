"""A snapshot file is either whole or refused."""

import gzip
import lzma
import tempfile
from io import BytesIO
from zipfile import ZIP_DEFLATED, ZipFile

import pytest

from conclave import progress
from conclave.node.errors import ConfigError
from conclave.node.proto import kv
from conclave.node.storage.restore import open_seed
from conclave.node.storage.snapshot_file import SnapshotFile, write_snapshot
from conclave.store.bolt.page import Meta, encode_meta
from conclave.store.space import RESERVE_BYTES_MIN, free_bytes
from tests.support.small_disk import leave_free, run_on_small_disk


def version(revision, key, mark=b""):
    stored = kv.KeyValue(key=key, value=b"precious", mod_revision=revision)
    return revision.to_bytes(8, "big") + b"_" + bytes(8) + mark, stored.SerializeToString()


@pytest.fixture
def file(tmp_path):
    versions = [version(2, b"a"), version(3, b"b"), version(4, b"a"), version(5, b"b", b"t")]
    write_snapshot(tmp_path / "saved.db", [(b"key", versions), (b"meta", ())])
    return tmp_path / "saved.db"


def zipped(*contents):
    """As RKE writes it, with a second file."""
    with ZipFile(archive := BytesIO(), "w", ZIP_DEFLATED) as made:
        made.writestr("cluster.rkestate", "{}")
        for number, content in enumerate(contents):
            made.writestr(f"backup/{number}", content)
    return archive.getvalue()


@pytest.mark.parametrize(
    ("change", "has_checksum"),
    [(bytes, True), (gzip.compress, True), (zipped, True), (lambda content: content[:-32], False)],
)
def test_summary_counts_the_keys_that_exist(file, change, has_checksum):
    file.write_bytes(change(file.read_bytes()))

    summary = SnapshotFile.at(file).summary()

    assert (summary.revision, summary.keys, summary.has_checksum) == (5, 1, has_checksum)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (bytes, "checksum mismatch"),
        (lambda content: content + bytes(4096 - 32), "checksum mismatch"),
        (lambda content: content[:-1], "bytes are missing"),
        (lambda content: content[:-31], "bytes are missing"),
        (lambda content: content + b"\n", "or were added"),
        (lambda content: content[: -32 - 4096], "truncated"),
        (lambda content: gzip.compress(content[:-1]), "bytes are missing"),
        (lambda content: gzip.compress(content)[:-1], "corrupt: gzip"),
        (lambda _: gzip.compress(b""), "is empty"),
        (zipped, "checksum mismatch"),
        (lambda content: zipped(content)[:-30], "cannot unpack the ZIP file"),
        (lambda content: zipped(content, content), "2 files that may be snapshots"),
        (lambda _: zipped(), "an archive without one"),
        (lambda _: b"age-encryption.org/v1", "is encrypted"),
        (lzma.compress, "checksum mismatch"),
    ],
)
@pytest.mark.parametrize("summarize", [False, True])
def test_altered_file_is_refused(file, change, reason, summarize):
    file.write_bytes(change(file.read_bytes().replace(b"precious", b"precioux")))

    with pytest.raises(ConfigError, match=reason):
        SnapshotFile.at(file, summarize=summarize)


def test_checksum_explains_a_damaged_page(file):
    file.write_bytes(file.read_bytes().replace(b"\2_", b"\2?"))

    with pytest.raises(ConfigError, match="checksum mismatch"):
        SnapshotFile.at(file, summarize=True)


@pytest.mark.parametrize("piece_bytes", [7, 4096, 1 << 20])
def test_received_snapshot_is_checked_however_it_is_cut(file, piece_bytes):
    def receive(content):
        pieces = (content[at : at + piece_bytes] for at in range(0, len(content), piece_bytes))
        with tempfile.TemporaryFile() as target:
            return SnapshotFile.receive(pieces, target, "it")

    assert receive(file.read_bytes()).summary() == SnapshotFile.at(file).summary()
    with pytest.raises(ConfigError, match="checksum mismatch"):
        receive(file.read_bytes().replace(b"precious", b"precioux"))


def test_bump_moves_the_revision_and_adds_no_key(file):
    snapshot = SnapshotFile.at(file)
    bumped = file.with_name("bumped.db")
    write_snapshot(bumped, [(b"key", snapshot.items(b"key", bump_to=900))])

    summary = SnapshotFile.at(bumped).summary()

    assert (summary.revision, summary.keys) == (900, 1)


def claiming(size_bytes):
    """The meta pages of a database of this size."""
    meta = Meta(4096, root=2, freelist=3, pages=size_bytes // 4096, transaction=1)
    return b"".join(encode_meta(meta, page).ljust(4096, b"\0") for page in range(2))


@pytest.mark.parametrize(
    ("head", "reason", "copied_max"),
    [
        (b"an archive", "not an etcd snapshot", 0),
        (claiming(1 << 50), "larger than 128 GiB", 0),
        (claiming(1 << 20), "continues far beyond the end of its database", 67 << 20),
    ],
    ids=["other content", "huge database", "endless padding"],
)
def test_compressed_file_is_refused_before_it_is_unpacked(file, head, reason, copied_max):
    file.write_bytes(gzip.compress(head) + gzip.compress(bytes(1 << 20)) * 200)
    steps = []

    with progress.listening(steps.append):
        with pytest.raises(ConfigError, match=reason):
            SnapshotFile.at(file)
        with pytest.raises(ConfigError, match=reason), open(file, "rb") as stream:
            SnapshotFile.from_stream(stream, "stdin")

    assert all(step.done <= copied_max for step in steps)


def test_copy_does_not_fill_its_disk(tmp_path):
    run_on_small_disk(refuse_copies, tmp_path)


def refuse_copies(disk):
    leave_free(disk, 20 << 20)
    for claimed in (30 << 20, 1 << 20):
        content, seen = gzip.compress(claiming(claimed) + bytes(30 << 20), 1), []
        with (
            progress.listening(lambda _, seen=seen: seen.append(free_bytes(disk))),
            pytest.raises(ConfigError, match="MiB are free"),
        ):
            SnapshotFile.from_stream(BytesIO(content), "stdin", disk)
        assert min(seen) >= (20 << 20 if claimed > 20 << 20 else RESERVE_BYTES_MIN)

    tempfile.tempdir = str(disk)
    (disk / "seed.gz").write_bytes(gzip.compress(claiming(12 << 20)))
    with pytest.raises(ConfigError, match="24 MiB are needed"):
        open_seed(disk / "seed.gz")

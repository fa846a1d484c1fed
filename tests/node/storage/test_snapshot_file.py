"""A snapshot file is either whole or refused."""

import gzip
import lzma
from tempfile import TemporaryFile

import pytest

from conclave.node.errors import ConfigError
from conclave.node.machine.restore import count_keys
from conclave.node.proto import kv
from conclave.node.storage.snapshot_file import SnapshotFile, write_snapshot


def version(revision, key, mark=b""):
    stored = kv.KeyValue(key=key, value=b"precious", mod_revision=revision)
    return revision.to_bytes(8, "big") + b"_" + bytes(8) + mark, stored.SerializeToString()


@pytest.fixture
def file(tmp_path):
    versions = [version(2, b"a"), version(3, b"b"), version(4, b"a"), version(5, b"b", b"t")]
    write_snapshot(tmp_path / "saved.db", [(b"key", versions), (b"meta", ())])
    return tmp_path / "saved.db"


@pytest.mark.parametrize(
    ("change", "has_checksum"),
    [(bytes, True), (gzip.compress, True), (lambda content: content[:-32], False)],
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
        (lzma.compress, "compressed with xz"),
    ],
)
def test_altered_file_is_refused(file, change, reason):
    file.write_bytes(change(file.read_bytes().replace(b"precious", b"precioux")))

    with pytest.raises(ConfigError, match=reason):
        SnapshotFile.at(file)


@pytest.mark.parametrize("piece_bytes", [7, 4096, 1 << 20])
def test_received_snapshot_is_checked_however_it_is_cut(file, piece_bytes):
    def receive(content):
        pieces = (content[at : at + piece_bytes] for at in range(0, len(content), piece_bytes))
        with TemporaryFile() as target:
            return SnapshotFile.receive(pieces, target, "it")

    assert receive(file.read_bytes()).summary() == SnapshotFile.at(file).summary()
    with pytest.raises(ConfigError, match="checksum mismatch"):
        receive(file.read_bytes().replace(b"precious", b"precioux"))


def test_bump_moves_the_revision_and_adds_no_key(file):
    snapshot = SnapshotFile.at(file)

    assert count_keys(lambda bucket: snapshot.items(bucket, bump_to=900)) == (900, 1)

"""The backups of other tools are read as they are, and only damage gives one up."""

import bz2
import gzip
import lzma
import os
import random
import threading
import zlib
from hashlib import sha256

import pytest

from conclave.cluster.backups.jobs import check_snapshot
from conclave.cluster.methods.data import CheckSnapshot
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.operations.access import Access
from conclave.node.storage import snapshot_copy
from tests.support.packing import new_key, tarred, zipped, zstd
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import BUCKET
from tests.support.snapshots import snapshot_bytes

SNAPSHOT = snapshot_bytes([random.Random(1).randbytes(200_000), b"paid"])
OLDER = snapshot_bytes([b"open"])
MANIFESTS = gzip.compress(tarred({"pods/etcd.yaml": b"kind: Pod\n", "empty": b""}))
SKIPPABLE_FRAME = b"\x50\x2a\x4d\x18\4\0\0\0...."
GIVES_UP = "earlier backup"


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    for name in ("XDG_DATA_HOME", "XDG_RUNTIME_DIR"):
        monkeypatch.setenv(name, str(tmp_path / name))


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    return new_key(tmp_path_factory.mktemp("age") / "key.txt")


@pytest.fixture
def s3(monkeypatch):
    with imitated_s3() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        yield server


@pytest.fixture(params=["file", "pipe", "URL"])
def put(request, tmp_path):
    """A function that offers some content, and returns its location."""

    def offer(content):
        if request.param == "URL":
            request.getfixturevalue("s3").contents["other/backup"] = content
            return f"s3://{BUCKET}/other/backup"
        path = tmp_path / "backup"
        if request.param == "file":
            path.write_bytes(content)
        else:
            os.mkfifo(path)
            threading.Thread(target=path.write_bytes, args=(content,), daemon=True).start()
        return path

    return offer


@pytest.fixture(params=["directory", "prefix"])
def fill(request, tmp_path):
    """The same for several files."""

    def offer(files):
        if request.param == "prefix":
            request.getfixturevalue("s3").contents |= {f"other/{k}": v for k, v in files.items()}
            return f"s3://{BUCKET}/other"
        for name, content in files.items():
            (path := tmp_path / "other" / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        return tmp_path / "other"

    return offer


def status(location, key=None):
    params = CheckSnapshot(path=str(location), identity=key and key.file)
    return check_snapshot(Access(), params, None, "default")


def refusal(location, key=None):
    with pytest.raises(BadRequest) as refused:
        status(location, key)
    return refused.value


@pytest.mark.parametrize(
    "pack",
    [
        zstd.compress,
        lambda content: SKIPPABLE_FRAME + zstd.compress(content[:9]) + zstd.compress(content[9:]),
        lzma.compress,
        bz2.compress,
        lambda content: zipped({"etcd-snapshot-server-1": content, "cluster.rkestate": b"{}"}),
        lambda content: gzip.compress(tarred({"a.tar.gz": MANIFESTS, "./b/snapshot": content})),
        lambda content: tarred({"._a.db": b"\0\5\x16\7", "a.db": content, "a.db.sha256": b"0f"}),
        lambda content: lzma.compress(zipped({"a.tar": tarred({"b": gzip.compress(content)})})),
    ],
    ids=["zstd", "pzstd", "xz", "bzip2", "RKE", "tar.gz", "tar of macOS", "nested"],
)
def test_packed_snapshot_is_read(put, pack):
    assert status(put(pack(SNAPSHOT)))["sha256"] == sha256(SNAPSHOT).hexdigest()


@pytest.mark.parametrize(
    "pack",
    [
        lambda key: key.encrypted(zstd.compress(SNAPSHOT)),
        lambda key: b"\n" + key.encrypted(SNAPSHOT, "--armor"),
        lambda key: gzip.compress(key.encrypted(zipped({"a": SNAPSHOT}))),
        lambda key: tarred({"a.age": key.encrypted(MANIFESTS), "b.age": key.encrypted(SNAPSHOT)}),
    ],
    ids=["Talos", "armor", "between layers", "in an archive"],
)
def test_encrypted_snapshot_is_read(put, key, pack):
    assert status(put(pack(key)), key)["sha256"] == sha256(SNAPSHOT).hexdigest()


def test_copy_of_a_database_is_readable_with_a_warning(put):
    found = status(put(zstd.compress(SNAPSHOT[:-32])))

    assert (found["checksum"], len(found["warnings"])) == (False, 1)


def test_encrypted_snapshot_asks_for_the_key(put, key):
    assert "--identity" in refusal(put(gzip.compress(key.encrypted(OLDER)))).hint


@pytest.mark.parametrize(
    ("content", "text"),
    [
        (b"<Error>AccessDenied</Error>", "it is a text file"),
        (b"SQLite format 3\0", "SQLite"),
        (b"\1\2\3", "format is unknown"),
        (b"\x04\x22\x4d\x18", "compressed with lz4"),
        (zlib.compress(OLDER), "compressed with zlib"),
        (gzip.compress(b"-----BEGIN PGP MESSAGE-----"), "encrypted with GPG"),
        (MANIFESTS, "an archive without one"),
        (tarred({"a.db": OLDER, "b": OLDER}), "2 files that may be snapshots: a.db and b"),
        (tarred({"new.db": b"", "old.db": OLDER}), "2 files that may be snapshots"),
        (tarred({"on-demand-n1-1700000000": b"", "old": OLDER}), "2 files that may be snapshots"),
        (tarred({"a.db": OLDER, "changes/r/1": b"x"}), "recorded changes"),
        (
            zipped({"a": OLDER}).replace(b"PK\1\2\x14\3\x14\0\0", b"PK\1\2\x14\3\x14\0\1"),
            "password",
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_intact_file_is_named_for_what_it_is(tmp_path, content, text):
    (tmp_path / "backup").write_bytes(content)

    error = refusal(tmp_path / "backup")

    assert text in error.message
    assert GIVES_UP not in error.hint


@pytest.mark.parametrize(
    "pack",
    [
        zstd.compress,
        lzma.compress,
        bz2.compress,
        lambda content: gzip.compress(tarred({"a": content, "b": bytes(1 << 20)})),
        lambda content: tarred({"a": content})[:100_000],
        lambda content: zipped({"a": content}),
    ],
    ids=["zstd", "xz", "bzip2", "end of tar.gz", "tar", "ZIP"],
)
def test_cut_file_is_given_up(tmp_path, key, pack):
    for name, content in {"a": pack(SNAPSHOT), "b": key.encrypted(pack(SNAPSHOT))}.items():
        (tmp_path / name).write_bytes(content[:-3])

        assert GIVES_UP in refusal(tmp_path / name, key).hint


def test_layers_and_members_are_limited(tmp_path, monkeypatch):
    deep = OLDER
    for _ in range(snapshot_copy.LAYERS_MAX + 1):
        deep = gzip.compress(deep)
    (tmp_path / "deep").write_bytes(deep)
    (tmp_path / "wide").write_bytes(tarred(dict.fromkeys("abcd", b"")))
    monkeypatch.setattr(snapshot_copy, "MEMBERS_MAX", 3)

    assert "more than 8 layers" in refusal(tmp_path / "deep").message
    assert "more than 3 files" in refusal(tmp_path / "wide").message


def test_decrypted_copy_leaves_the_disk_its_reserve(tmp_path, key, monkeypatch):
    (tmp_path / "a").write_bytes(key.encrypted(SNAPSHOT))
    monkeypatch.setattr(snapshot_copy, "RESERVE_BYTES_MIN", 1 << 60)

    with pytest.raises(ClusterError, match="cannot write a temporary file"):
        status(tmp_path / "a", key)


@pytest.mark.parametrize(
    "files",
    [
        {"snapshot_2027.db": SNAPSHOT, "static_kuberesources_2027.tar.gz": MANIFESTS},
        {"on-demand-1.zip": zipped({"a": SNAPSHOT}), ".metadata/on-demand-1.db": b"{}"},
        {"v2/Full-00000000-00000003-1800000000.gz": gzip.compress(SNAPSHOT), "README": b"text"},
        {"by-hand.db.gz": gzip.compress(SNAPSHOT)},
    ],
    ids=["OpenShift", "k3s", "Gardener", "snapshot save"],
)
def test_only_snapshot_of_a_folder_is_read(fill, files):
    found = status(place := fill(files))

    assert found["sha256"] == sha256(SNAPSHOT).hexdigest()
    assert found["backup"]["path"] == f"{place}/{next(iter(files))}"


@pytest.mark.parametrize(
    ("files", "choices"),
    [
        ({"a.snap.zst.age": b"unread", "b.snap.zst.age": b"unread"}, None),
        ({"a.zip": zipped({"a": OLDER}), "b/c": SNAPSHOT}, None),
        ({"new.db": b"", "old.db": OLDER}, None),
        ({"Full-0-2-1": OLDER, "Incr-3-9-2": b"[]"}, ["Full-0-2-1"]),
        ({"prod/prod-000001-20270101T000000Z-abcdef.db.gz": gzip.compress(OLDER)}, ["prod"]),
    ],
    ids=["Talos", "by content", "one is damaged", "deltas", "scheduled backups below"],
)
def test_folder_that_leaves_a_choice_lists_it(fill, files, choices):
    error = refusal(place := fill(files))

    assert error.data["snapshots"] == [f"{place}/{name}" for name in choices or files]
    assert GIVES_UP not in error.hint


def test_folder_without_a_snapshot_says_so(fill):
    assert "no snapshots" in refusal(fill({"manifests.tar.gz": MANIFESTS})).message

"""A save to an object store loses no backup that a save to a file would keep."""

import gzip

import pytest

from conclave.cluster.backups.snapshots.files import upload
from conclave.cluster.methods.data import SaveSnapshot
from conclave.cluster.model.errors import BadRequest, ClusterError
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import BUCKET
from tests.support.snapshots import snapshot_bytes

OLDER, NEWER = snapshot_bytes([b"a"]), snapshot_bytes([b"a", b"b"])
URL = f"s3://{BUCKET}/by hand/a.db"


@pytest.fixture
def s3(monkeypatch):
    with imitated_s3() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        yield server


def test_newer_snapshot_replaces_the_object(s3):
    upload([OLDER], URL, compress=False)

    _, warnings = upload([NEWER], URL, compress=True)

    assert (list(map(gzip.decompress, s3.contents.values())), warnings) == ([NEWER], [])


@pytest.mark.parametrize(
    ("previous", "suffix"),
    [(NEWER, "revision-3"), (b"age-encryption.org/v1\n", "previous")],
    ids=["newer", "encrypted"],
)
def test_object_that_is_not_superseded_is_kept(s3, previous, suffix):
    s3.contents |= {"by hand/a.db": previous, f"by hand/a.db.{suffix}": b"kept earlier"}

    _, (warning,) = upload([OLDER], URL, compress=False)

    assert warning.endswith(f"was kept as {URL}.{suffix}-2")
    assert list(s3.contents.values()) == [OLDER, b"kept earlier", previous]


def test_object_that_cannot_be_read_is_not_replaced(s3):
    s3.contents["by hand/a.db"] = NEWER
    s3.archived.add("by hand/a.db")

    with pytest.raises(ClusterError, match="nothing was saved"):
        upload([OLDER], URL, compress=False)

    assert s3.contents == {"by hand/a.db": NEWER}


def test_folder_is_not_taken_for_a_file(s3):
    s3.contents["by hand/a.db/inner"] = b"x"

    with pytest.raises(BadRequest, match="is a folder"):
        upload([OLDER], URL, compress=False)
    for url in (f"s3://{BUCKET}", f"s3://{BUCKET}/new/"):
        with pytest.raises(BadRequest, match="no name of a file"):
            SaveSnapshot(path=url)

"""What each `Destination` promises: a directory, real servers, and the imitation of S3."""

import os
from itertools import count

import pytest

from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.destination.s3 import objects
from tests.support.s3_imitation import PART_BYTES_MIN
from tests.support.s3_server import BUCKET

REAL = [pytest.param(each, marks=pytest.mark.e2e) for each in ("seaweedfs", "azurite")]
NUMBERS = count()


@pytest.fixture(params=["directory", "imitation", "strict imitation", *REAL])
def location(request, tmp_path, export):
    """An empty place. Its name needs escapes in a URL."""
    name = f"prod {next(NUMBERS)}+ü%41/eu"
    if request.param == "directory":
        (tmp_path / name / "changes/first").mkdir(parents=True)
        return str(tmp_path / name)
    if request.param.endswith("imitation"):
        s3 = request.getfixturevalue("s3")
        if request.param == "strict imitation":
            s3.has_object_lock, s3.has_bulk_deletion = True, False
            s3.page_size, s3.region = 2, "eu-north-1"
    else:
        export(**request.getfixturevalue(request.param).environment)
    return f"{'az' if request.param == 'azurite' else 's3'}://{BUCKET}/{name}"


@pytest.fixture
def destination(location):
    return destination_at(location)


def test_new_destination_is_empty(destination, location):
    assert (destination.sizes(), destination.location) == ({}, location)


def test_list_has_the_files_of_one_folder(destination):
    files = {"a": 1, "b & c+d.db": 2, "empty": 0, "z": 3}
    for name, size in {**files, "changes/first/1": 4, "changes/first/2": 5}.items():
        destination.write(name, bytes(size))

    assert destination.sizes() == files
    assert destination.sizes("changes/first") == {"1": 4, "2": 5}
    assert (destination.sizes("changes"), destination.folders("changes")) == ({}, ["first"])


def test_write_replaces_a_file(destination):
    destination.write("file", b"the longer one")
    destination.write("file", b"short")

    assert destination.read("file", 0, 100) == b"short"


def test_read_returns_a_part(destination):
    destination.write("file", b"0123456789")

    assert [destination.read("file", *each) for each in ((2, 3), (8, 5))] == [b"234", b"89"]


@pytest.mark.parametrize("content", [b"", b"0123456789"])
def test_stream_can_seek(destination, content):
    destination.write("file", content)

    with destination.opened("file") as stream:
        assert (stream.read(), stream.seek(0, os.SEEK_END)) == (content, len(content))
        stream.seek(4)
        assert (stream.read(2), stream.read()) == (content[4:6], content[6:])


def test_missing_file_is_not_found(destination):
    with pytest.raises(FileNotFoundError):
        destination.read("missing", 0, 1)
    with pytest.raises(FileNotFoundError):
        destination.opened("missing")


@pytest.mark.parametrize("size", [1, PART_BYTES_MIN + 1])
def test_adopted_file_arrives_whole(destination, tmp_path, monkeypatch, size):
    monkeypatch.setattr(objects, "PART_BYTES", PART_BYTES_MIN)
    (tmp_path / "draft").write_bytes(content := os.urandom(size))

    destination.adopt(tmp_path / "draft", "file")

    with destination.opened("file") as stream:
        assert stream.read() == content


@pytest.mark.parametrize("names", [[], ["missing"], ["a&<"], ["a&<", "missing", "b"]])
def test_delete_removes_only_the_named_files(destination, names):
    for name in (written := {"a&<", "b", "c"}):
        destination.write(name, b"x")

    destination.delete(names)

    assert destination.sizes().keys() == written - {*names}

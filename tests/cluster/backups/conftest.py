"""Destinations whose files can become unreadable, and the backups of a cluster in them."""

import os
import time
from contextlib import nullcontext

import pytest
from msgspec.structs import replace

from conclave.cluster.backups import catalogue
from conclave.cluster.backups.changes.bookmark import Bookmark, write_bookmark
from conclave.cluster.backups.changes.layout import (
    Batch,
    ChangeFile,
    checksum_of,
    recording_prefix,
)
from conclave.cluster.backups.record import record_with_token, writer_id
from conclave.cluster.backups.schedule.scheduled import Settings, take
from conclave.cluster.backups.snapshots.newest import Newest
from conclave.cluster.backups.state import Wanted, build
from conclave.cluster.backups.verification.check import verify
from conclave.node.proto import kv, rpc
from tests.support.other_account import bound_by_permissions
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import BUCKET
from tests.support.snapshots import snapshot_bytes


class InDirectory:
    def __init__(self, root):
        self.root, self.location = root, str(root)
        root.mkdir()

    def names(self):
        return {str(e.relative_to(self.root)) for e in self.root.rglob("*") if e.is_file()}

    def put(self, name, content):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_bytes(content)

    def remove(self, name):
        (self.root / name).unlink()

    def archive(self, *names):
        for name in names:
            (self.root / name).chmod(0)

    def unarchive(self):
        for name in self.names():
            (self.root / name).chmod(0o600)


class InBucket:
    location = f"s3://{BUCKET}/prod"

    def __init__(self, s3):
        self.s3 = s3

    def names(self):
        return {key.removeprefix("prod/") for key in self.s3.objects()}

    def put(self, name, content):
        self.s3.contents[f"prod/{name}"] = content

    def remove(self, name):
        del self.s3.contents[f"prod/{name}"]

    def archive(self, *names):
        self.s3.archived.update(f"prod/{name}" for name in names)

    def unarchive(self):
        self.s3.archived.clear()


class Host:
    """The cluster `c` on one machine. Each revision N creates the key kN."""

    def __init__(self, data, place):
        self.data, self.place = data, place
        self.keep, self.encrypt_to, self.value = 9, "", b"v"
        self.outcome = self._bookmark = None
        data.mkdir()
        (data / "cluster.json").touch()

    def record(self, revision):
        """Begin a recording, and return the name of its first file."""
        prefix = recording_prefix("c", writer_id(self.data, record_with_token(self.data)))
        self._bookmark = Bookmark(
            recording=f"{prefix}20200101T{revision:06}Z-abcdef",
            location=self.place.location,
            encrypt_to="",
            cluster_id=1,
            revision=revision,
            leases=0,
            users=(1, False),
        )
        return self.changes(revision)

    def changes(self, last, later_s=0):
        """Save the changes up to a revision, and return the name of their file."""
        start, time_ms = self._bookmark, int((time.time() + later_s) * 1e3)
        revisions = range(start.revision + 1, last + 1)
        events = rpc.WatchResponse(events=[kv.Event(kv=self._version(n)) for n in revisions])
        marks = [(time_ms, last)] if revisions else []
        content = Batch(time_ms=time_ms, events=events.SerializeToString(), marks=marks).packed()
        facts = start.number + 1, last, time_ms, start.revision, checksum_of(content), False
        file = ChangeFile(*facts, start.recording, len(content), skew_ms=0)
        self.place.put(file.name, content)
        self._bookmark = replace(start, number=file.number, revision=last)
        write_bookmark(self.data, self._bookmark)
        return file.name

    def _version(self, revision):
        numbers = {"create_revision": revision, "mod_revision": revision, "version": 1}
        return kv.KeyValue(key=b"k%d" % revision, value=self.value, **numbers)

    def snapshot(self, revision):
        """Take a backup, and return the name of the newest one."""
        member = Newest("n1", "", [snapshot_bytes([self.value] * (revision - 1))])
        settings = Settings("c", self.data, self.place.location, self.keep, self.encrypt_to)
        self.outcome = take(lambda: nullcontext(member), settings)
        return os.path.basename(self.outcome["newest"]["path"])

    def revision(self, source=None, cluster="c", **wanted):
        """That of a state which was built."""
        wanted = Wanted(source or self.place.location, **wanted)
        return build(wanted, cluster, self.data, self.data).snapshot.revision()

    def listing(self):
        return catalogue.listing("c", self.place.location, self.data)

    def verification(self):
        return verify("c", self.data, self.place.location, None, self.data)


@pytest.fixture
def bucket(monkeypatch):
    with imitated_s3() as s3:
        for name, value in s3.environment.items():
            monkeypatch.setenv(name, value)
        yield InBucket(s3)


@pytest.fixture
def directory(tmp_path):
    with bound_by_permissions():
        yield InDirectory(tmp_path / "backups")


@pytest.fixture(params=["directory", "bucket"])
def place(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def new_host(tmp_path, monkeypatch):
    """Makes a `Host` with a data directory of its own."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    return lambda place, name="data": Host(tmp_path / name, place)

"""Databases of different etcd releases as input of `up --from-snapshot`."""

from __future__ import annotations

import io
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from conclave.node.machine.machine import Machine
from conclave.node.proto import rpc
from conclave.node.storage.restore import seed
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.store.bolt import BoltReader, BoltWriter
from tests.support.etcd_process import EtcdProcess, running_etcd
from tests.support.etcdctl import Etcdctl
from tests.support.etcdutl import etcdutl
from tests.support.machine import answered
from tests.support.memory.view import MemoryView

pytestmark = pytest.mark.e2e

RANGE = "/etcdserverpb.KV/Range"
Buckets = dict[bytes, dict[bytes, bytes]]


def live(etcd: EtcdProcess) -> None:
    etcdctl = Etcdctl([etcd.address])
    lease = etcdctl.done("lease", "grant", "600").split()[1]
    for value in ("1", "2", "3"):
        etcdctl.done("put", "changed", value)
    etcdctl.done("put", "leased", "z", "--lease", lease)
    etcdctl.done("put", "deleted", "x")
    etcdctl.done("del", "deleted")
    etcdctl.done("compact", "4")
    etcdctl.done("user", "add", "guest", "--no-password")
    etcdctl.done("del", "changed")
    alarm = rpc.AlarmRequest(action="ACTIVATE", alarm="NOSPACE")
    etcd.call("/etcdserverpb.Maintenance/Alarm", alarm, rpc.AlarmResponse)


@pytest.fixture(scope="module")
def saved(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    directory = tmp_path_factory.mktemp("etcd")
    with running_etcd(directory) as etcd:
        live(etcd)
        Etcdctl([etcd.address]).done("snapshot", "save", str(directory / "saved.db"))
    return (directory / "saved.db").read_bytes()


def rewritten(change: Callable[[Buckets], object]) -> Callable[[bytes], bytes]:
    """Rewrite the database after `change`, as another release would write it."""

    def write(content: bytes) -> bytes:
        reader = BoltReader(content)
        found = {name: dict(reader.items(name)) for name in reader.buckets()}
        change(found)
        file = io.BytesIO()
        writer = BoltWriter(file)
        for name in sorted(found):
            writer.begin(name)
            for item in sorted(found[name].items()):
                writer.add(*item)
        writer.close()
        return file.getvalue()

    return write


def at(revision: int) -> bytes:
    return revision.to_bytes(8, "big") + b"_" + bytes(8)


def bump(found: Buckets) -> None:
    """The effect of `etcdutl snapshot restore --bump-revision 1000000000 --mark-compacted`."""
    found[b"key"][at(1_000_000_009)] = b""
    found[b"meta"][b"scheduledCompactRev"] = at(1_000_000_009)


FORMS: dict[str, Callable[[bytes], bytes]] = {
    "saved by etcdctl": lambda content: content,
    "without its digest": lambda content: content[:-32],
    "with a revision that was bumped": rewritten(bump),
    "with a compaction that was not finished": rewritten(
        lambda found: found[b"meta"].update({b"scheduledCompactRev": at(6)})
    ),
    "with buckets and keys of other releases": rewritten(
        lambda found: (
            found.update({b"a_new_bucket": {b"a": b"b"}}),
            found[b"meta"].update({b"storageVersion": b"3.7.0", b"z": b""}),
        )
    ),
    "with the buckets of the keys alone": rewritten(
        lambda found: [found.pop(name) for name in list(found) if name not in (b"key", b"meta")]
    ),
}


@pytest.mark.parametrize("form", FORMS)
def test_what_etcd_serves_is_taken(saved: bytes, tmp_path: Path, form: str) -> None:
    file = tmp_path / "snapshot.db"
    file.write_bytes(FORMS[form](saved))

    check_like_etcd(file, tmp_path)


def test_database_of_a_killed_etcd_is_taken(tmp_path: Path) -> None:
    with running_etcd(tmp_path) as etcd:
        live(etcd)
    file = tmp_path / "copied.db"
    shutil.copy(tmp_path / "data" / "member" / "snap" / "db", file)
    shutil.rmtree(tmp_path / "data")

    check_like_etcd(file, tmp_path)


def check_like_etcd(file: Path, directory: Path) -> None:
    """Compare a machine that is restored from a file with an etcd that is restored from it."""
    view = MemoryView()
    for batch in seed(file, SnapshotFile.at(file).digest, view):
        view.stage(batch)
    machine = Machine(view)

    restore = ("snapshot", "restore", str(file), "--skip-hash-check", "--data-dir")
    etcdutl(*restore, str(directory / "data"))
    with running_etcd(directory) as etcd:
        for revision in (0, machine.revision, max(1, machine.compact_revision)):
            request = rpc.RangeRequest(key=b"\0", range_end=b"\0", revision=revision)
            theirs = etcd.call(RANGE, request, rpc.RangeResponse)
            answer = answered(machine.range(request))
            ours = rpc.RangeResponse.FromString(answer.body)
            assert isinstance(theirs, rpc.RangeResponse)
            assert (ours.kvs, ours.count) == (theirs.kvs, theirs.count)
            assert answer.revision == theirs.header.revision

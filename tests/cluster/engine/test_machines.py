"""The commands on a member's machine, run by the real shell on a directory of the test."""

import asyncio
import io
import tarfile

import pytest

from conclave.cluster.engine.machines.archive import unpack
from conclave.cluster.engine.machines.control import Control
from conclave.cluster.engine.machines.machine import Machine
from conclave.cluster.engine.machines.probe import Probe
from conclave.cluster.engine.stores.etcd_log import ids_in, read_ids, write_seed
from conclave.cluster.model.errors import ClusterError

CLUSTER, MEMBER = 2**64 - 1, 2**63


@pytest.fixture
def data(tmp_path):
    return tmp_path / "$(touch hit) 'da;ta"


def control(data, check="false", **commands):
    machine = Machine(commands={"check": check, **commands}, data_dir=str(data))
    return Control("a", machine, data.parent / "log", "secret", "the hint")


def install(data, member):
    write_seed(seed := data.parent / f"seed-{member}", CLUSTER, member)
    asyncio.run(control(data).send(seed))
    assert asyncio.run(control(data).probe()).new_member_id == member
    asyncio.run(control(data).swap("old"))


def test_each_old_store_is_kept_and_the_new_one_is_found(data, tmp_path):
    assert not asyncio.run(control(data).probe()).has_store

    for member in (1, 2, MEMBER):
        install(data, member)

    found = asyncio.run(control(data, "echo 77").probe())
    assert (found.cluster_id, found.member_id, found.pid) == (CLUSTER, MEMBER, 77)
    assert (found.is_reachable, found.is_running, found.has_store) == (True, True, True)
    assert sorted(read_ids(each)[1] for each in (data / "set-aside").iterdir()) == [1, 2]
    asyncio.run(control(data).fetch(tmp_path / "copy"))
    assert read_ids(tmp_path / "copy") == (CLUSTER, MEMBER)


def test_log_that_needs_a_missing_database_is_no_store(data):
    install(data, MEMBER)
    (data / "member/snap/1.snap").touch()

    assert not asyncio.run(control(data).probe()).has_store


def test_store_of_a_running_process_stays(data):
    install(data, 1)
    write_seed(data / "member.new", CLUSTER, 2)

    with pytest.raises(ClusterError, match="started again by its owner"):
        asyncio.run(control(data, "true").swap("old"))
    assert read_ids(data) == (CLUSTER, 1)


def test_check_without_an_answer_is_not_a_stopped_process(data):
    assert not asyncio.run(control(data, "exit 255").probe()).is_reachable


def test_failed_commands_and_logs_hide_the_password(data):
    failing = control(data, "true", stop="echo secret; false", start="echo secret; false")

    for command in (failing.stop, failing.start):
        with pytest.raises(ClusterError, match=r"has failed: \(hidden\)$"):
            asyncio.run(command())
    assert "secret" not in str(asyncio.run(failing.log_end()))


def test_damaged_beginning_of_a_log_has_no_ids(tmp_path):
    write_seed(tmp_path / "member", CLUSTER, MEMBER)
    head = next(tmp_path.rglob("*.wal")).read_bytes()

    assert {ids_in(head[:size]) for size in range(len(head))} == {(0, 0), (CLUSTER, MEMBER)}
    assert ids_in(b"\xff" * 128) == ids_in(head.replace(b"\xff", b"\xfe")) == (0, 0)


def test_archive_writes_only_the_files_of_a_store(tmp_path):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as packed:
        for name in ("member/snap/db", "member/snap/../../../outside", f"{tmp_path}/absolute"):
            packed.addfile(tarfile.TarInfo(name))

    unpack(archive, tmp_path / "data")

    assert [each.name for each in tmp_path.rglob("*") if each.is_file()] == ["db"]


@pytest.mark.parametrize(
    ("settings", "objection"),
    [
        ("", ""),
        ("- --data-dir=/srv/etcd/a", ""),
        ("[--data-dir /data] [] /srv/etcd/a", ""),
        ("[--data-dir /data/a] [] /srv/etcd", ""),
        ("[--data-dir /data/b] [] /srv/etcd", "has the data directory /data/b"),
        ('ETCD_DATA_DIR="/var/lib/etcd"', "has the data directory /var/lib/etcd"),
        ("- --force-new-cluster", "--force-new-cluster"),
        ('ETCD_FORCE_NEW_CLUSTER="false" ETCD_WAL_DIR=""', ""),
        ("--wal-dir=/fast/wal", "--wal-dir"),
    ],
)
def test_configuration_that_would_ignore_a_new_store_is_found(settings, objection):
    found = Probe(settings=settings).objection("/srv/etcd/a")

    assert (objection in found, bool(found)) == (True, bool(objection))

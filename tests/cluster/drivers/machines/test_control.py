"""The commands on a member's machine, run by the real shell on a directory of the test."""

import asyncio
import io
import os
import tarfile

import pytest

from conclave.cluster.drivers.last_seen import LastSeen
from conclave.cluster.drivers.machines.control import Control, unpack
from conclave.cluster.drivers.machines.inspector import Inspector
from conclave.cluster.engine.etcd_log import ids_in, read_ids, write_seed
from conclave.cluster.engine.external.machine import Machine
from conclave.cluster.model.errors import ClusterError

CLUSTER, MEMBER = 2**64 - 1, 2**63


@pytest.fixture
def data(tmp_path):
    return tmp_path / "$(touch hit) 'da;ta"


def control(data, check="false", **commands):
    machine = Machine(commands={"check": check, **commands}, data_dir=str(data))
    return Control("a", machine, data.parent / "log", "secret", "the hint")


def inspect(data, check="false"):
    inspector = Inspector(control(data, check), LastSeen(data.parent / "seen.json"))
    return asyncio.run(inspector.inspect(None, serves=False, with_release=False))


def install(data, member):
    write_seed(seed := data.parent / f"seed-{member}", CLUSTER, member)
    asyncio.run(control(data).send(seed, f"{os.getuid()}:{os.getgid()}"))
    assert inspect(data).store.new_member_id == member
    asyncio.run(control(data).swap("old"))


def test_each_old_store_is_kept_and_the_new_one_is_found(data, tmp_path):
    assert not inspect(data).store.has_log

    for member in (1, 2, MEMBER):
        install(data, member)

    found = inspect(data, "echo 77")
    assert (found.store.ids, found.pid, found.is_running) == ((CLUSTER, MEMBER), 77, True)
    assert sorted(read_ids(each)[1] for each in (data / "set-aside").iterdir()) == [1, 2]
    asyncio.run(control(data).fetch(tmp_path / "copy"))
    assert read_ids(tmp_path / "copy") == (CLUSTER, MEMBER)


def test_store_of_a_running_process_stays(data):
    install(data, 1)
    write_seed(data / "member.new", CLUSTER, 2)

    with pytest.raises(ClusterError, match="started again by its owner"):
        asyncio.run(control(data, "true").swap("old"))
    assert read_ids(data) == (CLUSTER, 1)


def test_check_without_an_answer_is_not_a_stopped_process(data):
    assert not inspect(data, "exit 255").has_no_process
    with pytest.raises(ClusterError, match="no response via local"):
        asyncio.run(control(data, "exit 255").is_running())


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

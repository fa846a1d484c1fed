"""`conclave snapshot save` writes a file that etcd accepts, atomically."""

from __future__ import annotations

import stat
from hashlib import sha256
from pathlib import Path

import pytest

from conclave.node.storage.snapshot_file import SnapshotFile, write_snapshot
from tests.support.command import RunConclave, document_of, error_of
from tests.support.etcd_process import running_etcd
from tests.support.etcdctl import Etcdctl

pytestmark = pytest.mark.e2e


def test_file_is_whole_and_private(run: RunConclave, tmp_path: Path) -> None:
    file = tmp_path / "saved.db"
    with running_etcd(tmp_path) as etcd:
        Etcdctl([etcd.address]).done("put", "a", "1")
        found = document_of(
            run("snapshot", "save", str(file), "--endpoints", etcd.address, "--json")
        )

    assert found["sha256"] == sha256(file.read_bytes()).hexdigest()
    assert found["bytes"] == file.stat().st_size
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert [each.name for each in tmp_path.glob("saved*")] == ["saved.db"]


def test_dash_writes_the_snapshot_to_stdout(run: RunConclave, home: Path) -> None:
    with running_etcd(home) as etcd:
        result = run("snapshot", "save", "-", "--endpoints", etcd.address)
        with_json = run("snapshot", "save", "/dev/stdout", "--endpoints", etcd.address, "--json")

    content = result.stdout_bytes
    assert (result.exit_code, content[-32:]) == (0, sha256(content[:-32]).digest())
    assert (with_json.exit_code, with_json.stdout) == (2, "")
    assert not (home / "-").exists()


def test_dash_is_a_file_if_stdout_has_json(run: RunConclave, home: Path) -> None:
    with running_etcd(home) as etcd:
        found = document_of(run("snapshot", "save", "-", "--endpoints", etcd.address, "--json"))

    assert (found["path"], found["sha256"]) == ("-", SnapshotFile.at(home / "-").digest)


def test_missing_directory_is_named(run: RunConclave, tmp_path: Path) -> None:
    with running_etcd(tmp_path) as etcd:
        file = tmp_path / "nowhere" / "a.db"
        result = run("--json", "snapshot", "save", str(file), "--endpoints", etcd.address)

    assert result.exit_code == 1
    assert error_of(result)["message"] == f"cannot write {file}: no such file or directory"


def test_status_refuses_a_cut_file_without_advice_to_overwrite_it(run, tmp_path: Path) -> None:
    file = tmp_path / "saved.db"
    write_snapshot(file, [(b"key", ())])
    assert "is intact: revision 1, 0 keys" in run("snapshot", "status", str(file)).stdout
    file.write_bytes(file.read_bytes()[:-1])

    result = run("snapshot", "status", str(file), "--json")

    assert result.exit_code == 2
    assert "save" not in error_of(result)["hint"]

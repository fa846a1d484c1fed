"""Errors of the operating system are explained: the limit or folder that causes them, and the next
command."""

from __future__ import annotations

import errno
import os
import resource
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.cluster.directories.foreign import refuse_etcd
from conclave.cluster.host.places import HOMELESS, data_root, home_directory
from conclave.cluster.host.refusal import explained, unusable, with_limit
from conclave.cluster.model.errors import ClusterError, Conflict, StartFailed
from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import ConclaveHome


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    home = ConclaveHome(tmp_path)
    home.environment["CONCLAVE_UP_PORTS"] = "auto"
    yield home
    home.close()


@pytest.fixture
def small_files() -> Iterator[None]:
    """The shell allows files of 100 KiB."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (100 << 10, hard))
    yield
    resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


@pytest.mark.usefixtures("small_files")
def test_limit_is_named_after_the_error_that_it_causes() -> None:
    limited = "file size is limited to 100 KiB (ulimit -f)"
    failed = StartFailed(f"no log: {os.strerror(errno.EFBIG)}", data={"log": ["a"]})

    assert with_limit("File too large").endswith(limited)
    assert explained(failed).data == {"cause": limited}
    assert explained(failed).__notes__ == [f"cause: {limited}"]
    assert "ulimit -Sf" in explained(failed).hint


@pytest.mark.parametrize("infinity", [-1, 2**64 - 1], ids=["up to Python 3.14", "from 3.15"])
def test_infinite_limit_is_not_named(infinity: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "RLIM_INFINITY", infinity)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (infinity, infinity))

    assert with_limit("File too large") == "File too large"


@pytest.mark.usefixtures("small_files")
def test_limit_is_suspected_only_where_nothing_else_is_named() -> None:
    aborted = StartFailed("0 of 3 nodes are serving", data={"reasons": {"n1": "crash, SIGABRT"}})
    refused = StartFailed("cannot use /x: Permission denied", hint="another")

    assert "ulimit -f" in explained(aborted).data["cause"]
    assert explained(refused) is refused


@pytest.mark.e2e
@pytest.mark.parametrize(("option", "value"), [("-f", 128), ("-n", 20), ("-d", 20_000)])
def test_up_names_the_limit_that_it_meets(home: ConclaveHome, option: str, value: int) -> None:
    up = home.shell(f"ulimit {option} {value}; conclave up -n 1")

    assert up.returncode == Exit.FAILED
    assert f"limited to {value}" in up.stderr
    assert f"ulimit {option}" in up.stderr
    assert "try: " in up.stderr
    assert "bug in conclave" not in up.stderr


@pytest.mark.e2e
def test_command_names_the_limit_that_it_meets(home: ConclaveHome) -> None:
    home.done("up", "-n", "1")

    bench = home.shell("ulimit -n 16; conclave bench --clients 50")

    assert bench.returncode != 0
    assert "open files per process are limited to 16 (ulimit -n)" in bench.stderr
    assert "bug in conclave" not in bench.stderr


def test_directory_behind_a_dangling_link_is_explained(tmp_path: Path) -> None:
    (tmp_path / "data").symlink_to(tmp_path / "unplugged")
    with pytest.raises(FileExistsError) as refusal:
        (tmp_path / "data").mkdir(exist_ok=True)

    told = unusable(tmp_path / "data" / "default", refusal.value)

    assert f"is a link to {tmp_path / 'unplugged'}, which does not exist" in told.data["cause"]
    assert told.hint.startswith("mount")


@pytest.mark.parametrize("number", [errno.EROFS, errno.ENOSPC, errno.EDQUOT])
def test_unwritable_directory_has_an_alternative(tmp_path: Path, number: int) -> None:
    assert "=DIR" in unusable(tmp_path, OSError(number, "no")).hint


@pytest.mark.usefixtures("small_files")
def test_limit_is_named_for_a_file_that_it_stops(tmp_path: Path) -> None:
    refused = unusable(tmp_path, OSError(errno.EFBIG, os.strerror(errno.EFBIG)))

    assert "ulimit -f" in refused.data["cause"]
    assert "ulimit -Sf" in refused.hint


def test_user_without_home_has_no_data_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "getuid", lambda: 4_242_424)

    for environment in ({}, {"HOME": ""}, {"HOME": "relative"}):
        assert home_directory(environment) == HOMELESS
    assert data_root({"XDG_DATA_HOME": "/data"}) == Path("/data/conclave")
    with pytest.raises(FileNotFoundError):
        data_root({}).mkdir(parents=True)


@pytest.mark.parametrize("file", ["member/snap/db", "snap/db", "member/conclave.json"])
def test_data_of_an_etcd_is_no_place_for_a_cluster(tmp_path: Path, file: str) -> None:
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).touch()

    with pytest.raises(Conflict) as refusal:
        refuse_etcd(tmp_path)
    assert "--from-snapshot" in refusal.value.hint


@pytest.mark.e2e
def test_up_leaves_the_data_of_an_etcd_alone(home: ConclaveHome) -> None:
    backend = home.directory / "default.etcd" / "member" / "snap" / "db"
    backend.parent.mkdir(parents=True)
    backend.touch()

    up = home("up", "-n", "1", "--data", str(home.directory / "default.etcd"))

    assert up.returncode == Exit.CONFLICT
    assert str(backend) in up.stderr
    assert [path.name for path in (home.directory / "default.etcd").iterdir()] == ["member"]


def test_error_without_a_limit_stays_as_it_is() -> None:
    error = ClusterError("File too large", hint="hint")

    assert explained(error) is error

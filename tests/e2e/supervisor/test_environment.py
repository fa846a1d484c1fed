"""conclave in unusual environments: umask, ignored signals, read-only root."""

from __future__ import annotations

import os
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import ConclaveHome
from tests.support.dropin import Fixture, Seat
from tests.support.home import at_home
from tests.support.ports import free_block

pytestmark = pytest.mark.e2e


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    with at_home(tmp_path) as home:
        yield home
        home("down", "--all", "--wipe", "--yes")


def open_to_others(*folders: Path) -> list[str]:
    """Files and folders that other users can read or write. Links have no mode of their own."""
    found = [path for folder in folders for path in folder.rglob("*") if not path.is_symlink()]
    return [str(path) for path in found if path.lstat().st_mode & 0o077]


def test_files_of_a_cluster_are_private_under_any_umask(home: ConclaveHome) -> None:
    script = "umask 000; conclave up 2 --tls --ports auto && conclave kill n2 && conclave start n2"

    assert home.shell(script).returncode == 0

    # Containers read these two certificates through mounts. Their folder is private.
    found = map(Path, open_to_others(home.directory / "data", home.runtime))
    modes = {path.name: path.stat().st_mode & 0o777 for path in found}
    assert modes == {"ca.crt": 0o644, "client.crt": 0o644}


def test_files_of_a_single_member_are_private_under_any_umask(tmp_path: Path) -> None:
    before = os.umask(0)
    member = Fixture(tmp_path)
    try:
        member.start("--data-dir=data", *Seat("m1").flags()).ready()
    finally:
        os.umask(before)
        member.close()

    assert (tmp_path / "data" / "member").is_dir()
    assert open_to_others(tmp_path / "data") == []


@pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("unshare"), reason="only root can mount a root read-only"
)
def test_cluster_runs_on_a_read_only_root(home: ConclaveHome) -> None:
    """As in hardened containers, with writable folders for conclave."""
    own = " && ".join(f"mount --bind {each} {each}" for each in (home.directory, home.runtime))
    closed = f"{own} && mount -o remount,bind,ro / && ! touch /tmp/x 2>/dev/null"
    home.environment["TMPDIR"] = "/tmp"
    verbs = "conclave up 1 --ports auto && conclave kv put key kept && conclave down"

    ran = home.shell(f"unshare -m sh -c '{closed} && {verbs}'")

    assert ran.returncode == 0, ran.stderr
    assert ran.stdout.endswith("OK\ndefault stopped\n")


def test_node_that_cannot_write_its_log_is_explained(home: ConclaveHome) -> None:
    home.done("up", "1", "--ports", "auto")
    home.done("down")
    log = home.directory / "data" / "conclave" / "default" / "n1" / "log"
    log.unlink()
    log.mkdir()

    refused = home("up", "--ports", "auto")

    assert f"Is a directory: '{log}'" in refused.stderr


def test_data_survives_a_start_with_the_sockets_in_the_same_folder(home: ConclaveHome) -> None:
    # A short path: with a long one, sockets would move to the folder that all clusters share.
    home.environment["XDG_DATA_HOME"] = str(home.runtime / "data")
    home.done("up", "1", "--ports", "auto")
    home.done("kv", "put", "key", "kept")
    home.done("down")
    home.environment["XDG_RUNTIME_DIR"] = home.environment["XDG_DATA_HOME"]

    home.done("up", "1", "--ports", "auto")

    assert home.done("kv", "get", "key", "--print-value-only") == "kept\n"


def test_data_directory_among_the_sockets_is_refused(home: ConclaveHome) -> None:
    refused = home("up", "1", "--data", str(home.runtime / "conclave" / "default"))

    assert "is inside the socket directory" in refused.stderr


def test_cluster_without_a_loopback_interface_is_refused_at_once(home: ConclaveHome) -> None:
    if os.system("unshare --net true 2>/dev/null") != 0:
        pytest.skip("this system does not let us create a network namespace")

    refused = home.shell("unshare --net conclave up 1 --ports auto --timeout 1h")

    assert "the loopback interface (lo) is unavailable" in refused.stderr


def test_up_names_the_service_whose_port_another_program_has(home: ConclaveHome) -> None:
    port = free_block(1)
    home.environment["CONCLAVE_UP_TIMEOUT"] = "5m"  # a busy machine is no failure
    home.done("up", "1", "--ports", "auto")
    home.done("service", "add", "web", "--port", str(port), "--run", "sleep 600")
    home.done("down")

    with socket.create_server(("127.0.0.1", port)):
        started = home("up", "--ports", "auto")

    assert started.returncode == Exit.PARTLY_DONE, started.stderr
    assert "service web failed" in started.stderr
    assert str(port) in started.stderr

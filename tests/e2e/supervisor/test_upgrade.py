"""A cluster whose installation is replaced or deleted while it runs."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.support.home import at_home
from tests.support.installation import PACKAGE, PREVIOUS, RELEASES, Installation, package_of
from tests.support.polling import until
from tests.support.ports import free_block

pytestmark = pytest.mark.e2e


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    with at_home(tmp_path) as home:
        yield home


def start(home: ConclaveHome, package: Path, *options: str) -> Installation:
    installation = Installation(home.directory / "venv", package)
    ports = str(free_block(3))
    up = ("-P", "-m", "conclave.tools.cli", "up", *options, "--ports", ports, "--timeout", "90s")
    subprocess.run([installation.python, *up], env=home.environment, check=True, timeout=120)
    return installation


def use_late_imports(home: ConclaveHome) -> None:
    """Use the parts that supervisor and nodes load on their first use."""
    client = home.client()
    home.done("kv", "put", "key", "kept")
    home.done("add")
    home.done("replace", "n2")
    home.done("snapshot", "save", "backup.db")
    assert "conclave_" in client.metrics()
    address = re.findall(r"http://\S+", home.done("dashboard", "--no-open", "--port", "0"))[0]
    with urlopen(address, timeout=DEADLINE_S) as page:
        assert b"<html" in page.read()
    home.done("service", "add", "idle", "--trace", "--run", "sleep 600")
    client.kill(["n1"], power_loss=True)
    os.kill(client.status()["supervisor"]["zygote_pid"], signal.SIGKILL)
    client.start(["n1"])
    client.wait("healthy", timeout_ms=DEADLINE_S * 1000)


def test_cluster_outlives_the_installation_that_started_it(home: ConclaveHome) -> None:
    """`uv cache prune` and `tox -r` delete virtual environments."""
    start(home, PACKAGE, "2").delete()

    use_late_imports(home)
    home.client().stop(["n2", "n3"])
    data = Path(home.client().status()["directory"])
    for name in ("n2", "n3"):
        shutil.rmtree(data / name)
    home.done("recover", "--yes")

    assert home.done("kv", "get", "key", "--print-value-only") == "kept\n"
    assert "was deleted after the cluster had started" in home("status").stdout


def test_scripts_work_on_a_running_cluster_of_the_previous_release(
    home: ConclaveHome, tmp_path: Path
) -> None:
    start(home, package_of(PREVIOUS, tmp_path), "3").install()
    home.done("kv", "put", "key", "kept")

    home.done("wait", "healthy")
    assert "healthy, tolerates 1 failure" in home.done("health", "--heartbeat-max", "5s")
    assert "3 of 3 voters up" in home.done("status", "-o", "wide")
    assert "running" in home.done("ls")
    assert "ETCDCTL_ENDPOINTS" in home.done("env")
    assert home.done("leader").startswith("n")
    home.done("snapshot", "save", "backup.db")

    home.done("down", "--wipe", "--yes")
    home.done("up", "1", "--from-snapshot", "backup.db", "--ports", str(free_block(1)))
    assert home.done("kv", "get", "key", "--print-value-only") == "kept\n"


@pytest.mark.parametrize("release", ["0.10.0", "0.11.0"])
def test_backups_of_each_release_stay_listed_and_restorable(
    home: ConclaveHome, tmp_path: Path, release: str
) -> None:
    schedule = "--backup-every", "1s", "--backup-to", str(tmp_path / "backups")
    old = start(home, package_of(release, tmp_path), "1", *schedule)
    for value in ("first", "second"):
        home.done("kv", "put", "key", value)
    until(lambda: (home.client().status()["backups"]["newest"] or {}).get("revision") == 3)
    if release != "0.10.0":  # the commands read the status of only the previous release
        assert "revision 3" in home.done("status")
    home.done("down")
    old.install()
    earlier = home.document("snapshot", "ls")["snapshots"]
    home.done("snapshot", "verify")

    home.done("up")
    until(lambda: home.client().call("snapshot.flush")["saved"])

    listed = home.document("snapshot", "ls")["snapshots"]
    assert (listed[: len(earlier)], listed[-1]["kept"]) == (earlier, "")
    home.done("snapshot", "restore", earlier[-1]["path"], "--rev", "2", "--yes")
    assert home.done("kv", "get", "key", "--print-value-only") == "first\n"


@pytest.mark.long
@pytest.mark.parametrize("is_encrypted", [False, True], ids=["plain", "encrypted"])
def test_recorded_changes_of_0_11_are_restored_by_revision_and_time(
    home: ConclaveHome, tmp_path: Path, is_encrypted: bool
) -> None:
    backups, identity = str(tmp_path / "backups"), []
    schedule = ["--backup-every", "1h", "--backup-to", backups]
    if is_encrypted:
        key = pytest.importorskip("pyrage").x25519.Identity.generate()
        (tmp_path / "key.txt").write_text(f"{key}\n")
        schedule += ["--backup-encrypt-to", str(key.to_public())]
        identity = ["--identity", str(tmp_path / "key.txt")]
    old = start(home, package_of("0.11.0", tmp_path), "1", *schedule)
    until(lambda: home.client().status()["backups"]["newest"])
    times = {}
    for value in ("first", "second", "third"):
        home.done("kv", "put", "key", value)
        until(lambda: home.client().call("snapshot.flush")["saved"])
        time.sleep(1.1)  # a state may lack the writes of the second before its time
        times[value] = datetime.now(UTC).isoformat()
    home.done("down", "--wipe", "--yes")
    old.install()

    def served() -> str:
        return home.done("kv", "get", "key", "--print-value-only").strip()

    home.done("snapshot", "verify", backups, *identity)
    home.done("up", "1", "--from-snapshot", backups, *identity, "--ports", str(free_block(1)))
    assert served() == "third"
    home.done("snapshot", "restore", backups, "--rev", "2", *identity, "--yes")
    assert served() == "first"
    home.done("snapshot", "restore", backups, "--at", times["second"], *identity, "--yes")
    assert served() == "second"


def test_hints_save_an_ephemeral_cluster_before_a_restart(
    home: ConclaveHome, tmp_path: Path
) -> None:
    start(home, package_of(PREVIOUS, tmp_path), "1", "--ephemeral").install()

    for command in ("status", "up 1 --ephemeral --tls"):
        ran = home(*command.split())
        assert (
            "conclave snapshot save FILE -c default, then conclave down" in ran.stdout + ran.stderr
        )


@pytest.mark.first_in_ci
@pytest.mark.parametrize("release", RELEASES)
def test_data_of_each_release_opens(home: ConclaveHome, tmp_path: Path, release: str) -> None:
    """The sizes of the values are those of each form of a record."""
    values = {f"key{size}": "v" * size for size in (10, 1_000, 5_000)}
    package = package_of(release, tmp_path)
    installation = Installation(home.directory / "venv", package)
    program = "conclave.tools.cli"
    if not package.exists():  # each directory is a package
        (installation.site / "release.pth").write_text(str(tmp_path))
        program = "tools.cli"

    def old(*words: str) -> None:
        command = [installation.python, "-P", "-m", program, *words]
        subprocess.run(command, env=home.environment, check=True, timeout=120)

    old("up", "3", "--tls", "--ports", str(free_block(3)), "--timeout", "90s")
    try:
        for key, value in values.items():
            old("kv", "put", key, value)
        old("replace", "n2")
    finally:
        old("down")

    home.done("up")

    home.done("kv", "put", "new", "value")
    home.done("wait", "healthy")
    for key, value in values.items():
        assert home.done("kv", "get", key, "--print-value-only") == f"{value}\n"


def test_data_of_0_10_0_opens_and_is_then_refused_by_it(home: ConclaveHome, tmp_path: Path) -> None:
    old = start(home, package_of("0.10.0", tmp_path), "1")
    home.done("kv", "put", "key", "kept")
    data = Path(home.client().status()["directory"])
    home.done("down")
    settings = (data / "cluster.json").read_bytes()

    def refusal() -> str:
        up = [old.python, "-P", "-m", "conclave.tools.cli", "up"]
        ran = subprocess.run(up, env=home.environment, capture_output=True, text=True, timeout=120)
        assert ran.returncode
        return ran.stderr

    home.done("up")
    assert home.done("kv", "get", "key", "--print-value-only") == "kept\n"
    home.done("down")

    assert "format 3" in refusal()
    (data / "cluster.json").write_bytes(settings)
    assert "format 2" in refusal()

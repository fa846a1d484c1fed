"""A cluster whose installation is replaced or deleted while it runs."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.support.home import at_home
from tests.support.installation import PACKAGE, Installation, package_of
from tests.support.ports import free_block

pytestmark = pytest.mark.e2e


@pytest.fixture
def home(tmp_path: Path) -> Iterator[ConclaveHome]:
    with at_home(tmp_path) as home:
        yield home


@pytest.fixture(scope="module")
def release_0_7_0(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return package_of("0.7.0", tmp_path_factory.mktemp("release"))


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


def test_hints_save_an_ephemeral_cluster_before_a_restart(
    home: ConclaveHome, release_0_7_0: Path
) -> None:
    start(home, release_0_7_0, "1", "--ephemeral").install()

    for command in ("status", "health --heartbeat-max 1s", "up 1 --ephemeral --tls"):
        ran = home(*command.split())
        assert "conclave snapshot save FILE, then conclave down" in ran.stdout + ran.stderr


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

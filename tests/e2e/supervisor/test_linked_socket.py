"""Without a usable XDG_RUNTIME_DIR, every home can use `/tmp/conclave-UID/NAME/ctl.sock`."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest

from conclave.cluster.directories.socket_link import create_link
from conclave.cluster.host.places import runtime_root
from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.support.polling import until

pytestmark = pytest.mark.e2e
UP = ("up", "1", "--ports", "auto")


@pytest.fixture
def homes(tmp_path: Path) -> Iterator[list[ConclaveHome]]:
    """Homes with no XDG_RUNTIME_DIR, a long one and a usable one. All name the same cluster."""
    name = f"link-{uuid4().hex[:12]}"
    homes = [ConclaveHome(tmp_path / each) for each in ("none", "long", "usable")]
    for home in homes:
        home.directory.mkdir()
        home.environment["CONCLAVE_CLUSTER"] = name
    del homes[0].environment["XDG_RUNTIME_DIR"]
    homes[1].environment["XDG_RUNTIME_DIR"] = str(tmp_path / ("long" * 20))
    yield homes
    for home in homes:
        home.close()
        shutil.rmtree(runtime_root(home.environment), ignore_errors=True)


def path_for(home: ConclaveHome) -> Path:
    return Path(f"/tmp/conclave-{os.getuid()}", home.environment["CONCLAVE_CLUSTER"], "ctl.sock")


def reached(home: ConclaveHome) -> str:
    """The data directory that a script of this home reaches, or the error; "" = no socket."""
    curl = ["curl", "-s", "--unix-socket", str(path_for(home)), "http://conclave/v1/status"]
    ran = subprocess.run(curl, env=home.environment, capture_output=True, timeout=DEADLINE_S)
    found = json.loads(ran.stdout or '{"directory": ""}')
    return str(found["error"]["message"] if "error" in found else found["directory"])


def directory_of(home: ConclaveHome) -> str:
    return str(home.directory / "data/conclave" / home.environment["CONCLAVE_CLUSTER"])


def test_path_leads_each_home_only_to_its_own_cluster(homes: list[ConclaveHome]) -> None:
    first, second, without_cluster = homes
    first.done(*UP)
    second.done(*UP)

    assert reached(first) == reached(without_cluster) == directory_of(first)
    assert f"has a cluster of the same name in {directory_of(second)}" in reached(second)

    first.done("down")
    until(lambda: reached(second) == directory_of(second))
    assert f"has a cluster of the same name in {directory_of(first)}" in reached(first)

    second.done("down")
    assert not path_for(second).parent.exists()


def test_home_that_owns_the_directory_ignores_the_link_and_replaces_it(
    homes: list[ConclaveHome],
) -> None:
    """The third home stands for the account's own, which no test may use."""
    other, _, own = homes
    other.done(*UP)
    runtime = runtime_root(own.environment) / own.environment["CONCLAVE_CLUSTER"]
    create_link(runtime, path_for(other).readlink())

    assert own("status").returncode == Exit.NOT_RUNNING
    assert own.document("ls")["clusters"] == []
    for command in ("down", "down --all", f"rm --yes {runtime.name}"):
        own.done(*command.split())
    assert (runtime / "ctl.sock").is_symlink()

    assert own.document(*UP)["directory"] == directory_of(own)
    assert not (runtime / "ctl.sock").is_symlink()
    assert other.document("status")["state"] == "READY"

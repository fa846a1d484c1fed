"""A killed search leaves no process, and the next search removes its directories."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from conclave.tools.explore.backend.workspace import open_workspace
from tests.cluster.traffic.test_connection import wait_until
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH
from tests.support.live_cluster import processes_in
from tests.support.process_end import end_all, wait_ended

KILLED = """
import os
from conclave.tools.explore.backend.workspace import open_workspace
with open_workspace() as workspace:
    workspace.renew()
    os.kill(os.getpid(), 9)
"""


@pytest.fixture
def home(tmp_path, clusters):
    home = ConclaveHome(tmp_path)
    home.environment["PATH"] = SEARCH_PATH
    yield home
    end_all(processes_in(home.runtime))
    home.close()


@pytest.fixture
def abandoned(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    subprocess.run([sys.executable, "-c", KILLED], env=os.environ | {"TMPDIR": str(tmp_path)})
    (root,) = tmp_path.glob("conclave-explore-*")
    return root


@pytest.mark.first_in_ci
@pytest.mark.timeout(300)
@pytest.mark.parametrize("keys", [{}, pytest.param({"kubernetes": True}, marks=NEEDS_ALL)])
def test_killed_search_leaves_no_process_and_no_directory(home, tmp_path, keys):
    client = "kubectl get namespaces" if keys else "conclave kv put a 1"
    service = {"run": f"{client}; sleep 1000 & sleep 1000"}
    step = {"exec": "trap '' TERM HUP IO; sleep 1000 & touch began; sleep 1000"}
    scenario = {"services": {"app": service}, "steps": [step], **keys}
    (tmp_path / "a.json").write_text(json.dumps(scenario))

    with home.start("explore", "a.json") as search:
        try:
            while not (tmp_path / "began").exists():  # a control plane may outlast `wait_until`
                with pytest.raises(subprocess.TimeoutExpired):
                    search.wait(0.1)
        finally:
            search.kill()
    wait_ended(processes_in(home.runtime))
    home("explore", "--list", "--", "false")

    assert not [*tmp_path.glob("conclave-*/*"), *tmp_path.glob("conclave-explore-*")]
    assert not [*home.runtime.glob("conclave/*"), *tmp_path.glob("data/conclave/*")]


def test_abandoned_workspace_is_removed(abandoned):
    (abandoned / "run" / "data").touch()
    (abandoned / "run").chmod(0o500)

    with open_workspace():
        assert not abandoned.exists()


def test_open_workspace_is_kept_by_this_process_and_by_others(abandoned, tmp_path):
    with open_workspace() as first:
        first.renew()
        subprocess.run([sys.executable, "-c", KILLED], env=os.environ | {"TMPDIR": str(tmp_path)})
        with open_workspace():
            assert Path(first.variables["TMPDIR"]).exists()


def test_directories_and_links_of_the_user_are_kept(abandoned, tmp_path):
    (tmp_path / "conclave-explore-notes").mkdir()
    (tmp_path / "conclave-explore-file").touch()
    shutil.copytree(abandoned, tmp_path / "conclave-explore-copy")
    abandoned.symlink_to(abandoned.rename(tmp_path / "moved"))
    before = set(tmp_path.rglob("*"))

    with open_workspace():
        pass

    assert set(tmp_path.rglob("*")) == before


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_workspace_of_another_user_is_kept(abandoned):
    os.chown(abandoned, 12345, -1)

    with open_workspace():
        assert (abandoned / "run").exists()


def test_search_that_is_killed_while_its_cluster_starts_leaves_no_directory(home, tmp_path):
    with home.start("explore", "--", "sleep", "1000") as search:
        try:
            wait_until(lambda: any(tmp_path.glob("conclave-*-ephemeral/*")))
        finally:
            search.kill()
    wait_ended(processes_in(home.runtime))
    home("explore", "--list", "--", "false")

    assert not list(tmp_path.glob("conclave-*/*"))

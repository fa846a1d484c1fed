"""The fixture `conclave_kube` with a real Kubernetes, in a run of pytest of its own."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from conclave.tools.cli.commands.kube import NOWHERE
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import DEADLINE_S, NEEDS_ALL, SEARCH_PATH
from tests.support.live_cluster import processes_in
from tests.support.process_end import wait_ended

pytestmark = [pytest.mark.e2e, pytest.mark.quiet, NEEDS_ALL]

SUITE = Path(__file__).with_name("kube_fixture_suite.py")
OTHER_CLUSTER = {"KUBECONFIG": str(NOWHERE), "KUBERNETES_SERVICE_HOST": ""}


def test_each_test_begins_with_the_same_objects_on_its_own_control_plane(tmp_path):
    home = ConclaveHome(tmp_path)
    kept = {name: text for name, text in home.environment.items() if not name.startswith("PYTEST")}
    own = {"PATH": SEARCH_PATH, "HOME": str(tmp_path), "PYTHONPATH": str(SUITE.parents[3])}
    try:
        ran = subprocess.run(
            [sys.executable, "-m", "pytest", "-q", shutil.copy(SUITE, tmp_path)],
            cwd=tmp_path,
            env=kept | own | OTHER_CLUSTER,
            capture_output=True,
            text=True,
            timeout=2 * DEADLINE_S,
        )
        wait_ended(processes_in(home.runtime))
    finally:
        home.close()

    assert ran.stdout.splitlines()[-1].startswith("1 failed, 26 passed in"), ran.stdout
    assert "AssertionError: on purpose" in ran.stdout
    assert "log of service apiserver" in ran.stdout

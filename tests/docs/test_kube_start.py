"""The first three commands of the guide to Kubernetes lead to `kubectl get pods`."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from conclave.tools.kube.control_plane.programs import INSTALL
from tests.support.guide import IN_OWN_NETWORK, ROOT, newcomer_in, stumbles, typed_commands

PAGE = (ROOT / "docs" / "guide" / "kubernetes.md").read_text()
COMMANDS = [typed for typed in typed_commands(PAGE) if "conda-forge" in typed.needs]
PINNED = {
    line.partition("=")[0]: line
    for line in (ROOT / ".ci" / "conda-packages").read_text().splitlines()
    if "=" in line and not line.startswith("#")
}
"""The versions of the other tests. Their download is cached, and no new release changes them."""


def test_guide_and_errors_name_the_same_first_command():
    assert len(COMMANDS) == 3
    assert COMMANDS[0].command == INSTALL
    assert {word for word in INSTALL.split() if word.startswith("kubernetes-")} <= PINNED.keys()


@pytest.mark.e2e
@pytest.mark.needs_kubernetes
@pytest.mark.skipif(not shutil.which("micromamba"), reason="needs micromamba")
def test_three_commands_lead_to_kubectl(tmp_path):
    if subprocess.run([*IN_OWN_NETWORK, "true"], capture_output=True).returncode:
        pytest.skip("this machine allows no own network")
    install, *others = COMMANDS

    # Only this command has a network, and the settings and downloads of this machine.
    installed = subprocess.run(
        [PINNED.get(word, word).replace("~", str(tmp_path)) for word in install.command.split()],
        env=os.environ | {"MAMBA_REGISTER_ENVS": "false"},
        capture_output=True,
        text=True,
    )

    assert installed.returncode == 0, installed.stdout + installed.stderr
    with newcomer_in(tmp_path, PATH=f"{sys.prefix}/bin:{os.defpath}") as newcomer:
        for typed in others:
            assert not stumbles(typed, *newcomer.type(typed.command))
        _, lines = newcomer.type("conclave kube up --json")
    services = json.loads("".join(lines))["services"]
    assert [*services] == ["apiserver", "controller-manager", "scheduler", "fake-nodes"]

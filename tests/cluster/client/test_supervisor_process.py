"""The end of supervisors that are hard to reach: in other containers, or without sockets."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.conclave_process import DEADLINE_S, ConclaveHome, first_lines

APART = ("unshare", "-rpf", "--mount-proc")
"""A PID namespace of its own; its first process is the command."""

pytestmark = pytest.mark.e2e


@pytest.mark.skipif(
    subprocess.run([*APART, "true"], capture_output=True).returncode != 0,
    reason="no PID namespaces here",
)
@pytest.mark.parametrize("prefix", [(), APART], ids=["from the host", "from another container"])
def test_down_ends_a_cluster_of_another_pid_namespace(
    tmp_path: Path, prefix: tuple[str, ...]
) -> None:
    home = ConclaveHome(tmp_path)
    command = home.command("up", "-n", "1", "--attach", "--ports", "auto", "--timeout", "5m")
    try:
        with subprocess.Popen(
            [*APART, *command], env=home.environment, stdout=subprocess.PIPE, text=True
        ) as attached:
            first_lines(attached, 1)

            down = subprocess.run(
                [*prefix, *home.command("down")],
                env=home.environment,
                capture_output=True,
                text=True,
                timeout=DEADLINE_S,
            )

            attached.communicate(timeout=DEADLINE_S)
        assert (down.returncode, down.stderr) == (0, "")
        assert attached.returncode == 0
        assert list(home.runtime.glob("conclave/*")) == []  # it could clear up to the end
    finally:
        home.close()


def test_down_ends_a_supervisor_whose_sockets_were_deleted(tmp_path: Path) -> None:
    home = ConclaveHome(tmp_path)
    try:
        home.done("up", "-n", "1", "--ports", "auto", "--timeout", "5m")
        shutil.rmtree(home.runtime / "conclave")
        shutil.rmtree(tmp_path / "data/conclave/default/sockets")

        status = home("status")
        home.done("down")

        assert status.returncode == 3
        assert "its sockets are missing" in status.stderr
        assert "conclave down" in status.stderr
        assert "is not running" in home("status").stderr
    finally:
        home.close()

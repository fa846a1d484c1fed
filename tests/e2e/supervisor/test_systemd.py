"""`up --attach` as a service of systemd."""

from __future__ import annotations

import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.conclave_process import DEADLINE_S
from tests.support.home import at_home

pytestmark = pytest.mark.e2e
GUIDE = Path(__file__).parents[3] / "docs" / "install.md"
(UNIT,) = re.findall(r"(?s)```ini\n(.*?)```", GUIDE.read_text())


def test_systemd_accepts_the_unit_of_the_guide(tmp_path: Path) -> None:
    if not shutil.which("systemd-analyze"):
        pytest.skip("needs systemd-analyze")
    unit = tmp_path / "conclave.service"
    unit.write_text(UNIT.replace("%h/.local/bin", str(Path(sys.executable).parent)))

    ran = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)

    assert ran.returncode == 0, ran.stderr
    assert unit.name not in ran.stderr  # a misspelled key is only a warning


@pytest.mark.parametrize(("engine", "prefix"), [("conclave", ""), ("etcd", "@")])
def test_only_the_command_notifies_when_the_cluster_serves(
    tmp_path: Path, engine: str, prefix: str
) -> None:
    with at_home(tmp_path) as home, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        address = home.environment["NOTIFY_SOCKET"] = f"{prefix}{home.runtime}/notify"
        systemd.bind(address.replace("@", "\0"))
        systemd.settimeout(DEADLINE_S)
        (home.directory / "conclave.toml").write_text('[services.idle]\nrun = "sleep 600"\n')

        with home.start("up", "1", "--attach", "--engine", engine, "--ports", "auto") as up:
            try:
                before_ready = set(iter(lambda: systemd.recv(100), b"READY=1"))
                assert before_ready == {b"EXTEND_TIMEOUT_USEC=60000000"}
                status = home.client().status()
                assert status["state"] == "READY"
                for child in (status["supervisor"], status["nodes"][0], status["services"][0]):
                    assert (
                        b"NOTIFY_SOCKET" not in Path(f"/proc/{child['pid']}/environ").read_bytes()
                    )
            finally:
                up.terminate()
                up.communicate(timeout=DEADLINE_S)

        assert systemd.recv(100) == b"STOPPING=1"
        assert f"SuccessExitStatus={up.returncode}\n" in UNIT

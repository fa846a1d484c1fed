"""Programs whose caller has closed their standard streams."""

from __future__ import annotations

import shlex
import subprocess
import sys

import pytest


@pytest.mark.parametrize(
    ("module", "arguments", "status"),
    [
        ("conclave.tools.cli", "version", 0),
        ("conclave.tools.cli", "status -c nobody", 3),
        ("conclave.tools.etcd", "--version", 0),
    ],
)
@pytest.mark.parametrize("closed", [">&-", "2>&-", "<&- >&- 2>&-"])
def test_exit_status_is_the_same(module: str, arguments: str, status: int, closed: str) -> None:
    program = shlex.join([sys.executable, "-P", "-m", module])

    done = subprocess.run(
        ["sh", "-c", f"{program} {arguments} {closed}"], capture_output=True, timeout=60
    )

    assert (done.returncode, done.stderr if "2>" in closed else b"") == (status, b"")

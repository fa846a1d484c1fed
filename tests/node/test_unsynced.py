"""The seccomp filter that makes sync calls return at once."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import errno, os, sys
from conclave.node.unsynced import skip_syncs
closed = os.dup(0)
os.close(closed)
if not skip_syncs():
    sys.exit("refused")
for sync in os.fsync, os.fdatasync:
    sync(closed)                     # the kernel would refuse it
try:
    os.close(closed)
except OSError as error:
    assert error.errno == errno.EBADF
print("served")
"""


def test_filter_answers_syncs_and_nothing_else() -> None:
    ran = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True)

    if ran.stderr == "refused\n":
        pytest.skip("this system refuses the seccomp filter")
    assert ran.stdout == "served\n", ran.stderr

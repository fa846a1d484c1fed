"""Clients of another account of this machine. Only root can create them."""

import ctypes
import os
import shutil
import socket
import subprocess
from contextlib import contextmanager

import pytest

UID = 54_321
AS_OTHER = ("setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups")
NEEDS_OTHER_ACCOUNT = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("setpriv"), reason="only root can act as another account"
)


def socket_of(uid, family=socket.AF_INET):
    """A socket belongs to the file system user ID of the thread that creates it."""
    libc = ctypes.CDLL(None)
    libc.setfsuid(uid)
    try:
        return socket.socket(family)
    finally:
        libc.setfsuid(os.geteuid())


@contextmanager
def bound_by_permissions():
    """Let the modes of files apply to this thread and its new threads, also for root."""
    libc, version_3, overrides = ctypes.CDLL(None), 0x20080522, 0b110  # see capget(2)
    header, sets = (ctypes.c_uint32 * 2)(version_3, 0), (ctypes.c_uint32 * 6)()
    assert libc.capget(header, sets) == 0
    effective = sets[0]
    sets[0] &= ~overrides
    assert libc.capset(header, sets) == 0
    try:
        yield
    finally:
        sets[0] = effective
        libc.capset(header, sets)


def run_as_other(program, *arguments):
    """Run a binary, also from a directory that the account cannot enter."""
    with open(program, "rb") as file:
        return subprocess.run(
            [*AS_OTHER, f"/proc/self/fd/{file.fileno()}", *arguments],
            pass_fds=[file.fileno()],
            capture_output=True,
            text=True,
            timeout=60,
            cwd="/",
            env={"PATH": os.environ["PATH"]},
        )

"""Chooses the Unix user under which a program of conclave's container image runs.

The image starts as user 0 in group 1000. No container engine chooses this pair by itself, so it
means that `--user` was not given. The programs then drop root where the volumes allow it.

Sources: capabilities(7), capset(2), and execve(2) on the set-user-ID bit.
"""

from __future__ import annotations

import ctypes
import os
import stat
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

USUAL_ID = 1000
"""User and group of conclave's commands."""
AS_USUAL_USER = "/opt/conclave/usual-user/env"
"""A copy of env(1) with the set-user-ID bit of user 1000. It needs no capability.

Root runs this file, and its owner could rewrite it. So only root may enter its directory."""
ROOT_HOME = "/root"
"""The image's $HOME. Root's programs run files in it, so no other account can write there."""
PR_SET_KEEPCAPS = 8
CAPABILITY_VERSION = 0x20080522
DAC_OVERRIDE = 1 << 1
"""The capability to read and write files regardless of their modes."""


def existing(directory: Path) -> Path:
    """Return a directory, or the nearest one above it that exists."""
    return next(each for each in (directory, *directory.parents) if os.path.exists(each))


def owner_of(directory: Path) -> tuple[int, int]:
    """Return the user and the group that can write a directory, which may not exist yet."""
    found = existing(directory).stat()
    return (USUAL_ID, USUAL_ID) if found.st_mode & stat.S_IWOTH else (found.st_uid, found.st_gid)


def become(
    user: int = USUAL_ID, group: int = USUAL_ID, needs: Mapping[Path, int] | None = None
) -> None:
    """Switch to this user and group, unless the container was started with `--user`.

    The container may lack the capability to switch. For user 1000, the program then starts again
    through `AS_USUAL_USER`. For any other user, it stays user 0.

    Args:
        needs: files with the access that the program needs, as for `os.access`. If the new user
            lacks one, the process keeps `DAC_OVERRIDE`: keys and snapshots often belong to root.
    """
    if (os.geteuid(), os.getegid()) != (0, USUAL_ID):
        return
    present = {path: mode for path, mode in (needs or {}).items() if os.path.exists(path)}
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_KEEPCAPS, int(bool(present)), 0, 0, 0)
    try:
        os.setgroups([each for each in os.getgroups() if each not in (0, USUAL_ID)])
        os.setgid(group)
        os.setuid(user)
    except OSError:  # the container lacks the capability, or this ID
        if user == USUAL_ID:
            _start_again_as_usual_user()
        return
    if present and user != 0:
        suffices = all(os.access(path, mode) for path, mode in present.items())
        if suffices or not _limit_capabilities(libc, DAC_OVERRIDE):
            _limit_capabilities(libc, 0)


def finish_becoming() -> None:
    """After a start through `AS_USUAL_USER`, also drop the real user ID, which is still 0."""
    if (os.getuid(), os.geteuid()) == (0, USUAL_ID):
        os.setresuid(USUAL_ID, USUAL_ID, USUAL_ID)


def use_home(directory: Path) -> None:
    """Set $HOME for the next program, unless the container was started with its own."""
    if os.environ.get("HOME") == ROOT_HOME:
        os.environ["HOME"] = str(directory)


def _start_again_as_usual_user() -> None:
    """Replace this process by the same program as user 1000. Return if the set-user-ID bit has no
    effect, as with `no-new-privileges`."""
    with suppress(OSError):
        tried = subprocess.run([AS_USUAL_USER, "id", "-u"], capture_output=True, check=False)
        if tried.stdout.strip() == b"%d" % USUAL_ID:
            os.execv(AS_USUAL_USER, [AS_USUAL_USER, sys.executable, *sys.argv])  # noqa: S606


def _limit_capabilities(libc: ctypes.CDLL, kept: int) -> bool:
    """Return whether this process now has exactly these capabilities."""
    header = (ctypes.c_uint32 * 2)(CAPABILITY_VERSION, 0)
    effective_and_permitted = (ctypes.c_uint32 * 6)(kept, kept)
    return bool(libc.capset(header, effective_and_permitted) == 0)

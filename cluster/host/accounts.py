"""The accounts of this machine: their names, which of them conclave trusts, and the directories
that root leaves to them."""

from __future__ import annotations

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final

MARKS: Final = ("supervisor.lock", "started.json")
"""Files that only a data directory has."""
MARKS_BELOW: Final = ("*/cluster.json", "*/elsewhere.json")
"""The same for a directory `conclave`, which has those of all clusters of one account."""


def user_name(uid: int) -> str:
    """The name of an account; "uid 1234" if it has none."""
    import pwd  # most commands end without it

    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"uid {uid}"


def is_trusted(uid: int) -> bool:
    """Whether files of an account may control the commands of this user."""
    return uid in (os.geteuid(), 0)


def check_may_write(path: Path) -> None:
    """Keep root from changing the clusters of another account, as after `sudo -E`. That account
    could neither read nor delete root's private files. The system refuses any other user.

    Raises:
        PermissionError: the path is in such a directory.
    """
    if (owner := other_owner(path)) is not None:
        text = f"root does not change the clusters of {user_name(owner)}"
        raise PermissionError(errno.EPERM, text, str(path))


def other_owner(path: Path) -> int | None:
    """For root, the other account whose clusters use a directory at or above a path."""
    if os.geteuid() != 0:
        return None
    real = Path(os.path.realpath(path))
    for directory in (real, *real.parents):
        if (owner := _cluster_owner(directory)) is not None:
            return owner or None
    return None


def _cluster_owner(directory: Path) -> int | None:
    """None = no cluster uses it. In a directory such as /tmp, any account can create a mark."""
    marks = [directory / name for name in MARKS]
    with suppress(OSError):
        found = directory.stat()
        if directory.name == "conclave" and found.st_uid != 0:
            below = (mark for pattern in MARKS_BELOW for mark in directory.glob(pattern))
            if any(mark.lstat().st_uid == found.st_uid for mark in below):
                return found.st_uid
        for mark in filter(os.path.lexists, marks):
            owner = mark.lstat().st_uid
            if owner == found.st_uid or not found.st_mode & stat.S_ISVTX:
                return owner
    return None


def as_owner(uid: int) -> str:
    """The hint for root. Source: sudo(8), which takes a number after `#`."""
    name = user_name(uid)
    user = f"'#{uid}'" if name == f"uid {uid}" else name
    return f"run the command as the owner: sudo -u {user} conclave ..."

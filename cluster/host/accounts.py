"""The accounts of this machine: their names, and which of them conclave trusts."""

from __future__ import annotations

import os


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

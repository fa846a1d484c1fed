"""Keeps a password out of what shell commands inherit and print."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

HIDDEN: Final = "(hidden)"
VARIABLES: Final = ("CONCLAVE_PASSWORD", "ETCDCTL_PASSWORD")
LOG_BYTES_MAX: Final = 16 << 20
"""So much of the end of a log is searched."""


def masked(text: str, password: str | None) -> str:
    """A text without the password, which may stand in a command that is quoted for `sudo`."""
    if not password:
        return text
    quoted = shlex.quote(f" {password}")[2:-1]
    return re.sub(f"{re.escape(quoted)}|{re.escape(password)}", HIDDEN, text)


def environment_for(command: str, variables: Mapping[str, str], password: str) -> dict[str, str]:
    """The variables without those that hold a password, unless the command names them."""

    def is_secret(name: str, value: str) -> bool:
        if name in VARIABLES or (name == "ETCDCTL_USER" and ":" in value):
            return True
        return bool(password and re.search(rf"(^|[:=]){re.escape(password)}($|[@\s])", value))

    named = set(re.findall(r"\w+", command))
    return {
        key: text for key, text in variables.items() if key in named or not is_secret(key, text)
    }


def erase(log: Path, password: str | None) -> None:
    """Overwrite the password in a log with asterisks.

    A filter in a pipe is not possible: a process that a command leaves in the background writes to
    the log too, and must not depend on conclave.
    """
    if not password:
        return
    secret = os.fsencode(password)
    with suppress(OSError), log.open("r+b") as file:
        start = file.seek(max(0, file.seek(0, os.SEEK_END) - LOG_BYTES_MAX))
        for found in re.finditer(re.escape(secret), file.read(LOG_BYTES_MAX)):
            file.seek(start + found.start())
            file.write(b"*" * len(secret))

"""Detects that a certificate or a key was renewed, so that its user can load it again."""

from __future__ import annotations

import os


def file_stamp(path: str) -> tuple[int, int, int]:
    """Return a value that changes when a file changes; zeros if the file is missing."""
    try:
        found = os.stat(path)
    except OSError:
        return (0, 0, 0)
    return (found.st_mtime_ns, found.st_ino, found.st_size)

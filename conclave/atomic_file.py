"""Replaces a file in one step, so that a reader finds either all of the old content or of the new.

Every folder may import this module.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO


@contextmanager
def replacing(
    path: Path, *, mode: int | None = 0o600, sync: bool = True, draft: Path | None = None
) -> Iterator[BinaryIO]:
    """Yield a new file, which takes the place of `path` unless the block fails.

    Args:
        mode: its permissions, from its creation on; None = as the umask says.
        sync: its content is on disk before the rename. The rename itself survives a power cut
            only after `sync_path(path.parent)`.
        draft: its name until then; by default NAME.new. A file of that name, which a killed
            process may have left, is deleted. Concurrent writers need a `unique_draft`.

    Raises:
        OSError: the file cannot be written. `path` is unchanged, and the draft is gone.
    """
    draft = draft or path.with_name(f"{path.name}.new")
    draft.unlink(missing_ok=True)
    descriptor = os.open(
        draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666 if mode is None else mode
    )
    try:
        with open(descriptor, "wb") as file:
            if mode is not None:
                os.fchmod(descriptor, mode)  # the umask may have taken rights away
            yield file
            if sync:
                file.flush()
                os.fsync(descriptor)
        os.replace(draft, path)
    except BaseException:
        with suppress(OSError):
            draft.unlink()
        raise


def unique_draft(path: Path) -> Path:
    """Return a hidden name beside `path` that no other writer and no user's file has."""
    return path.with_name(f".conclave-{os.urandom(4).hex()}.new")


def sync_path(path: Path) -> None:
    """Make a file or directory survive a power cut in its present form."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)

"""A `Destination` on a disk. It follows no symbolic link to a file, because that is the user's."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Final

from conclave.atomic_file import replacing, sync_path
from conclave.cluster.backups.destination.errors import ObjectError, delete_each
from conclave.cluster.model.hints import Hint

SCANS_MAX: Final = 4
DRAFT: Final = ".conclave-draft"
OF_ONE_FILE: Final = {
    errno.EACCES: "check the owner and the permissions of the file and its directory",
    errno.EPERM: "check the owner and the attributes of the file",
    errno.EIO: "check the disk",
    errno.EISDIR: "move this directory elsewhere",
    errno.ELOOP: "replace the symbolic link by the file",
}
"""The hints for the errors that may leave the other files usable."""


class Directory:
    """See `Destination`."""

    def __init__(self, root: Path) -> None:
        self.location = str(root)
        self.path: Path | None = root
        self._root = root

    def sizes(self, folder: str = "") -> dict[str, int]:
        """A scan may miss both a file and the one that replaces it, so a change repeats it."""
        place, found = self._root / folder, dict[str, int]()
        for _ in range(SCANS_MAX):
            changed_ns = place.stat().st_mtime_ns
            with os.scandir(place) as entries:
                for each in entries:
                    with suppress(FileNotFoundError):
                        if each.name not in found and each.is_file(follow_symlinks=False):
                            found[each.name] = each.stat().st_size
            if place.stat().st_mtime_ns == changed_ns:
                break
        return found

    def folders(self, folder: str) -> list[str]:
        with os.scandir(self._root / folder) as entries:
            return [each.name for each in entries if each.is_dir(follow_symlinks=False)]

    def read(self, name: str, start: int, size: int) -> bytes:
        with self.opened(name) as file, _concerning(self._root / name):
            file.seek(start)
            return file.read(size)

    def opened(self, name: str) -> IO[bytes]:
        with _concerning(path := self._root / name):
            return open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb")

    def write(self, name: str, content: bytes) -> None:
        path = self._root / name
        # A subfolder has one writer, whose next draft replaces an abandoned one.
        with replacing(path, draft=path.with_name(DRAFT) if "/" in name else None) as file:
            file.write(content)
        sync_names(path.parent)

    def adopt(self, file: Path, name: str) -> None:
        os.rename(file, self._root / name)
        sync_names(self._root)

    def delete(self, names: list[str]) -> None:
        delete_each(names, self._delete)

    def _delete(self, name: str) -> None:
        with _concerning(path := self._root / name):
            path.unlink(missing_ok=True)


@contextmanager
def _concerning(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if (hint := OF_ONE_FILE.get(error.errno or 0)) is None:
            raise
        raise ObjectError(error.errno, str(error.strerror), Hint(hint), str(path)) from None


def sync_names(directory: Path) -> None:
    """Make the renames in a directory durable."""
    with suppress(OSError):  # a directory may be writable, and not readable
        sync_path(directory)

"""A `Destination` on a disk. It follows no symbolic link to a file, because that is the user's."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from conclave.atomic_file import replacing, sync_path

SCANS_MAX: Final = 4
DRAFT: Final = ".conclave-draft"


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
        with self.opened(name) as file:
            file.seek(start)
            return file.read(size)

    def opened(self, name: str) -> IO[bytes]:
        return open(os.open(self._root / name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb")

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
        for name in names:
            (self._root / name).unlink(missing_ok=True)


def sync_names(directory: Path) -> None:
    """Make the renames in a directory durable."""
    with suppress(OSError):  # a directory may be writable, and not readable
        sync_path(directory)

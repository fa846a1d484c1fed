"""The archives in which a store travels to and from a member's machine.

etcd allocates 64 MB for each WAL file, and most of that is zeros. They would take longer than the
data of a small cluster.
"""

from __future__ import annotations

import os
import tarfile
from pathlib import Path
from typing import IO, Final

CHUNK_BYTES: Final = 1 << 20
DIRECTORIES: Final = (["member", "wal"], ["member", "snap"])


def pack(store: Path, archive: IO[bytes]) -> None:
    """Write the contents of a new directory `member`. Its WAL has a few small records, so the first
    chunk has them all. etcd extends the file."""
    for log in store.glob("wal/*.wal"):
        os.truncate(log, min(CHUNK_BYTES, log.stat().st_size))
    with tarfile.open(fileobj=archive, mode="w:gz", compresslevel=1) as packed:
        for each in sorted(store.iterdir()):
            packed.add(each, each.name)
    archive.seek(0)


def unpack(archive: IO[bytes], directory: Path) -> None:
    """Fill a data directory. Only regular files of a store are taken, so the archive cannot write
    anywhere else.

    Raises:
        TarError, EOFError: it is not a whole archive.
    """
    archive.seek(0)
    with tarfile.open(fileobj=archive, mode="r:gz") as packed:
        for entry in packed:
            *parents, name = entry.name.split("/")
            content = packed.extractfile(entry) if entry.isfile() else None
            if content and parents in DIRECTORIES:
                directory.joinpath(*parents).mkdir(mode=0o700, parents=True, exist_ok=True)
                _copy_with_holes(content, directory.joinpath(*parents, name))


def _copy_with_holes(content: IO[bytes], path: Path) -> None:
    zeros = bytes(CHUNK_BYTES)
    with path.open("wb") as file:
        while chunk := content.read(CHUNK_BYTES):
            if chunk == zeros:
                file.seek(CHUNK_BYTES, os.SEEK_CUR)
            else:
                file.write(chunk)
        file.truncate()

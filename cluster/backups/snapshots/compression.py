"""Compresses a snapshot with gzip, and verifies the result."""

from __future__ import annotations

import gzip
import os
import struct
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import IO, Final

from conclave import progress
from conclave.cluster.backups.label import PLAIN_HEADER
from conclave.node.storage.snapshot_copy import PIECE_BYTES

LEVEL: Final = 1
"""The fastest, because the nodes share the CPUs."""
COMPRESSING: Final = "compressing the snapshot"


def compressed(pieces: Iterable[bytes], header: bytes = PLAIN_HEADER) -> Iterator[bytes]:
    """A gzip file. Python's `gzip` cannot write an extra field. Source: RFC 1952, 2.3."""
    deflate = zlib.compressobj(LEVEL, wbits=-zlib.MAX_WBITS)
    checksum = size = 0
    yield header
    for piece in pieces:
        checksum, size = zlib.crc32(piece, checksum), size + len(piece)
        progress.report(COMPRESSING, size)
        yield deflate.compress(piece)
    yield deflate.flush() + struct.pack("<II", checksum, size % (1 << 32))


def has_content(path: Path, digest: str) -> bool:
    """Whether a gzip file on disk has the content with this SHA-256. Raises `OSError`."""
    with open(path, "rb") as file, gzip.GzipFile(fileobj=file) as content:
        with suppress(OSError):  # drop the cached pages, so that the disk is read
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        try:
            return sha256_of(content) == digest
        except (gzip.BadGzipFile, EOFError, zlib.error):
            return False


def sha256_of(stream: IO[bytes] | gzip.GzipFile) -> str:
    """The SHA-256 of the rest of a stream."""
    found = sha256()
    while piece := stream.read(PIECE_BYTES):
        found.update(piece)
        progress.report("verifying the file", stream.tell())
    return found.hexdigest()

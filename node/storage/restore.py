"""Starts a cluster from an etcd snapshot file.

All founding members use the same file. Its digest is stored when the cluster is created, so that a
member that first starts later cannot use another file.

Source: etcdctl/snapshot/v3_snapshot.go: a saved snapshot ends with its SHA-256.
"""

from __future__ import annotations

import mmap
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path
from stat import S_ISREG

from conclave.node.errors import ConfigError
from conclave.node.machine.answer import Operation
from conclave.node.machine.restore import SnapshotUnusable, records
from conclave.store.bolt import BoltReader
from conclave.store.engine import Reader
from conclave.store.errors import Damaged

PAGE_BYTES_MIN = 512
DIGEST_BYTES = 32


def digest_of(path: Path) -> str:
    """Check a snapshot file and return its SHA-256 as hex.

    A file without a checksum at its end is accepted: it is a copy of a stopped etcd's database.

    Raises:
        ConfigError: the file cannot be read, is damaged, or is not a snapshot.
    """
    content = _opened(path)
    body = len(content)
    if body % PAGE_BYTES_MIN == DIGEST_BYTES:
        body -= DIGEST_BYTES
    digest, ending = sha256(content[:body]), content[body:]
    if ending and digest.digest() != ending:
        raise ConfigError(f"{path} is corrupt: SHA-256 checksum mismatch")
    try:
        if b"key" not in BoltReader(content).buckets():
            raise ConfigError(f"{path} is not an etcd snapshot")
    except Damaged as damage:
        raise ConfigError(f"{path} is not an etcd snapshot: {damage.what}") from damage
    digest.update(ending)
    return digest.hexdigest()


def seed(path: Path, digest: str, state: Reader) -> Iterable[list[Operation]]:
    """The initial state in batches. `state` shows the batches that were already stored.

    Raises:
        ConfigError: the file has another digest or cannot be used.
    """
    if digest_of(path) != digest:
        raise ConfigError(f"{path} is not the snapshot file that this cluster was created from")
    try:
        yield from records(BoltReader(_opened(path)).items, state.get)
    except (Damaged, SnapshotUnusable) as error:
        raise ConfigError(f"cannot restore from {path}: {error}") from error


def _opened(path: Path) -> memoryview:
    """The file's content, mapped into memory. A pipe has none, and to open one may block."""
    try:
        found = path.stat()
        if not S_ISREG(found.st_mode):
            raise ConfigError(f"{path} is not a regular file")
        if not found.st_size:
            raise ConfigError(f"{path} is empty")
        with open(path, "rb") as file:
            return memoryview(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ))
    except (OSError, ValueError) as error:
        raise ConfigError(f"cannot read {path}: {error}") from error

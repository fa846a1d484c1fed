"""Reads the cluster version from the database of a real etcd that does not run.

Source: etcd server/storage/schema/membership.go.
"""

from __future__ import annotations

import mmap
from contextlib import suppress
from pathlib import Path

from conclave.cluster.engine.binary import minor_of
from conclave.store.bolt import BoltReader
from conclave.store.errors import Damaged


def stored_version(directory: Path) -> tuple[int, ...]:
    """That of a data directory; () = it has none, or is unreadable, which its start reports."""
    with suppress(OSError, ValueError, Damaged), open(directory / "member/snap/db", "rb") as file:
        content = memoryview(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ))
        facts = {bytes(key): bytes(value) for key, value in BoltReader(content).items(b"cluster")}
        return minor_of(facts.get(b"clusterVersion", b"").decode())
    return ()

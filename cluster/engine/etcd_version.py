"""Reads the cluster version and the last release of a real etcd that does not run.

Source: etcd server/storage/schema/membership.go.
"""

from __future__ import annotations

import mmap
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.cluster.members.rules.releases import minor_of
from conclave.store.bolt import BoltReader
from conclave.store.errors import Damaged

STARTED: Final = b'"local-server-version":"'
"""etcd logs this at each start, before its release."""


def stored_version(directory: Path) -> tuple[int, ...]:
    """That of a data directory; () = it has none, or is unreadable, which its start reports."""
    with suppress(OSError, ValueError, Damaged), open(directory / "member/snap/db", "rb") as file:
        content = memoryview(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ))
        facts = {bytes(key): bytes(value) for key, value in BoltReader(content).items(b"cluster")}
        return minor_of(facts.get(b"clusterVersion", b"").decode())
    return ()


def release_in_log(log: Path) -> str:
    """That of the last start in a member's log, because its database has only the minor release.
    "" = the log does not tell."""
    with suppress(OSError, ValueError), open(log, "rb") as file:
        content = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
        if (at := content.rfind(STARTED)) >= 0:
            return content[at + len(STARTED) : at + len(STARTED) + 20].partition(b'"')[0].decode()
    return ""

"""Checks that a member's machine has the space for a new store."""

from __future__ import annotations

from typing import Final

from conclave.cluster.members.rules.inspection import Inspection, Store
from conclave.cluster.model.errors import Unsafe
from conclave.cluster.model.hints import again, then
from conclave.wording import format_size

LOG_BYTES: Final = 2 * 64_000_000
"""etcd allocates its log file and the next one in advance."""


def store_of(found: Inspection) -> Store:
    """Raises the `ClusterError` of an inspection that has not seen the data directory."""
    if found.store is None:
        error = found.error or found.store_error
        assert error is not None
        raise error
    return found.store


def check_space(name: str, found: Inspection, database_bytes: int) -> None:
    """Raise `Unsafe` unless a new store fits beside the old one."""
    free_bytes, needed = store_of(found).free_bytes, database_bytes + LOG_BYTES
    if free_bytes < needed:
        raise Unsafe(
            f"the new store of {name} needs {format_size(needed)}, but its disk has "
            f"{format_size(free_bytes)} free",
            hint=then("free space on its machine", again()),
        )

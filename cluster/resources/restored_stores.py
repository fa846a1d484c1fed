"""Records the UUID of each store that a restore has created under the old IDs.

A store from before that restore has the right IDs too, and often a higher term. If it returned, it
would win an election, and mix two histories. So a node accepts only the recorded store.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.settings.config import ClusterPaths


def record(paths: ClusterPaths, uuids: Mapping[int, str]) -> None:
    """Replace the record. `uuids` has hex by member ID; empty = accept every store."""
    if uuids:
        write_json(_file(paths), {f"{member:x}": uuid for member, uuid in uuids.items()})
    else:
        _file(paths).unlink(missing_ok=True)


def expected_uuid(paths: ClusterPaths, member_id: int) -> str:
    """The UUID that a member's store must have; "" = any."""
    with suppress(OSError, ValueError, KeyError, TypeError):
        return str(read_json(_file(paths))[f"{member_id:x}"])
    return ""


def _file(paths: ClusterPaths) -> Path:
    return paths.saved / ".restored.json"

"""Starts a temporary cluster from a snapshot, and checks that it serves the snapshot's keys."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from conclave import progress
from conclave.cluster.backups.snapshots.contents import Contents, digest_of
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.etcd_access import connect_through
from conclave.cluster.client.launch import launch
from conclave.cluster.directories.space import check_room
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import History
from conclave.cluster.model.errors import ClusterError, NotRunning, StartFailed
from conclave.cluster.settings.config import ANY_PORTS, ClusterConfig, load
from conclave.cluster.settings.engine_defaults import default_config
from conclave.node.proto import kv_pb2
from conclave.node.storage.snapshot_file import SnapshotFile

START_S: Final = 600.0
"""Without progress."""
REQUEST_S: Final = 60.0
REPORT_EVERY: Final = 4096


def failure_of(snapshot: SnapshotFile, wanted: Contents, data: Path, directory: Path) -> str:
    """What a cluster with this state does wrong; "" = nothing.

    Args:
        data: of the cluster whose engine is tried. Without one, it is conclave's own.
        directory: for its snapshot. Its data is in $TMPDIR.

    Raises:
        ClusterError: no cluster could be tried, for example without disk space.
    """
    seed = directory / "state.db"
    check_room("the temporary cluster", directory, snapshot.database.used_bytes)
    with open(seed, "wb") as file:
        file.writelines(snapshot.pieces())
    config = _config(data, seed)
    cluster = ClusterClient(config.name)
    try:
        deque(launch(config, idle_s=START_S, owner=os.getpid()), 0)
        with connect_through(cluster, cluster.status(), REQUEST_S) as client:
            # Leases expire, so the keys are read at the revision of the snapshot.
            history = History(client, Request(key=b"", prefix=True))
            served = _served(history.keys(snapshot.revision()), wanted.keys)
    except StartFailed as error:
        if "snapshot" not in error.data:
            raise
        return f"does not start: {error.message}"
    finally:
        with suppress(NotRunning):
            cluster.down(wipe=True)
        seed.unlink()
    return (
        "" if served == wanted else f"serves {served.keys} keys that differ from its {wanted.keys}"
    )


def _config(data: Path, seed: Path) -> ClusterConfig:
    own = None
    with suppress(ClusterError):
        stored = load(data / "cluster.json")
        own = stored and stored[0].capabilities.runs_members and stored[0]
    return replace(
        default_config(f"verify-{os.urandom(3).hex()}", own.engine if own else "conclave"),
        etcd_path=own.etcd_path if own else "",
        nodes=1,
        port_base=ANY_PORTS,
        ephemeral=True,
        unsafe_no_fsync=True,
        seed_path=str(seed),
        keep_revisions=True,
    )


def _served(versions: Iterable[kv_pb2.KeyValue], total: int) -> Contents:
    count = digest = 0
    for count, version in enumerate(versions, 1):
        digest += digest_of(version)
        if not count % REPORT_EVERY:
            progress.report("reading the temporary cluster", count, total)
    return Contents(count, digest)

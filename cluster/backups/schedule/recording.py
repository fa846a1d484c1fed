"""Gives the recorder of changes the members, the destination and the records of a cluster."""

from __future__ import annotations

import os
from collections.abc import Generator
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import Final

from conclave.cluster.backups.changes.layout import AUTH_BUCKETS, Users, recording_prefix
from conclave.cluster.backups.changes.recorder import Job, Recorder, Report
from conclave.cluster.backups.destination.errors import ObjectError
from conclave.cluster.backups.destination.interface import Destination, destination_at
from conclave.cluster.backups.label import BACKUP_NAME
from conclave.cluster.backups.record import (
    check_mounted,
    read_record,
    record_with_token,
    writer_id,
)
from conclave.cluster.backups.snapshots import files
from conclave.cluster.client.etcd_access import serving_endpoints
from conclave.cluster.directories.space import stopping_at_reserve
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.external import expected_cluster_id
from conclave.cluster.model.hints import command
from conclave.cluster.model.node_choice import objections
from conclave.cluster.operations.access import Access
from conclave.cluster.settings.backups import check_outside
from conclave.cluster.times.clock import Clock
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.progress import RECEIVING

SNAPSHOT_S: Final = 30.0
"""Time for each part of the snapshot that a change of users needs."""


def record(
    access: Access, location: str, encrypt_to: str, lag_ms: int, clock: Clock
) -> Generator[Report | None, bytes, str]:
    """As `Recorder.run`. It also raises `ClusterError`."""
    status, data, destination = access.running, access.data, destination_at(location)
    if destination.path:
        check_outside(location, data)
    objected = objections(status)
    avoided = {node["client"] for node in status["nodes"] if node["name"] in objected}
    if not (endpoints := [each for each in serving_endpoints(status) if each not in avoided]):
        raise Conflict("; ".join(objected.values()), hint=command("health"))
    endpoints[:2] = reversed(endpoints[:2])  # the first is the leader, which every write waits for

    def connect(endpoint: str, timeout_s: float) -> EtcdClient:
        return replace(access, timeout_s=timeout_s).open([endpoint], access.token)

    def fetch_users(endpoint: str) -> Users:
        with (
            connect(endpoint, SNAPSHOT_S) as client,
            TemporaryFile(dir=data) as file,
            stopping_at_reserve("a snapshot with the users", data, RECEIVING),
        ):
            database = SnapshotFile.receive(client.snapshot(), file, "the snapshot").database
            return {name: list(database.items(name)) for name in AUTH_BUCKETS}

    with files.writing(f"to {data}", ""):
        cluster, writer = status["cluster"], writer_id(data, record_with_token(data))
        job = Job(
            destination=destination,
            data=data,
            prefix=recording_prefix(cluster, writer),
            encrypt_to=encrypt_to,
            lag_s=lag_ms / 1e3,
            clock=clock,
            endpoints=endpoints,
            connect=connect,
            cluster_id=expected_cluster_id(status) or 0,
            runs_etcd=status["engine"] == "etcd",
            fetch_users=fetch_users,
            has_snapshot=partial(_has_snapshot, data, destination),
            other_snapshots=partial(_other_snapshots, destination, cluster, writer),
        )
        return (yield from Recorder(job).run())


def _other_snapshots(destination: Destination, cluster: str, writer: str) -> set[str]:
    names = filter(None, map(BACKUP_NAME.fullmatch, destination.sizes()))
    return {each[0] for each in names if each[1] == cluster and f"Z-{writer[:6]}." not in each[0]}


def _has_snapshot(data: Path, destination: Destination, recording: str) -> bool:
    """See `Writer`."""
    record = read_record(data).about(destination.location)
    if record.newest is None:
        return True
    try:
        destination.read(os.path.basename(record.newest["path"]), 0, 1)
    except FileNotFoundError:
        check_mounted(record)
        was_superseded = read_record(data).newest != record.newest
        return was_superseded or record.recording != recording
    except ObjectError:
        pass  # it is there, and the next backup writes one that can be read
    return True

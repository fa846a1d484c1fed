"""The jobs that save, check, list and verify snapshots, and record changes.

The supervisor's worker runs a job, or else the caller. The supervisor imports this module only to
name a job, so each job imports its own modules. A job returns a JSON document. It may raise
`ClusterError`, or `ClientError` if a member fails.
"""

from __future__ import annotations

import os
from collections.abc import Generator, Iterable
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import IO, TYPE_CHECKING, Final, NamedTuple

from conclave.cluster.methods import data as api
from conclave.cluster.model.backup import (
    LATEST,
    BackupState,
    SavedSnapshot,
    SnapshotList,
    SnapshotStatus,
    Verification,
)
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.location import is_object_url
from conclave.cluster.operations.access import Access
from conclave.cluster.process import backup_credentials

if TYPE_CHECKING:
    from conclave.cluster.backups.changes.recorder import Report
    from conclave.cluster.backups.schedule.before_compaction import SavedHistory
    from conclave.cluster.backups.schedule.scheduled import Outcome
    from conclave.cluster.backups.state import State
    from conclave.cluster.settings.config import ClusterConfig
    from conclave.cluster.times.clock import Clock
    from conclave.node.storage.snapshot_file import SnapshotFile, Summary


NICENESS: Final = 5
"""Of backups and verifications. The nodes come first, but a busy machine must not starve them."""
FUTURE_REVISION: Final = 2**62


class Held(NamedTuple):
    """A checked snapshot, and the member that has sent it."""

    node: str
    doubt: str
    """Why it may lack acknowledged writes; "" = a quorum has confirmed that it has all."""
    file: SnapshotFile
    summary: Summary
    warnings: tuple[str, ...] = ()
    """As in `Newest`."""
    backup: BackupState | None = None
    """Instead of a member."""

    def pieces(self, *, compress: bool) -> Iterable[bytes]:
        """The bytes of the file."""
        from conclave.cluster.backups.snapshots.compression import compressed

        return compressed(self.file.pieces()) if compress else self.file.pieces()


def save_snapshot(access: Access, params: api.SaveSnapshot, cluster: str = "") -> SavedSnapshot:
    """`cluster` is the name for `latest`, if there is no supervisor."""
    from conclave.cluster.backups.snapshots.files import export, save, writing
    from conclave.cluster.backups.snapshots.newest import newest

    path = params.path
    if params.from_backups:
        directory = Path(gettempdir()) if is_object_url(path) else Path(path).parent
        with writing(path, "rerun with a different FILE"):
            TemporaryFile(dir=directory).close()  # so that no error blames the backups
        state = _state(access, cluster, params.source or LATEST, params, directory)
        return export(state.snapshot, state.facts, state.warnings, path, compress=params.compress)
    with newest(access) as member:
        return save(member, path, compress=params.compress)


def take_backup(
    access: Access, location: str, keep: int, encrypt_to: str, *, before_compaction: bool
) -> Outcome:
    """It reads no stores, because the user may be starting or repairing their nodes."""
    from conclave.cluster.backups.schedule import scheduled
    from conclave.cluster.backups.snapshots.newest import newest
    from conclave.cluster.model.external import expected_cluster_id

    os.nice(NICENESS)
    status, choices = access.running, (location, keep, encrypt_to, before_compaction)
    cluster_id = expected_cluster_id(status) or 0
    settings = scheduled.Settings(status["cluster"], access.data, *choices, cluster_id)
    return scheduled.take(partial(newest, access, stores=False), settings)


def save_history(access: Access, directory: Path, encrypt_to: str) -> SavedHistory:
    """As `take_backup`, to a directory of this machine, before a compaction."""
    from conclave.cluster.backups.schedule.before_compaction import save
    from conclave.cluster.backups.snapshots.newest import newest

    with newest(access, stores=False) as member:
        return save(member, directory, encrypt_to)


def record_changes(
    access: Access, location: str, encrypt_to: str, lag_ms: int, clock: Clock
) -> Generator[Report | None, bytes, str]:
    """For `Worker.follow`. Returns why the recording has ended."""
    from conclave.cluster.backups.schedule.recording import record

    return record(access, location, encrypt_to, lag_ms, clock)


def verify_backups(
    access: Access, params: api.VerifySnapshots, directory: Path, cluster: str = ""
) -> Verification:
    """`directory` is an empty one. `cluster` is as for `save_snapshot`."""
    from conclave.cluster.backups.verification.check import verify
    from conclave.cluster.directories.known_clusters import describe

    if access.status:  # this is a worker
        os.nice(NICENESS)
        os.environ["TMPDIR"] = str(directory)  # for the temporary cluster; /tmp is often small
    name, data = _cluster_of(access, cluster)
    data = data or describe(name).directory
    return verify(name, data, params.directory, params.identity, directory)


def try_rights(
    _: Access, wanted: ClusterConfig, running: ClusterConfig, variables: dict[str, str]
) -> list[str]:
    """As `check_rights`, with the variables that the supervisor has for the wanted destination."""
    from conclave.cluster.backups.rights import check_rights

    backup_credentials.try_out(wanted.backup_to, variables)
    return check_rights(wanted, running)


def try_variables(_: Access, location: str, variables: dict[str, str]) -> None:
    """As `check_working`, with some environment variables for an object store."""
    from conclave.cluster.backups.rights import check_working

    backup_credentials.try_out(location, variables)
    check_working(location)


def hold_snapshot(access: Access, params: api.SaveSnapshot, cluster: str = "") -> Held:
    """As `save_snapshot`, into a file without a name in $TMPDIR. Not for the worker."""
    from conclave.cluster.backups.snapshots.files import hold
    from conclave.cluster.backups.snapshots.newest import newest

    if params.from_backups:
        state = _state(access, cluster, params.source or LATEST, params, Path(gettempdir()))
        summary = state.snapshot.summary()
        return Held("", "", state.snapshot, summary, tuple(state.warnings), state.facts)
    with newest(access) as member:
        return Held(member.node, member.doubt, *hold(member.pieces), member.warnings)


def check_snapshot(
    access: Access, params: api.CheckSnapshot, stream: IO[bytes] | None = None, cluster: str = ""
) -> SnapshotStatus:
    """`stream` has the snapshot instead of `params.path`. `cluster` is as for `save_snapshot`."""
    from conclave.cluster.backups.state import Wanted
    from conclave.cluster.engine.snapshot_input import status, status_of

    if stream or not Wanted.of(params.path, params).needs_building:
        return status(stream or Path(params.path))
    state = _state(access, cluster, params.path, params, Path(gettempdir()))
    return {**status_of(state.snapshot, state.warnings), "backup": state.facts}


def _state(
    access: Access, cluster: str, source: str, params: api.OnState, directory: Path
) -> State:
    from conclave.cluster.backups.state import Wanted, build

    return build(Wanted.of(source, params), *_cluster_of(access, cluster), directory)


def _cluster_of(access: Access, name: str) -> tuple[str, Path | None]:
    return (access.status["cluster"], access.data) if access.status else (name, None)


def digest_of(path: Path) -> str:
    """The SHA-256 of a snapshot in a regular file. Raises `ConfigError` or `DiskLow`."""
    from conclave.cluster.engine.snapshot_input import open_regular

    return open_regular(path).digest


def lacks_root(access: Access) -> bool:
    """Whether etcd denies maintenance to the user of a token or a login. False if it is unknown.

    HashKV needs the same role as a snapshot, and is not in the log. For a future revision, it reads
    no keys. Source: etcd server/etcdserver/api/v3rpc/maintenance.go.
    """
    from conclave.cluster.client.etcd_access import serving_endpoints
    from conclave.node.client.etcd_client import ClientError

    try:
        with access.as_owner(serving_endpoints(access.running)) as client:
            client.hash_kv(FUTURE_REVISION)
    except (ClientError, ClusterError) as error:
        return str(error).endswith("permission denied")
    return False


def list_backups(access: Access, params: api.ListSnapshots) -> SnapshotList:
    from conclave.cluster.backups.catalogue import listing

    return listing(access.running["cluster"], params.directory, access.data)

"""The work of each operation. The supervisor's `worker` runs it, or else the caller (`entry`).

The supervisor imports this module only to name a job, so each job imports its own modules. A job
returns a JSON document. It may raise `ClusterError`, or `ClientError` if a member fails.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Generator, Iterable
from contextlib import AbstractContextManager, nullcontext
from errno import EACCES, EINVAL, ENXIO
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import IO, TYPE_CHECKING, Any, Final, NamedTuple, TypedDict

import msgspec

from conclave.cluster.model.backup import (
    LATEST,
    BackupState,
    RestoredSnapshot,
    SavedSnapshot,
    Seeded,
    SnapshotList,
    SnapshotStatus,
    Verification,
)
from conclave.cluster.model.document import Alarm
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.model.restored_keys import PastKeys, RestoredKeys, RevisionAt
from conclave.cluster.operations import params as api
from conclave.cluster.operations.access import Access

if TYPE_CHECKING:
    from conclave.cluster.operations.backups.before_compaction import SavedHistory
    from conclave.cluster.operations.backups.scheduled import Outcome
    from conclave.cluster.operations.backups.state import State
    from conclave.cluster.operations.changes.recorder import Report
    from conclave.cluster.operations.stores.site import Site
    from conclave.cluster.operations.times.clock import Clock
    from conclave.node.storage.snapshot_file import SnapshotFile, Summary

NICENESS: Final = 5
"""Of backups and verifications. The nodes come first, but a busy machine must not starve them."""


class Surveyed(TypedDict):
    """The result of one step of a recovery."""

    plan: RecoveryPlan
    readings: dict[str, Any]
    """The `Readings` for the next step."""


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
        from conclave.cluster.operations.backups.compression import compressed

        return compressed(self.file.pieces()) if compress else self.file.pieces()


# Keys, history and alarms.


def restore_keys(
    access: Access,
    params: api.RestoreKeys,
    at: RevisionAt | None = None,
    uninterrupted: Callable[[], AbstractContextManager[object]] = nullcontext,
) -> RestoredKeys:
    """Plan a restore of keys, and apply it. `at` is the revision for `params.at`."""
    from conclave.cluster.operations.keys.job import run

    return run(access, params, at, uninterrupted)


def read_keys(access: Access, params: api.ReadKeys, at: RevisionAt | None) -> PastKeys:
    """`at` is as for `restore_keys`."""
    from conclave.cluster.operations.keys.reading import range_of, read

    request = range_of(params)
    request.limit = params.limit
    return read(access, params, at, request, "").document()


def compact_history(access: Access, params: api.Compact) -> int:
    """Return the revision of the compaction."""
    from conclave.cluster.operations.compaction import compact

    return compact(access, params)


def list_alarms(access: Access) -> list[Alarm]:
    from conclave.cluster.operations.alarms import active

    return active(access)


def disarm_alarms(access: Access, params: api.Disarm) -> list[Alarm]:
    """Return the alarms that were active."""
    from conclave.cluster.operations.alarms import disarm

    return disarm(access, force=params.force)


# Snapshot files.


def save_snapshot(access: Access, params: api.SaveSnapshot, cluster: str = "") -> SavedSnapshot:
    """`cluster` is the name for `latest`, if there is no supervisor."""
    from conclave.cluster.operations.backups.files import export, save, writing
    from conclave.cluster.operations.backups.newest import newest

    path = Path(params.path)
    if params.from_backups:
        with writing(path, "rerun with a different FILE"):
            TemporaryFile(dir=path.parent).close()  # so that no error blames the backups
        state = _state(access, cluster, params.source or LATEST, params, path.parent)
        return export(state.snapshot, state.facts, state.warnings, path, compress=params.compress)
    with newest(access) as member:
        return save(member, path, compress=params.compress)


def take_backup(
    access: Access, location: str, keep: int, encrypt_to: str, *, before_compaction: bool
) -> Outcome:
    """It reads no stores, because the user may be starting or repairing their nodes."""
    from conclave.cluster.model.external import expected_cluster_id
    from conclave.cluster.operations.backups import scheduled
    from conclave.cluster.operations.backups.newest import newest

    os.nice(NICENESS)
    status, choices = access.running, (location, keep, encrypt_to, before_compaction)
    cluster_id = expected_cluster_id(status) or 0
    settings = scheduled.Settings(status["cluster"], access.data, *choices, cluster_id)
    return scheduled.take(partial(newest, access, stores=False), settings)


def save_history(access: Access, directory: Path, encrypt_to: str) -> SavedHistory:
    """As `take_backup`, to a directory of this machine, before a compaction."""
    from conclave.cluster.operations.backups.before_compaction import save
    from conclave.cluster.operations.backups.newest import newest

    with newest(access, stores=False) as member:
        return save(member, directory, encrypt_to)


def record_changes(
    access: Access, location: str, encrypt_to: str, lag_ms: int, clock: Clock
) -> Generator[Report | None, bytes, str]:
    """For `Worker.follow`. Returns why the recording has ended."""
    from conclave.cluster.operations.backups.recording import record

    return record(access, location, encrypt_to, lag_ms, clock)


def verify_backups(
    access: Access, params: api.VerifySnapshots, directory: Path, cluster: str = ""
) -> Verification:
    """`directory` is an empty one. `cluster` is as for `save_snapshot`."""
    from conclave.cluster.directories.known_clusters import describe
    from conclave.cluster.operations.verification.check import verify

    if access.status:  # this is a worker
        os.nice(NICENESS)
        os.environ["TMPDIR"] = str(directory)  # for the temporary cluster; /tmp is often small
    name, data = _cluster_of(access, cluster)
    data = data or describe(name).directory
    return verify(name, data, params.directory, params.identity, directory)


def probe_destination(location: str) -> None:
    """Raise `BadRequest` if an object store refuses a list. Not if it is only away."""
    from conclave.cluster.operations.backups.catalogue import reading_backups
    from conclave.cluster.operations.destination.interface import destination_at

    with reading_backups(location):
        try:
            destination_at(location).folders("changes")
        except OSError as error:
            if error.errno in (EACCES, EINVAL, ENXIO):
                raise


def hold_snapshot(access: Access, params: api.SaveSnapshot, cluster: str = "") -> Held:
    """As `save_snapshot`, into a file without a name in $TMPDIR. Not for the worker."""
    from conclave.cluster.operations.backups.files import hold
    from conclave.cluster.operations.backups.newest import newest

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
    from conclave.cluster.operations.backups.read import status, status_of
    from conclave.cluster.operations.backups.state import Wanted

    if stream or not Wanted.of(params.path, params).needs_building:
        return status(stream or Path(params.path))
    state = _state(access, cluster, params.path, params, Path(gettempdir()))
    return {**status_of(state.snapshot, state.warnings), "backup": state.facts}


def _state(
    access: Access, cluster: str, source: str, params: api.OnState, directory: Path
) -> State:
    from conclave.cluster.operations.backups.state import Wanted, build

    return build(Wanted.of(source, params), *_cluster_of(access, cluster), directory)


def _cluster_of(access: Access, name: str) -> tuple[str, Path | None]:
    return (access.status["cluster"], access.data) if access.status else (name, None)


def digest_of(path: Path) -> str:
    """The SHA-256 of a snapshot in a regular file. Raises `ConfigError` or `DiskLow`."""
    from conclave.cluster.operations.backups.read import open_regular

    return open_regular(path).digest


def lacks_root(access: Access) -> bool:
    """Whether etcd would refuse a snapshot to the user."""
    from conclave.cluster.operations.backups import rights

    return rights.lacks_root(access)


def list_backups(access: Access, params: api.ListSnapshots) -> SnapshotList:
    from conclave.cluster.operations.backups.catalogue import listing

    return listing(access.running["cluster"], params.directory, access.data)


# New stores for all nodes. The caller commits `folder` afterwards.


def plan_restore(access: Access, params: api.RestoreSnapshot) -> RestoredSnapshot:
    from conclave.cluster.operations.backups.restore import restore

    return restore(_site(access), params, None)


def build_restore(access: Access, params: api.RestoreSnapshot, folder: Path) -> RestoredSnapshot:
    from conclave.cluster.operations.backups.restore import restore

    return restore(_site(access), params, folder)


def plan_recovery(access: Access) -> Surveyed:
    from conclave.cluster.operations.stores import prepare

    return _surveying(access, {}, prepare.plan_recovery)


def check_recovery(access: Access, readings: dict[str, Any]) -> Surveyed:
    """Plan again, and check that the running nodes may be stopped."""
    from conclave.cluster.operations.stores.prepare import before_stop

    return _surveying(access, readings, before_stop)


def build_recovery(access: Access, readings: dict[str, Any], folder: Path) -> Surveyed:
    from conclave.cluster.operations.stores.prepare import prepare_recovery

    return _surveying(access, readings, partial(prepare_recovery, folder=folder))


def build_first_stores(access: Access, folder: Path) -> Seeded:
    """From the source of `up --from-snapshot`."""
    from conclave.cluster.operations.backups.restore import seed

    return seed(_site(access), folder)


def _site(access: Access) -> Site:
    from conclave.cluster.operations.stores.site import Site

    return Site(access.data, access.status, access.token)


def _surveying(
    access: Access, readings: dict[str, Any], work: Callable[[Site], RecoveryPlan]
) -> Surveyed:
    from conclave.cluster.operations.backups.catalogue import newest_backup
    from conclave.cluster.operations.stores.readings import Readings

    site = _site(access)
    if not (access.status and access.status["state"] == "READY"):
        site.backup = newest_backup(site.config.name, site.paths.data)
    site.readings = msgspec.convert(readings, Readings)
    with site.explaining():
        return {"plan": work(site), "readings": msgspec.to_builtins(site.readings)}

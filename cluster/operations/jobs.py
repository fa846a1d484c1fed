"""The work of each operation. The supervisor's `worker` runs it, or else the caller (`entry`).

The supervisor imports this module only to name a job, so each job imports its own modules. A job
returns a JSON document. It may raise `ClusterError`, or `ClientError` if a member fails.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, NamedTuple, TypedDict

import msgspec

from conclave.cluster.model.backup import (
    RestoredSnapshot,
    SavedSnapshot,
    SnapshotList,
    SnapshotStatus,
)
from conclave.cluster.model.document import Alarm
from conclave.cluster.model.errors import StartFailed
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.model.restored_keys import RestoredKeys, RevisionAt
from conclave.cluster.operations import params as api
from conclave.cluster.operations.access import Access

if TYPE_CHECKING:
    from conclave.cluster.operations.backups.scheduled import Outcome
    from conclave.cluster.operations.stores.site import Site
    from conclave.node.storage.snapshot_file import SnapshotFile, Summary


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


def save_snapshot(access: Access, path: Path, *, compress: bool) -> SavedSnapshot:
    from conclave.cluster.operations.backups.files import save
    from conclave.cluster.operations.backups.newest import newest

    with newest(access) as member:
        return save(member, path, compress=compress)


def take_backup(access: Access, directory: Path, keep: int) -> Outcome:
    """It reads no stores, because the user may be starting or repairing their nodes."""
    from conclave.cluster.operations.backups import scheduled
    from conclave.cluster.operations.backups.newest import newest

    os.nice(scheduled.NICENESS)
    choose = partial(newest, access, stores=False)
    return scheduled.take(choose, access.running["cluster"], access.data, directory, keep)


def hold_snapshot(access: Access) -> Held:
    """Take a snapshot into a file without a name in $TMPDIR. Not for the worker."""
    from conclave.cluster.operations.backups.files import hold
    from conclave.cluster.operations.backups.newest import newest

    with newest(access) as member:
        return Held(member.node, member.doubt, *hold(member.pieces), member.warnings)


def check_snapshot(_: Access, file: Path | IO[bytes]) -> SnapshotStatus:
    from conclave.cluster.operations.backups.read import status

    return status(file)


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

    directory = Path(params.directory) if params.directory else None
    return listing(access.running["cluster"], directory, access.data)


# New stores for all nodes. The caller commits `folder` afterwards.


def plan_restore(access: Access, params: api.RestoreSnapshot) -> RestoredSnapshot:
    from conclave.cluster.operations.backups.restore import restore

    return restore(_site(access), params, None)


def build_restore(access: Access, params: api.RestoreSnapshot, folder: Path) -> RestoredSnapshot:
    from conclave.cluster.operations.backups.restore import restore

    return restore(_site(access), params, folder)


def plan_recovery(access: Access) -> Surveyed:
    from conclave.cluster.operations.stores.survey import survey
    from conclave.cluster.operations.stores.survivor import plan

    return _surveying(access, {}, lambda site: plan(survey(site)))


def check_recovery(access: Access, readings: dict[str, Any]) -> Surveyed:
    """Plan again, and check that the running nodes may be stopped."""
    from conclave.cluster.operations.stores.prepare import before_stop

    return _surveying(access, readings, before_stop)


def build_recovery(access: Access, readings: dict[str, Any], folder: Path) -> Surveyed:
    from conclave.cluster.operations.stores.prepare import prepare_recovery

    return _surveying(access, readings, partial(prepare_recovery, folder=folder))


def build_first_stores(access: Access, folder: Path) -> None:
    """From the snapshot of `up --from-snapshot`."""
    from conclave.cluster.directories.missing import unused_name
    from conclave.cluster.operations.backups.restore import copy_for
    from conclave.cluster.operations.stores.prepare import prepare_first
    from conclave.node.errors import ConfigError

    site = _site(access)
    path = site.config.seed_path
    with site.explaining():
        try:
            snapshot = copy_for(site, Path(path))
            if snapshot.digest != site.config.seed_digest:
                text = f"{path} is not the snapshot file that this cluster was created from"
                raise ConfigError(text)
            prepare_first(site, snapshot, folder)
        except ConfigError as error:
            hint = f"conclave up -c {unused_name()} --from-snapshot FILE, with another backup"
            raise StartFailed(str(error), hint=hint, data={"snapshot": path}) from error


def _site(access: Access) -> Site:
    from conclave.cluster.operations.stores.site import Site

    return Site(access.data, access.status, access.token)


def _surveying(
    access: Access, readings: dict[str, Any], work: Callable[[Site], RecoveryPlan]
) -> Surveyed:
    from conclave.cluster.operations.stores.readings import Readings

    site = _site(access)
    site.readings = msgspec.convert(readings, Readings)
    with site.explaining():
        return {"plan": work(site), "readings": msgspec.to_builtins(site.readings)}

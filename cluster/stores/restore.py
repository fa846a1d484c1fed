"""Plans the restore of a snapshot, and builds its stores.

    read and check the source ─► survey the nodes ─► warn of consequences ─► build the stores

The source is a private copy, so the restore installs the bytes that were checked. The copy is on
the disk of the data, because $TMPDIR is often small.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import Final

from conclave.cluster.backups.state import State, Wanted, build
from conclave.cluster.client.etcd_access import connect
from conclave.cluster.directories.missing import unused_name
from conclave.cluster.directories.space import check_room, stopping_at_reserve
from conclave.cluster.engine.snapshot_input import (
    Copy,
    Input,
    check_checksum,
    private_copy,
    reading,
    restore_from_stdin,
)
from conclave.cluster.methods.data import RestoreSnapshot
from conclave.cluster.model.backup import BackupState, RestoredSnapshot, Seeded
from conclave.cluster.model.errors import (
    USER_NAME_EMPTY,
    BadRequest,
    ClusterError,
    Conflict,
    StartFailed,
)
from conclave.cluster.model.hints import FREE_SPACE, LARGER_QUOTA, Hint, again, command
from conclave.cluster.resources.scratch import disk_refusal
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.stores import intent
from conclave.cluster.stores.contents.last_restore import note_restore
from conclave.cluster.stores.contents.site import Site
from conclave.cluster.stores.contents.survey import Source, source_in, survey
from conclave.cluster.stores.contents.survivor import Survey, choose
from conclave.cluster.stores.prepare import (
    bytes_for,
    plan_restore,
    prepare_first,
    prepare_restore,
)
from conclave.node.client.etcd_client import ClientError
from conclave.node.config import QUOTA_BYTES
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_copy import COPYING, NoCopy
from conclave.node.storage.snapshot_file import SnapshotFile

AUTH_S: Final = 2.0
ENABLE_AGAIN: Final = "add the users, and run etcdctl auth enable"
AUTH_WARNINGS: Final = {
    (True, False): "the restore turns authentication off, so clients need no password; "
    f"to turn it on again, {ENABLE_AGAIN}",
    (None, False): f"authentication is off in the snapshot; if the cluster had it, {ENABLE_AGAIN}",
    (False, True): "the restore turns authentication on, so clients need the snapshot's users",
}
"""By whether the cluster and the snapshot have authentication; None = no store tells."""


def restore(site: Site, params: RestoreSnapshot, folder: Path | None) -> RestoredSnapshot:
    """Build new stores in a scratch directory; None = only plan that. The nodes may run.

    Raises:
        ClusterError: the snapshot cannot be restored.
    """
    bump, (source, backup) = params.bump, _source_of(site, params)
    with site.explaining():
        is_moving = intent.pending(site.paths) is not None
        found = Survey(cluster=site.config.name, nodes=()) if is_moving else survey(site)
        source = _with_consequences(source, params, site, found)
        result = plan_restore(site, source, bump, found)
        if folder is not None:
            result = prepare_restore(site, found, source, result, folder)
    name = backup["path"] if backup else params.path
    return {"path": name, "backup": backup, "ms": 0.0, **result}


def _source_of(site: Site, params: RestoreSnapshot) -> tuple[Source, BackupState | None]:
    """The checked data, and the state from scheduled backups that it is."""
    path, data, backup = Path(params.path), site.paths.data, None
    if params.copy:  # the caller has chosen and downloaded the data, and `path` is only its name
        source = _read_source(site, Copy(Path(params.copy), params.path), params)
    elif (wanted := Wanted.of(params.path, params)).needs_building:
        snapshot, backup, warnings, *_ = build(wanted, site.config.name, data, data)
        source = Source(snapshot.name, snapshot, snapshot.summary(), warnings)
    elif path.is_dir():
        with site.explaining():
            return source_in(site, path), None
    else:
        source = _read_source(site, path, params)
    if params.sha256 not in (None, source.summary.sha256):
        raise Conflict(
            f"{source.name} has changed after the plan was made, so nothing was restored",
            hint=again(),
        )
    return source, backup


def seed(site: Site, folder: Path) -> Seeded:
    """Build the first stores of a cluster in a scratch directory.

    Raises:
        ClusterError: its source cannot be used.
    """
    config, seeded = site.config, Seeded(backup=None, warnings=[])
    path, wanted = config.seed_path, seed_of(site.config)
    with site.explaining():
        try:
            if wanted.needs_building or os.path.isdir(path):
                state = _first_state(wanted, config.name, site.paths.data)
                snapshot = state.snapshot
                seeded = Seeded(backup=state.facts, warnings=state.warnings)
            elif (snapshot := copy_for(site, Path(path))).digest != config.seed_digest:
                text = f"{path} is not the snapshot file that this cluster was created from"
                raise ConfigError(text)
            prepare_first(site, snapshot, folder)
            note_restore(site.paths.data, snapshot.name)
        except ConfigError as error:
            # The placeholder is not FILE, which `name_backup` would replace with the same backups.
            up = command("up", c=unused_name(), from_snapshot="OTHER_FILE")
            hint = Hint(up, ", with another backup")
            raise StartFailed(str(error), hint=hint, data={"snapshot": path}) from error
    return seeded


def _first_state(wanted: Wanted, cluster: str, data: Path) -> State:
    try:
        return build(wanted, cluster, data, data)
    except BadRequest as error:
        error.data["snapshot"] = wanted.source  # so that the cluster forgets its options
        raise


def seed_of(config: ClusterConfig) -> Wanted:
    """The state that `--from-snapshot` names."""
    return Wanted(
        source=config.seed_path,
        at=config.seed_at,
        revision=config.seed_revision,
        history=config.seed_history,
        identity=config.seed_identity or None,
        skip_hash_check=config.skip_hash_check,
    )


def _read_source(site: Site, file: Input, params: RestoreSnapshot) -> Source:
    """Read and check a snapshot.

    Raises:
        ClusterError: it cannot be restored.
    """
    with reading(file, restore_from_stdin(params)):
        snapshot = copy_for(site, file)
        summary = snapshot.summary()
    warnings = check_checksum(snapshot, skip=params.skip_hash_check)
    return Source(snapshot.name, snapshot, summary, warnings)


def copy_for(site: Site, file: Input) -> SnapshotFile:
    """A private copy on the disk of a cluster.

    Raises:
        ConfigError: it is not a whole snapshot.
        ClusterError: the disk has no room for it.
    """
    data = site.paths.data

    def later_bytes(size: int) -> int:
        return bytes_for(site, 2 * size)  # a store may have each value twice

    try:
        with stopping_at_reserve("a copy of the snapshot", data, COPYING, later_bytes):
            return private_copy(file, data)
    except NoCopy as error:
        raise disk_refusal(error.error, site.paths) from error


def _with_consequences(
    source: Source, params: RestoreSnapshot, site: Site, found: Survey
) -> Source:
    """Add a warning for each way in which the restore changes more than the keys.

    Raises:
        ClusterError: the new stores do not fit on the disk, or it would turn authentication off.
    """
    needed = bytes_for(site, site.stores.size_for(source.summary))
    check_room("the new stores", site.paths.data, needed)
    auth = _has_auth(site, found), source.snapshot.has_auth()
    warnings = filter(None, (AUTH_WARNINGS.get(auth), _quota_warning(site, source)))
    if auth == (True, False) and not params.disable_auth:
        raise Conflict(
            "the cluster has authentication and the snapshot has none, so nothing was restored",
            hint=f"to restore it anyway, add --disable-auth; afterwards, {ENABLE_AGAIN}",
        )
    warnings_now = [*source.warnings, *warnings]
    return replace(source, warnings=warnings_now, turns_auth_on=auth == (False, True))


def _has_auth(site: Site, found: Survey) -> bool | None:
    """The survey has not read the stores of a cluster that serves, so its members are asked."""
    if site.status is None or not found.serving:
        newest = choose(found.stores)
        return found.stores[newest].has_auth if newest else None
    try:
        with connect(site.status, site.token, AUTH_S) as client:
            return client.has_auth()
    except (ClientError, ClusterError) as error:
        return str(error).endswith((USER_NAME_EMPTY, "permission denied")) or None


def _quota_warning(site: Site, source: Source) -> str | None:
    size, quota = site.stores.size_for(source.summary), site.config.quota_backend_bytes
    larger = f"run {LARGER_QUOTA.on(site.config.name)}"
    if site.connected and site.status:
        quota = int(site.status["settings"].get("quota-backend-bytes") or 0)
        larger = "raise the members' --quota-backend-bytes"
    quota = quota or QUOTA_BYTES
    if not 0 < quota <= size:
        return None
    return (
        f"the data needs about {size} bytes, which exceeds the quota of {quota}, so puts will fail "
        f"with NOSPACE; afterwards, {larger}, or {FREE_SPACE.on(site.config.name)}"
    )

"""Builds new stores in a scratch directory, with their intent.

A restore converts a snapshot, and a first start the file of `--from-snapshot`. A recovery copies
the survivor's records, or else converts its snapshot. Nothing here changes a node's store.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from conclave.cluster.directories.space import DiskLow, check_room, keeping_reserve
from conclave.cluster.engine.binary import find_etcd
from conclave.cluster.engine.external.description import ExternalCluster
from conclave.cluster.engine.external.machine import ASIDE
from conclave.cluster.members.rules.releases import minor_of, version_text
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.cluster.model.hints import command, then
from conclave.cluster.model.recovery import Bump, OperationName, RecoveryPlan, Replaced, check_plan
from conclave.cluster.resources import aside
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.settings.config import Identity
from conclave.cluster.stores import intent
from conclave.cluster.stores.contents.revisions import bumped, highest_seen
from conclave.cluster.stores.contents.site import Site
from conclave.cluster.stores.contents.survey import (
    Source,
    database_in,
    export_store,
    survey,
)
from conclave.cluster.stores.contents.survivor import Survey, choose, member_changes, plan
from conclave.node.storage.snapshot_file import SnapshotFile, Summary
from conclave.store.mark import Mark
from conclave.store.space import size_of_tree


def plan_recovery(site: Site) -> RecoveryPlan:
    """Decide what a recovery would do.

    Raises:
        ClusterError: the stores of a connected cluster cannot be built here.
    """
    _, made = _survey_and_plan(site)
    if made["survivor"] and site.connected:
        _check_site(site)
    return made


def before_stop(site: Site) -> RecoveryPlan:
    """Plan the recovery of a running cluster, and check that it can succeed.

    Raises:
        ClusterError: the nodes must not be stopped.
    """
    _, made = _survey_and_plan(site)
    check_plan(made)
    if survivor := made["survivor"]:
        _check_site(site)
        size = size_of_tree(site.paths.database(survivor))
        check_room("the recovery", site.paths.data, 2 * size, later_bytes=bytes_for(site, size))
    return made


def prepare_recovery(site: Site, folder: Path) -> RecoveryPlan:
    """Build stores from the survivor. No node may run.

    Raises:
        ClusterError: as `check_plan`.
    """
    found, made = _survey_and_plan(site)
    check_plan(made)
    survivor = made["survivor"]
    assert survivor is not None  # `start` or `up` is among the commands of any other plan
    _check_site(site)
    if not _try_copy(site, found, survivor, made["warnings"], folder):
        snapshot = export_store(site, site.paths.folder(survivor))
        source = Source(survivor, snapshot, snapshot.summary(), made["warnings"])
        bump_to = bumped(source.summary.revision, _seen(site, found))
        planned = _planned("recover", survivor, source.summary, source.warnings)
        _convert(site, found, source, {**planned, "bumped_to": bump_to}, folder)
    return made


def _survey_and_plan(site: Site) -> tuple[Survey, RecoveryPlan]:
    """The backups are read only if the plan may offer them, because their disk may hang."""
    found = survey(site)
    made = plan(found)
    if not made["needed"] or (found.serving and made["survivor"]):
        return found, made
    from conclave.cluster.backups.catalogue import newest_backup

    found = replace(found, backup=newest_backup(site.config.name, site.paths.data))
    return found, plan(found)


def prepare_restore(
    site: Site, found: Survey, source: Source, planned: Replaced, folder: Path
) -> Replaced:
    """Build the stores of `plan_restore`. The nodes may run."""
    _check_site(site)
    return _convert(site, found, source, planned, folder)


def plan_restore(site: Site, source: Source, bump: Bump, found: Survey) -> Replaced:
    """The result of a restore that has not replaced anything yet."""
    if site.connected:
        _check_site(site)
        _check_format(site.connected, source.snapshot)
    bump_to = bumped(source.summary.revision, _seen(site, found), bump)
    warnings = [*source.warnings]
    if bump != "auto" and bump and bump_to != source.summary.revision + bump:
        warnings.append(f"a bump by {bump} would use revisions again, so a larger one is used")
    planned = _planned("restore", source.name, source.summary, warnings)
    return {**planned, "bumped_to": bump_to or None}


def prepare_first(site: Site, snapshot: SnapshotFile, folder: Path) -> None:
    """Build the first stores of a cluster."""
    _check_site(site)
    old, revision = site.identity, snapshot.revision()
    bump_to = 0 if site.config.keep_revisions else bumped(revision, 0)
    with keeping_reserve("the new stores", site.paths.data, bytes_for(site, 0)):
        new = site.stores.create(
            snapshot, folder, old, learners=(), bump_to=bump_to, may_keep_ids=True
        )
    record = intent.Intent(
        old=old, new=new, seed_digest=snapshot.digest, highest_revision=bump_to or revision
    )
    _seal(folder, record)


def bytes_for(site: Site, store_bytes: int) -> int:
    """The space for building new stores of a size. It includes one more store than there are nodes:
    LevelDB compacts, and etcdutl reads a copy."""
    return len(site.identity.names) * (site.stores.empty_bytes + store_bytes) + store_bytes


def _planned(
    operation: OperationName, name: str, summary: Summary, warnings: Sequence[str]
) -> Replaced:
    return {
        "operation": operation,
        "source": name,
        "sha256": summary.sha256,
        "revision": summary.revision,
        "keys": summary.keys,
        "bytes": summary.size_bytes,
        "bumped_to": None,
        "nodes": [],
        "set_aside": "",
        "undo": "",
        "warnings": list(warnings),
        "restarted": [],
    }


def _check_site(site: Site) -> None:
    if site.connected:
        _check_program(site.connected, site.config.name)
    site.stores.check()
    aside.check_movable(site.paths, site.identity.names)


def _try_copy(
    site: Site, found: Survey, survivor: str, warnings: Sequence[str], folder: Path
) -> bool:
    """Build new stores from the survivor's records; False = they need a conversion.

    A conversion is slower. But it rebuilds the current keys from the history, and it needs less
    space, because it deletes the copy of the survivor first.
    """
    contents, database = found.stores[survivor], database_in(site, site.paths.folder(survivor))
    was_read = bool(contents.digest)  # not so if a process kept writing to it
    if site.config.engine != "conclave" or contents.condition == "corrupt" or not was_read:
        return False
    from conclave.cluster.stores.formats.own import Inconsistent, create_from_store  # LevelDB

    data, what = site.paths.data, "the new stores"
    try:
        check_room(what, data, size_of_tree(database) + bytes_for(site, contents.state_bytes))
    except DiskLow:
        return False
    bump_to = bumped(contents.revision or 0, _seen(site, found))
    try:
        with keeping_reserve(what, data, 0), Scratch(site.paths) as scratch:
            identity, summary = create_from_store(
                *(database, contents, scratch.path, folder, site.identity),
                learners=_learners(found),
                bump_to=bump_to,
            )
    except Inconsistent:
        for name in site.identity.names:
            shutil.rmtree(folder / name)
        return False
    planned = _planned("recover", survivor, summary, warnings)
    _record(site, found, {**planned, "bumped_to": bump_to}, identity, folder)
    return True


def _convert(
    site: Site, found: Survey, source: Source, planned: Replaced, folder: Path
) -> Replaced:
    bump_to = planned["bumped_to"] or 0
    # Like etcdutl, a restore without a bump keeps the IDs, so that saved states and faults remain
    # valid. New IDs shut out members elsewhere, and tell clients that a bump is no mere compaction.
    stores = found.stores.values()
    all_here = all(each.condition == "intact" for each in stores) and not found.external_members
    needed = bytes_for(site, site.stores.size_for(source.summary))
    with keeping_reserve("the new stores", site.paths.data, needed):
        identity = site.stores.create(
            source.snapshot,
            folder,
            site.identity,
            learners=_learners(found),
            bump_to=bump_to,
            may_keep_ids=all_here and not bump_to,
        )
    return _record(site, found, planned, identity, folder, turns_auth_on=source.turns_auth_on)


def _seen(site: Site, found: Survey) -> int:
    stores = found.stores.values()
    return highest_seen(site.paths, (each.revision or each.revision_min for each in stores))


def _learners(found: Survey) -> list[str]:
    has_voter = not all(node.learner for node in found.nodes)
    return [n.name for n in found.nodes if n.learner and has_voter and found.keeps_learners]


def _record(
    site: Site,
    found: Survey,
    planned: Replaced,
    identity: Identity,
    folder: Path,
    *,
    turns_auth_on: bool = False,
) -> Replaced:
    """Seal the new stores with the result of their operation."""
    warnings = list(dict.fromkeys([*planned["warnings"], *member_changes(found)]))
    config, place = site.config, aside.new_place(site.paths, planned["operation"])
    is_seed = os.path.realpath(planned["source"]) == config.seed_path
    undo = str(aside.undo_command(place, config.name, disables_auth=turns_auth_on).on(config.name))
    if site.connected:  # the old stores stay on their machines
        place, undo = Path("DATA_DIR", ASIDE, place.name), ""
    result: Replaced = {
        **planned,
        "nodes": list(identity.names),
        "set_aside": str(place),
        "undo": undo if choose(found.stores) else "",
        "warnings": warnings,
    }
    record = intent.Intent(
        old=site.identity,
        new=identity,
        learners=_learners(found),
        seed_digest=planned["sha256"] if is_seed else config.seed_digest,
        uuids={name: _uuid(folder / name) for name in identity.names if identity == site.identity},
        result=result,
        highest_revision=max(_seen(site, found), planned["revision"]),
    )
    _seal(folder, record)
    return result


def _seal(folder: Path, record: intent.Intent) -> None:
    """Make the stores durable, and then record their intent."""
    aside.sync_tree(folder)
    intent.write(folder, record)


def _uuid(node_folder: Path) -> str:
    with closing(Mark(node_folder / "db.mark")) as mark:
        return mark.figures.uuid.hex()


# The members of a connected cluster must be able to run the stores that are built for them.


def _check_program(cluster: ExternalCluster, name: str) -> None:
    """Check the etcd on this machine. It applies the survivor's log, and its etcdutl creates the
    stores. During an upgrade, the data still has the format of the older release.

    Raises:
        ClusterError: it is missing, or of another minor release than the oldest member.
    """
    oldest = _oldest_release(cluster)
    hint = then(
        f"put etcd {version_text(oldest) or '3'} and its etcdutl on this machine, name "
        "that etcd under 'etcd' in the target file",
        command("connect", name),
    )
    try:
        etcd = find_etcd(cluster.etcd_path)
    except ClusterError as error:
        raise Conflict(f"cannot build the members' stores: {error.message}", hint=hint) from error
    if oldest and etcd.release.numbers[:2] != oldest:
        text = (
            f"the members run etcd {version_text(oldest)}, but {etcd.path} is {etcd.release.text}"
        )
        raise Conflict(text, hint=hint)


def _check_format(cluster: ExternalCluster, snapshot: SnapshotFile) -> None:
    """Check the format of a snapshot. etcd 3.5 records none.

    Raises:
        Conflict: it is newer than the oldest member.
    """
    recorded = dict(snapshot.items(b"meta")).get(b"storageVersion", b"")
    oldest, own = _oldest_release(cluster), minor_of(recorded.decode(errors="replace"))
    if oldest and own and own > oldest:
        raise Conflict(
            f"{snapshot.name} is from etcd {version_text(own)}, "
            f"which etcd {version_text(oldest)} cannot read",
            hint="upgrade the members first, or use a snapshot of their release",
        )


def _oldest_release(cluster: ExternalCluster) -> tuple[int, ...]:
    return min(filter(None, (minor_of(each.version) for each in cluster.members)), default=())

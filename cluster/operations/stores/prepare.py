"""Builds new stores from a snapshot in a scratch directory, with their intent.

A recovery is the restore of a snapshot of the survivor. A first start restores the file of
`--from-snapshot`. Nothing here changes a node's store.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from conclave.cluster.directories.space import check_room, keeping_reserve
from conclave.cluster.model.errors import BadRequest, Conflict, Degraded
from conclave.cluster.model.recovery import BUMP, OperationName, RecoveryPlan, Replaced
from conclave.cluster.operations.stores import aside, intent
from conclave.cluster.operations.stores.scratch import give_to_owner
from conclave.cluster.operations.stores.site import Site
from conclave.cluster.operations.stores.survey import export_store, read_store, survey
from conclave.cluster.operations.stores.survivor import Survey, choose, doubt, member_changes, plan
from conclave.node.storage.snapshot_file import SnapshotFile, Summary
from conclave.store.mark import Mark
from conclave.store.space import size_of_tree

REVISION_MAX: Final = 1 << 62
"""Leaves half of etcd's revisions for later writes."""
Bump = int | Literal["auto"]
"""The revisions to add to those of a snapshot. `auto` passes all that clients may have seen."""


@dataclass(frozen=True, slots=True)
class Source:
    """The data for new stores."""

    name: str
    snapshot: SnapshotFile
    summary: Summary
    warnings: Sequence[str] = ()

    def planned(self, operation: OperationName) -> Replaced:
        """The result of an operation that has not replaced anything yet."""
        return {
            "operation": operation,
            "source": self.name,
            "sha256": self.summary.sha256,
            "revision": self.summary.revision,
            "keys": self.summary.keys,
            "bytes": self.summary.size_bytes,
            "bumped_to": None,
            "nodes": [],
            "set_aside": "",
            "undo": "",
            "warnings": list(self.warnings),
            "restarted": [],
        }


def source_in(site: Site, place: Path) -> Source:
    """The most up-to-date store in a directory, such as one that was set aside.

    Raises:
        BadRequest: none is readable.
    """
    cluster_id, folders = aside.cluster_id_of(place), aside.node_folders(place)
    stores = {str(folder): read_store(site, folder, cluster_id) for folder in folders}
    chosen = choose(stores)
    if chosen is None:
        raise BadRequest(
            f"the directory {place} has no readable store of the engine {site.config.engine}",
            hint=f"use a snapshot file, or a directory that {site.command('doctor')} lists",
        )
    snapshot = export_store(site, Path(chosen))
    return Source(chosen, snapshot, snapshot.summary(), list(doubt(chosen, stores[chosen])))


def check_plan(made: RecoveryPlan) -> None:
    """Check that the cluster serves after a plan: because it is recovered, or does already.

    Raises:
        Degraded: no node has data.
        Conflict: other commands bring the quorum back.
    """
    hint, data = ", then ".join(made["instead"]), {"plan": made}
    if made["needed"] and made["survivor"] is None:
        text = "no node has readable data of this cluster, so it needs a restore"
        raise Degraded(text, hint=hint, data=data)
    if not made["needed"] and not made["serving"] and hint:
        raise Conflict("no recovery is needed, and nothing was changed", hint=hint, data=data)


def before_stop(site: Site) -> RecoveryPlan:
    """Plan the recovery of a running cluster, and check that it can succeed.

    Raises:
        ClusterError: the nodes must not be stopped.
    """
    made = plan(survey(site))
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
    found = survey(site)
    made = plan(found)
    check_plan(made)
    survivor = made["survivor"]
    assert survivor is not None  # `start` or `up` is among the commands of any other plan
    _check_site(site)
    snapshot = export_store(site, site.paths.folder(survivor))
    source = Source(survivor, snapshot, snapshot.summary(), made["warnings"])
    _build(site, found, source, folder, "recover", "auto")
    return made


def prepare_restore(
    site: Site, source: Source, bump: Bump, folder: Path, found: Survey | None = None
) -> Replaced:
    """Build stores from a snapshot. The nodes may run. `found` is a recent survey."""
    _check_site(site)
    return _build(site, found or survey(site), source, folder, "restore", bump)


def prepare_first(site: Site, snapshot: SnapshotFile, folder: Path) -> None:
    """Build the first stores of a cluster."""
    _check_site(site)
    old = site.identity
    with keeping_reserve("the new stores", site.paths.data, bytes_for(site, 0)):
        new = site.stores.create(snapshot, folder, old, learners=(), bump_to=0, may_keep_ids=True)
    _seal(site, folder, intent.Intent(old=old, new=new, seed_digest=snapshot.digest))


def bytes_for(site: Site, store_bytes: int) -> int:
    """The space for building new stores of a size. It includes one more store than there are nodes:
    LevelDB compacts, and etcdutl reads a copy."""
    return len(site.identity.names) * (site.stores.empty_bytes + store_bytes) + store_bytes


def _check_site(site: Site) -> None:
    site.stores.check()
    intent.check_movable(site.paths, site.identity.names)


def _build(
    site: Site, found: Survey, source: Source, folder: Path, operation: OperationName, bump: Bump
) -> Replaced:
    summary, stores = source.summary, found.stores.values()
    seen = max(intent.highest_bump(site.paths), *(each.revision or 0 for each in stores))
    bump_to = _bumped(summary.revision, seen, bump)
    warnings = list(dict.fromkeys([*source.warnings, *member_changes(found)]))
    if 0 < bump_to <= seen:
        warnings.append(
            f"clients may have seen revision {seen}, so a jump to {bump_to} is too short; "
            "--bump-revision without a number jumps far enough"
        )
    has_voter = not all(node.learner for node in found.nodes)
    learners = [n.name for n in found.nodes if n.learner and has_voter and found.keeps_learners]
    # Like etcdutl, a plain restore keeps the IDs, so that saved states and faults remain valid. New
    # IDs shut out members elsewhere, and tell clients that a bump is more than a compaction.
    all_here = all(each.condition == "intact" for each in stores) and not found.external_members
    needed = bytes_for(site, site.stores.size_for(summary))
    with keeping_reserve("the new stores", site.paths.data, needed):
        identity = site.stores.create(
            source.snapshot,
            folder,
            site.identity,
            learners=learners,
            bump_to=bump_to,
            may_keep_ids=all_here and not bump_to,
        )
    config, place = site.config, aside.new_place(site.paths, operation)
    is_seed = os.path.realpath(source.name) == config.seed_path
    undo = aside.undo_command(place, config.name, bump=bool(bump_to))
    result: Replaced = {
        **source.planned(operation),
        "bumped_to": bump_to or None,
        "nodes": list(identity.names),
        "set_aside": str(place),
        "undo": undo if choose(found.stores) else "",
        "warnings": warnings,
    }
    record = intent.Intent(
        old=site.identity,
        new=identity,
        learners=learners,
        seed_digest=summary.sha256 if is_seed else config.seed_digest,
        uuids={name: _uuid(folder / name) for name in identity.names if identity == site.identity},
        result=result,
    )
    _seal(site, folder, record)
    return result


def _seal(site: Site, folder: Path, record: intent.Intent) -> None:
    """Make the stores durable, and then record their intent."""
    aside.sync_tree(folder)
    intent.write(folder, record)
    give_to_owner(site.paths, *folder.rglob("*"), folder)


def _uuid(node_folder: Path) -> str:
    with closing(Mark(node_folder / "db.mark")) as mark:
        return mark.figures.uuid.hex()


def _bumped(revision: int, seen: int, bump: Bump) -> int:
    """The revision at which new stores continue; 0 = that of the snapshot."""
    if not bump:
        return 0
    bumped = max(revision, seen) + BUMP if bump == "auto" else revision + bump
    if bumped > REVISION_MAX:
        raise BadRequest(
            f"the revision {bumped} would be too high", hint=f"use --bump-revision {BUMP}"
        )
    return bumped

"""Finds out which data each node still has, in a running or a stopped cluster."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from conclave.cluster.directories.space import keeping_reserve
from conclave.cluster.members.changes.change import Changes
from conclave.cluster.model.document import NodeDocument
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.node_choice import objections
from conclave.cluster.model.state import State
from conclave.cluster.resources import aside
from conclave.cluster.resources.aside import RESCUED, taken_disks
from conclave.cluster.resources.restored_stores import expected_uuid
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.resources.served_nodes import read_served
from conclave.cluster.stores.contents.agreement import compared
from conclave.cluster.stores.contents.rescue import endangered_files
from conclave.cluster.stores.contents.site import Site
from conclave.cluster.stores.contents.survivor import READABLE, NodeFacts, Survey, choose, doubt
from conclave.cluster.stores.formats.interface import OF_THE_HOST, Changing, Contents
from conclave.node.client.etcd_client import ClientError
from conclave.node.storage.snapshot_file import SnapshotFile, Summary
from conclave.store.space import size_of_tree

STATUS_S: Final = 1.0
DIFFERS: Final = "it differs from the other members"
IN_MEMORY: Final = "its files were deleted while it ran"


def survey(site: Site) -> Survey:
    """Read all stores. Those of the running nodes of a serving cluster are in use, and are
    described by their status."""
    status, ids = site.status, dict(site.identity.members)
    serving = status is not None and status["state"] == "READY"
    stores = compared({name: _examine(site, name, serving=serving) for name in ids})
    for name in (objections(status) if status else {}).keys() & stores.keys():
        if stores[name].condition in READABLE:
            stores[name] = replace(stores[name], condition="corrupt", detail=DIFFERS)
    members = _members(site, stores)
    external = members.keys() - ids.values()
    rows = status["external_members"] if status else ()
    up = {int(row["id"], 16) for row in rows if row["up"]}
    lost = [each.index for each in stores.values() if each.condition == "lost"]
    return Survey(
        cluster=site.config.name,
        nodes=[
            NodeFacts(name, contents, _state(site, name), members.get(ids[name], False))
            for name, contents in stores.items()
        ],
        directory=site.paths.data,
        has_set_aside=any(site.paths.aside.glob("*/")),
        taken_disks=taken_disks(site.paths, site.identity),
        running=status is not None,
        serving=serving,
        has_faults=status is not None and any(f["kind"] != "pause" for f in status["faults"]),
        external_voters=sum(not members[each] for each in external),
        external_voters_up=sum(not members[each] for each in external & up),
        external_members=len(external),
        last_index=max([*lost, status["commit"] if status and not serving else 0]),
        leaving=frozenset(
            name for name, change in Changes(site.paths).by_node.items() if change.old_id
        ),
        keeps_learners=site.config.engine == "conclave",
        are_copies=site.connected is not None,
    )


def read_store(site: Site, folder: Path, cluster_id: int) -> Contents:
    """Read the store in a node's directory. Without a `cluster_id`, no store is foreign.

    Raises:
        OSError, Changing, DiskLow: it cannot be copied.
    """
    database = database_in(site, folder)
    stamp = site.stores.stamp(database)
    found = site.readings.recall_or_read(stamp, partial(_read, site, database))
    if cluster_id and found.cluster_id not in (0, cluster_id):
        return replace(found, condition="foreign", detail=f"of cluster {found.cluster_id:x}")
    is_current = cluster_id and folder.parent == site.paths.data
    if is_current and expected_uuid(site.paths, found.member_id) not in ("", found.uuid):
        return replace(found, condition="foreign", detail="from before a restore")
    if database.parent != folder and found.condition in ("intact", "unverified"):
        return replace(found, condition="unverified", detail=IN_MEMORY)
    return found


def export_store(site: Site, folder: Path) -> SnapshotFile:
    """Return a snapshot of the readable store in a node's directory, with its whole log."""
    database = database_in(site, folder)
    with _room_for_copy(site, database, copies=2) as scratch:
        site.stores.export(database, scratch.path, scratch.path / "exported.db")
        return SnapshotFile.at(scratch.path / "exported.db")  # mapped, so it outlasts its name


def _read(site: Site, database: Path) -> Contents:
    with _room_for_copy(site, database, copies=1) as scratch:
        try:
            return site.stores.read(database, scratch.path)
        except OSError as error:
            if error.errno in OF_THE_HOST:
                raise
            return Contents("lost", f"its files cannot be read: {error.strerror}")


@contextmanager
def _room_for_copy(site: Site, database: Path, *, copies: int) -> Iterator[Scratch]:
    needed = copies * size_of_tree(database)
    with (
        keeping_reserve(f"a copy of {database.parent.name}'s store", site.paths.data, needed),
        Scratch(site.paths) as scratch,
    ):
        yield scratch


def _examine(site: Site, name: str, *, serving: bool) -> Contents:
    node, folder = site.node(name), site.paths.folder(name)
    if site.connected and node is not None and serving and node.get("reachable"):
        return _in_use(site, node)
    if node is not None and node["pid"]:
        if endangered_files(node["pid"], folder / "db"):
            return replace(_in_use(site, node), condition="unverified", detail=IN_MEMORY)
        if serving and node["state"] == "running" and site.stores.exists(folder / "db"):
            return _in_use(site, node)
    try:
        found = read_store(site, folder, site.identity.cluster_id)
    except Changing:
        if node is None:
            raise
        return _in_use(site, node)
    if found.condition not in READABLE:
        served = read_served(site.paths.started)
        is_new = served and name not in served and not found.index
        return Contents("empty", "it has never run") if is_new else found
    if site.connected and found.voters == {found.member_id} and len(site.identity.members) > 1:
        # It has started without data. Its founding flags can give it the IDs of this cluster.
        return replace(found, condition="foreign", detail="of a cluster that it has founded alone")
    if found.condition == "intact" and found.member_id != site.identity.member_id(name):
        return replace(found, condition="unverified", detail="its data belongs to another member")
    return _with_verdict(found, node)


def _in_use(site: Site, node: NodeDocument) -> Contents:
    """Describe the store of a node by what its process reports."""
    revision = None
    if node["state"] == "running":
        with suppress(ClientError), site.connect(node, STATUS_S) as client:
            revision = client.status().header.revision
    found = Contents("intact", "", node["term"] or 0, node["applied"] or 0, revision)
    return _with_verdict(found, node)


def _with_verdict(contents: Contents, node: NodeDocument | None) -> Contents:
    """Add the result of the members' comparison of their states."""
    if node is None or "corrupt" not in node["faults"]:
        return contents
    return replace(contents, condition="corrupt", detail=DIFFERS)


def _members(site: Site, stores: dict[str, Contents]) -> dict[int, bool]:
    """Whether each member is a learner, by ID. Even the newest store may have missed changes. A
    supervisor knows them if it has seen a leader, and the node has run."""
    members, status = {}, site.status
    if newest := choose({name: each for name, each in stores.items() if each.voters}):
        found = stores[newest]
        members = {
            member: member in found.learners
            for member in found.voters | found.learners
            if not any(site.paths.aside.glob(site.paths.removed("*", member).name))
        }
    if status is None or not status["elections"]:
        return members
    learners = {each["name"] for each in status["health"]["members"] if not each["voter"]}
    have_run = {node["name"] for node in status["nodes"] if node["applied"]}
    external = {int(row["id"], 16): row["learner"] for row in status["external_members"]}
    return external | {
        member: name in learners or (name not in have_run and members.get(member, False))
        for name, member in site.identity.members
    }


def _state(site: Site, name: str) -> State:
    node = site.node(name)
    return State.STOPPED if node is None else State(node["state"])


def database_in(site: Site, folder: Path) -> Path:
    """The store in a node's directory, or else its rescued copy."""
    usual, rescued = folder / "db", folder / RESCUED / "db"
    return rescued if os.path.exists(rescued) and not site.stores.exists(usual) else usual


@dataclass(frozen=True, slots=True)
class Source:
    """The data for new stores."""

    name: str
    snapshot: SnapshotFile
    summary: Summary
    warnings: Sequence[str] = ()
    turns_auth_on: bool = False
    """The way back from its restore turns authentication off."""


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
            hint=Hint("use a snapshot file, or a directory that ", command("doctor"), " lists"),
        )
    snapshot = export_store(site, Path(chosen))
    return Source(chosen, snapshot, snapshot.summary(), list(doubt(chosen, stores[chosen])))

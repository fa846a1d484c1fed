"""Converts the old forms of a cluster's directory that `cluster.directories.old_forms` cannot just
read. Only the holder of `supervisor.lock` may call this module.
"""

from __future__ import annotations

import shutil
from dataclasses import replace

from conclave.cluster.directories.old_forms import counts_a_node_twice, restore_without_intent
from conclave.cluster.host.places import read_json
from conclave.cluster.members.changes.change import Change, Changes
from conclave.cluster.resources import aside
from conclave.cluster.resources.scratch import Scratch, discard
from conclave.cluster.settings import config as configuration
from conclave.cluster.settings.config import ClusterPaths, Identity
from conclave.cluster.stores import intent


def convert_restore(paths: ClusterPaths) -> None:
    """Give an intent to stores that were committed without one, so that `intent.resume` installs
    them. An intent beside them is newer. Delete stores that were still being copied."""
    shutil.rmtree(paths.saved / ".next", ignore_errors=True)
    folder = restore_without_intent(paths.saved)
    if not folder.exists() or (stored := configuration.load(paths.config)) is None:
        return
    if intent.pending(paths):
        discard(folder)
        return
    config, identity = stored
    intent.write(folder, intent.Intent(old=identity, new=identity, seed_digest=config.seed_digest))
    aside.move(folder, intent.committed(paths))


def repaired(paths: ClusterPaths, identity: Identity, changes: Changes) -> Identity:
    """Return the IDs that the stores have.

    If `cluster.json` counts a node twice, it gives that node the ID of a learner that never ran.
    This records the learner's removal.
    """
    if not counts_a_node_twice(read_json(paths.config)):
        return identity
    from conclave.cluster.stores.formats.own import OwnStores  # only this repair needs LevelDB

    stores, members = OwnStores(), dict(identity.members)
    for name in (name for name in identity.names if stores.exists(paths.database(name))):
        with Scratch(paths) as scratch:
            found = stores.read(paths.database(name), scratch.path)
        if found.cluster_id == identity.cluster_id and found.member_id not in members.values():
            changes.record(Change("remove", name, old_id=members[name]))
            members[name] = found.member_id
    return replace(identity, members=tuple(members.items()))

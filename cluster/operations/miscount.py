"""Repairs a cluster in which two `replace` of one node overlapped, up to version 0.7.0.

The second command added a learner that never ran, and gave its ID to the node in `cluster.json`.
The node's store belongs to the member of the first command. The file also counts the node twice.
"""

from __future__ import annotations

from dataclasses import replace

from conclave.cluster.host.places import read_json
from conclave.cluster.operations.members.change import Change, Changes
from conclave.cluster.operations.stores.scratch import Scratch
from conclave.cluster.settings.config import ClusterPaths, Identity


def repaired(paths: ClusterPaths, identity: Identity, changes: Changes) -> Identity:
    """Return the IDs that the stores have, and record the removal of the unused learner."""
    if read_json(paths.config)["config"].get("nodes", 0) <= len(identity.members):
        return identity
    from conclave.cluster.engine.stores.own import OwnStores  # only this repair needs LevelDB

    stores, members = OwnStores(), dict(identity.members)
    for name in (name for name in identity.names if stores.exists(paths.database(name))):
        with Scratch(paths) as scratch:
            found = stores.read(paths.database(name), scratch.path)
        if found.cluster_id == identity.cluster_id and found.member_id not in members.values():
            changes.record(Change("remove", name, old_id=members[name]))
            members[name] = found.member_id
    return replace(identity, members=tuple(members.items()))

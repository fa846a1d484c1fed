"""Checks that the members of a connected cluster can run the stores that are built for them."""

from __future__ import annotations

from conclave.cluster.engine.binary import find_etcd
from conclave.cluster.engine.external.description import ExternalCluster
from conclave.cluster.members.rules.releases import minor_of, version_text
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.node.storage.snapshot_file import SnapshotFile


def check_program(cluster: ExternalCluster, name: str) -> None:
    """Check the etcd on this machine. It applies the survivor's log, and its etcdutl creates the
    stores. During an upgrade, the data still has the format of the older release.

    Raises:
        ClusterError: it is missing, or of another minor release than the oldest member.
    """
    oldest = _oldest(cluster)
    hint = (
        f"put etcd {version_text(oldest) or '3'} and its etcdutl on this machine, name "
        f"that etcd under 'etcd' in the target file, then conclave connect {name}"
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


def check_snapshot(cluster: ExternalCluster, snapshot: SnapshotFile) -> None:
    """Check the format of a snapshot. etcd 3.5 records none.

    Raises:
        Conflict: it is newer than the oldest member.
    """
    recorded = dict(snapshot.items(b"meta")).get(b"storageVersion", b"")
    oldest, own = _oldest(cluster), minor_of(recorded.decode(errors="replace"))
    if oldest and own and own > oldest:
        raise Conflict(
            f"{snapshot.name} is from etcd {version_text(own)}, "
            f"which etcd {version_text(oldest)} cannot read",
            hint="upgrade the members first, or use a snapshot of their release",
        )


def _oldest(cluster: ExternalCluster) -> tuple[int, ...]:
    return min(filter(None, (minor_of(each.version) for each in cluster.members)), default=())

"""Asks etcd whether a user may take snapshots, before the first backup finds out."""

from __future__ import annotations

from typing import Final

from conclave.cluster.client.etcd_access import as_owner
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError

FUTURE_REVISION: Final = 2**62


def lacks_root(status: StatusDocument, token: str, login: tuple[str, str] | None = None) -> bool:
    """Whether etcd denies maintenance to the user of a token or a login. False if it is unknown.

    HashKV needs the same role as a snapshot, and is not in the log. For a future revision, it reads
    no keys. Source: etcd server/etcdserver/api/v3rpc/maintenance.go.
    """
    try:
        with as_owner("check the user", status, token, login) as client:
            client.hash_kv(FUTURE_REVISION)
    except ClusterError as error:
        return error.message.endswith("permission denied")
    return False

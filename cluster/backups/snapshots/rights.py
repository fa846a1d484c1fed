"""Asks etcd whether a user may take snapshots, before the first backup finds out."""

from __future__ import annotations

from typing import Final

from conclave.cluster.client.etcd_access import serving_endpoints
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import ClientError

FUTURE_REVISION: Final = 2**62


def lacks_root(access: Access) -> bool:
    """Whether etcd denies maintenance to the user of a token or a login. False if it is unknown.

    HashKV needs the same role as a snapshot, and is not in the log. For a future revision, it reads
    no keys. Source: etcd server/etcdserver/api/v3rpc/maintenance.go.
    """
    try:
        with access.as_owner(serving_endpoints(access.running)) as client:
            client.hash_kv(FUTURE_REVISION)
    except (ClientError, ClusterError) as error:
        return str(error).endswith("permission denied")
    return False

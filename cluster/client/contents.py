"""Compares and deletes the keys of a cluster, through etcd's API.

This is a separate module because importing the messages of that API takes time.
"""

from __future__ import annotations

import time

from conclave.cluster.client.etcd_access import open_client, serving_endpoints
from conclave.cluster.client.permission import KEYS, check_owned
from conclave.cluster.model.document import NodeDocument, StatusDocument
from conclave.cluster.model.errors import ClusterError, Inconsistent, WaitTimeout
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.transport.grpc import Status

PAUSE_S = 0.02
UNRELATED = KEYS + b"unrelated"
COUNT_NOTHING = rpc.RangeRequest(key=b"\0", count_only=True)


def compare(status: StatusDocument, timeout_s: float, token: str = "") -> int:
    """Compare the keys of all running voters at one revision; returns the revision.

    A compaction changes the checksums, so only checksums over the same range are compared.

    Args:
        token: the supervisor's.

    Raises:
        Inconsistent: the checksums differ.
        WaitTimeout: the voters had no common revision in time.
    """
    deadline = time.monotonic() + timeout_s
    voters = [node for node in status["nodes"] if _is_running_voter(node)]
    if hidden := [node["name"] for node in voters if not node.get("reachable", True)]:
        raise ClusterError(f"cannot compare the keys of {hidden[0]}: it does not respond")
    reason = "no voting member is running"
    while time.monotonic() <= deadline and voters:
        try:
            revision = _revision(status, token)
            answers = {node["name"]: _hash(status, node, revision, token) for node in voters}
            if len({compacted for _, compacted in answers.values()}) > 1:
                # At the revision of a compaction, a member answers with the checksum from before
                # it, unless it has restarted. For "the current revision", no member does.
                answers = {node["name"]: _hash(status, node, 0, token) for node in voters}
                if _revision(status, token) != revision:
                    continue
        except ClientError as error:
            reason = str(error)
            time.sleep(PAUSE_S)
            continue
        if len({compacted for _, compacted in answers.values()}) == 1:
            return _check_equal(revision, {name: sum_ for name, (sum_, _) in answers.items()})
    raise WaitTimeout(f"timed out comparing the members' keys: {reason}")


def clear(status: StatusDocument, token: str = "") -> None:
    """Delete all keys, leases and alarms. `token` is the supervisor's.

    Raises:
        ClusterError: the cluster refused or did not answer.
    """
    check_owned(status, "deleting all keys")
    everything = rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0")
    try:
        with open_client(status, serving_endpoints(status), token=token) as client:
            for lease in client.leases():
                _revoke(client, lease)
            revision = client.delete_range(everything).header.revision
            if alarms := client.alarms():
                # A full store has space again only after its history is compacted.
                compact_physically(client, revision)
            for alarm in alarms:
                client.disarm(alarm)
    except ClientError as error:
        raise ClusterError(f"failed to delete the keys: {error}") from error


def advance(status: StatusDocument, token: str = "") -> None:
    """Increase the revision by two, as other clients of a busy cluster would. No key remains.

    Raises:
        ClusterError: the cluster refused or did not respond.
    """
    try:
        with open_client(status, serving_endpoints(status), token=token) as client:
            client.put(rpc.PutRequest(key=UNRELATED))
            client.delete_range(rpc.DeleteRangeRequest(key=UNRELATED))
    except ClientError as error:
        raise ClusterError(f"failed to write an unrelated key: {error}") from error


def compact_physically(client: EtcdClient, revision: int) -> None:
    """Compact the history, and wait until the member has deleted it. Raises `ClientError`."""
    try:
        client.compact(revision, physical=True)
    except CallFailed as error:
        if error.status != Status.OUT_OF_RANGE:  # it is compacted already
            raise


def _revoke(client: EtcdClient, lease: int) -> None:
    try:
        client.lease_revoke(lease)
    except CallFailed as error:
        if error.status != Status.NOT_FOUND:  # it has just expired
            raise


def _is_running_voter(node: NodeDocument) -> bool:
    return node["state"] == "running" and node["role"] != "learner"


def _revision(status: StatusDocument, token: str) -> int:
    """The revision of the newest acknowledged write, from a linearizable read."""
    with open_client(status, serving_endpoints(status), token=token) as client:
        return int(client.range(COUNT_NOTHING).header.revision)


def _hash(status: StatusDocument, node: NodeDocument, revision: int, token: str) -> tuple[int, int]:
    with open_client(status, [node["client"]], token=token) as client:
        answer = client.hash_kv(revision)
    return answer.hash, answer.compact_revision


def _check_equal(revision: int, hashes: dict[str, int]) -> int:
    if len(set(hashes.values())) > 1:
        text = ", ".join(f"{name} {value:08x}" for name, value in hashes.items())
        raise Inconsistent(
            f"the members differ at revision {revision}: {text}",
            data={"revision": revision, "hashes": hashes},
        )
    return revision

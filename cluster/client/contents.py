"""Compares, compacts and deletes the keys of a cluster, through etcd's API.

This is a separate module because importing the messages of that API takes time.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from conclave.cluster.client.etcd_access import CALL_S, as_owner, open_client, serving_endpoints
from conclave.cluster.client.permission import KEYS, check_owned
from conclave.cluster.directories.space import check_room, running_reserve
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.store_watch import StoreWatch
from conclave.cluster.model.document import NodeDocument, StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, Inconsistent, WaitTimeout
from conclave.cluster.model.external import check_maintenance
from conclave.cluster.settings.config import ClusterPaths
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
                _compact(client, revision)
            for alarm in alarms:
                client.disarm(alarm)
    except ClientError as error:
        raise ClusterError(f"failed to delete the keys: {error}") from error


def compact(
    status: StatusDocument,
    token: str = "",
    revision: int | None = None,
    *,
    timeout_s: float | None = None,
    idle_s: float = CALL_S,
    login: tuple[str, str] | None = None,
) -> int:
    """Compact the history up to a revision, by default the newest, and return it.

    Without `timeout_s`, it fails after `idle_s` without progress.

    Raises:
        BadRequest: the revision is invalid, or does not exist yet.
        DiskLow: the nodes could not record the deletions.
        ClusterError: as `as_owner`.
    """
    if revision is not None and not (isinstance(revision, int) and revision > 0):
        raise BadRequest(f"the revision must be a positive number, not {revision!r}")
    check_maintenance(status, "compact")
    _check_room_to_compact(status)
    limit_s = idle_s if timeout_s is None else timeout_s
    with as_owner("compact the history", status, token, login, timeout_s=limit_s) as client:
        header = client.range(COUNT_NOTHING).header
        newest = int(header.revision)
        revision = newest if revision is None else revision
        if revision > newest:
            raise BadRequest(
                f"revision {revision} does not exist yet: the latest is {newest}",
                hint="choose an earlier revision, or omit it",
            )
        deadline = Deadline(limit_s * 1e3, fixed=timeout_s is not None)
        client.time_left = _compaction_limit(status, header.member_id, deadline)
        with deadline.following():
            _compact(client, revision)
    return revision


def _check_room_to_compact(status: StatusDocument) -> None:
    """The nodes first write a record for each deletion. A compaction is the way to more space, so
    it needs only a part of their reserve."""
    running = (node["name"] for node in status["nodes"] if node["state"] == "running")
    for store in (Path(status["directory"], name, "db") for name in running):
        with suppress(OSError):  # a target has none, or it is in another container
            check_room("the compaction", store, running_reserve(store) // 8, reserve=0)


def _compaction_limit(
    status: StatusDocument, member_id: int, deadline: Deadline
) -> Callable[[], float] | None:
    """An `EtcdClient.time_left` that follows a member's store; None = it is not conclave's."""
    node = next((each for each in status["nodes"] if int(each["id"], 16) == member_id), None)
    if node is None or "target" in status or "connection" in status:
        return None
    paths, name = ClusterPaths(Path(status["directory"]), Path()), node["name"]
    watch = StoreWatch(paths.database(name), node["pid"])

    def time_left() -> float:
        watch.look(f"{name} is deleting old revisions")
        if left_s := deadline.left_s:
            return left_s
        raise ClientError(f"waiting for {name} to delete the old revisions: {deadline.expiry}")

    return time_left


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


def _compact(client: EtcdClient, revision: int) -> None:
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

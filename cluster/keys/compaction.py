"""Compacts the history of all keys, and waits while a member deletes it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from conclave.cluster.client.contents import COUNT_NOTHING, compact_physically
from conclave.cluster.client.etcd_access import serving_endpoints
from conclave.cluster.directories.space import check_room, running_reserve
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.store_watch import StoreWatch
from conclave.cluster.methods.data import Compact
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, Interrupted
from conclave.cluster.model.external import check_quorum
from conclave.cluster.operations.access import Access
from conclave.cluster.settings.config import ClusterPaths
from conclave.node.client.etcd_client import ClientError


def compact(access: Access, params: Compact) -> int:
    """Compact the history up to a revision, by default the newest, and return it.

    Raises:
        BadRequest: the revision does not exist yet.
        DiskLow: the nodes could not record the deletions.
        Interrupted: the wait was interrupted. A request that was sent cannot be taken back.
        ClientError: a request has failed.
    """
    status = access.running
    check_quorum(status, "compact")
    _check_room_to_compact(status)
    deadline = Deadline.of(params.timeout_ms, params.declaration.limit_ms)
    access = replace(access, timeout_s=deadline.limit_ms / 1e3)
    with access.as_owner(serving_endpoints(status)) as client:
        header = client.range(COUNT_NOTHING).header
        newest = int(header.revision)
        revision = params.revision or newest
        if revision > newest:
            raise BadRequest(
                f"revision {revision} does not exist yet: the latest is {newest}",
                hint="choose an earlier revision, or omit it",
            )
        client.time_left = _compaction_limit(status, header.member_id, deadline)
        try:
            with deadline.following():
                compact_physically(client, revision)
        except KeyboardInterrupt:
            text = f"interrupted: the compaction to revision {revision} may go on"
            raise Interrupted(text) from None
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
    if node is None or not capabilities_of(status).runs_members:
        return None
    paths, name = ClusterPaths(Path(status["directory"]), Path()), node["name"]
    watch = StoreWatch(paths.database(name), node["pid"])

    def time_left() -> float:
        watch.look(f"{name} is deleting old revisions")
        if left_s := deadline.left_s:
            return left_s
        raise ClientError(f"waiting for {name} to delete the old revisions: {deadline.expiry}")

    return time_left

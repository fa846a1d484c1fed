"""Lists and disarms the alarms of a cluster, through etcd's API."""

from __future__ import annotations

from collections.abc import Iterable

from conclave.cluster.client.etcd_access import serving_endpoints
from conclave.cluster.client.permission import check_unconfined
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import Alarm, StatusDocument
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.external import check_quorum
from conclave.cluster.model.hints import FREE_SPACE, LARGER_QUOTA, Hint, command, either
from conclave.cluster.observe.observation import from_status
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import CallFailed
from conclave.node.config import QUOTA_BYTES
from conclave.node.proto import rpc
from conclave.transport.grpc import Status


def active(access: Access) -> list[Alarm]:
    """The active alarms, from a member's status. The request for them would add a log entry."""
    status = access.running
    with access.as_owner(serving_endpoints(status)) as client:
        try:
            seen = from_status(client.status(), 0.0, 0.0)
        except CallFailed as error:
            is_unknown = any(each["code"] == "unseen" for each in status["health"]["reasons"])
            if error.status != Status.PERMISSION_DENIED or is_unknown:
                raise
            return _observed(status)
    alarms = (rpc.AlarmMember(memberID=e.member_id, alarm=e.name) for e in seen.alarms or ())
    return _documents(status, alarms)


def _observed(status: StatusDocument) -> list[Alarm]:
    """Early releases of 3.6 report the status only to root. The supervisor then reads /health,
    which has the first alarm, without its member."""
    alarmed = (node["faults"] for node in status["nodes"] if "alarm" in node["faults"])
    names = {"NOSPACE" if "nospace" in faults else "CORRUPT" for faults in alarmed}
    return [{"member": "unknown", "alarm": name} for name in sorted(names)]


def disarm(access: Access, *, force: bool) -> list[Alarm]:
    """Disarm all alarms, and return them.

    Raises:
        Conflict: without `force`, a database is still full, or may be corrupt.
    """
    status = access.running
    check_quorum(status, "alarm disarm")
    check_unconfined(status, "disarming alarms")
    with access.as_owner(serving_endpoints(status)) as client:
        alarms = client.alarms()
        if not force and any(each.alarm == rpc.AlarmType.CORRUPT for each in alarms):
            raise Conflict(
                "the CORRUPT alarm is active, so a member may have wrong data",
                hint=Hint(
                    command("status"),
                    "; after replacing that member: ",
                    command("alarm.disarm", force=True),
                ),
            )
        if alarms and not force:
            _check_space(access)
        for alarm in alarms:
            client.disarm(alarm)
    return _documents(status, alarms)


def _check_space(access: Access) -> None:
    """Check that the next write does not raise the alarm again."""
    status = access.running
    quota = int(status["settings"].get("quota-backend-bytes", 0)) or QUOTA_BYTES
    for node in status["nodes"]:
        serves = node["state"] == "running" and node["health"] != "unavailable"
        if not (serves and node.get("reachable", True)) or node["role"] == "learner":
            continue
        with access.as_owner([node["client"]]) as client:
            size = client.status().dbSize
        if 0 < quota <= size:
            sets_flags = capabilities_of(status).runs_members
            larger = LARGER_QUOTA if sets_flags else "raise etcd's --quota-backend-bytes"
            raise Conflict(
                f"the database of {node['name']} still exceeds the quota: {size} of {quota} bytes",
                hint=Hint(
                    FREE_SPACE,
                    "; if that is not enough, ",
                    either("first delete keys that you do not need", larger),
                ),
            )


def _documents(status: StatusDocument, alarms: Iterable[rpc.AlarmMember]) -> list[Alarm]:
    names = {int(node["id"], 16): node["name"] for node in status["nodes"]}
    return [
        {
            "member": names.get(each.memberID, f"{each.memberID:x}"),
            "alarm": rpc.AlarmType.Name(each.alarm),
        }
        for each in alarms
    ]

"""Lists and disarms the alarms of a cluster, through etcd's API."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable

from conclave.cluster.client.etcd_access import as_owner
from conclave.cluster.client.permission import check_owned
from conclave.cluster.model.document import Alarm, StatusDocument
from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.external import check_maintenance
from conclave.cluster.model.hints import FREE_SPACE, LARGER_QUOTA
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.config import QUOTA_BYTES
from conclave.node.proto import rpc
from conclave.transport.grpc import Status

REPORT_S = 2.0
"""The longest wait until the nodes report that their alarms are gone."""
PAUSE_S = 0.02
IN_STATUS = re.compile(r"\s*(?:memberID:\s*(\d+)\s+)?alarm:\s*(NOSPACE|CORRUPT)\s*")
"""An alarm among the errors of a status. Source: etcd's v3rpc/maintenance.go (Status)."""


def active(status: StatusDocument, token: str, login: tuple[str, str] | None) -> list[Alarm]:
    """The active alarms. The arguments and errors are those of `as_owner`."""
    with as_owner("list the alarms", status, token, login) as client:
        return _documents(status, _observed(client) if "connection" in status else client.alarms())


def _observed(client: EtcdClient) -> Iterable[rpc.AlarmMember]:
    """The alarms in a member's status. etcd's request for them would add an entry to its log."""
    try:
        errors = client.status().errors
    except CallFailed as error:
        if error.status != Status.PERMISSION_DENIED:
            raise
        return client.alarms()  # early releases of 3.6 report the status only to root
    found = filter(None, map(IN_STATUS.fullmatch, errors))
    return [rpc.AlarmMember(memberID=int(each[1] or 0), alarm=each[2]) for each in found]


def disarm(
    read_status: Callable[[], StatusDocument],
    token: str,
    login: tuple[str, str] | None,
    *,
    force: bool,
) -> list[Alarm]:
    """Disarm all alarms, and return them.

    Raises:
        Conflict: without `force`, a database is still full, or may be corrupt.
    """
    status = read_status()
    check_maintenance(status, "alarm.disarm")
    if "target" in status:
        check_owned(status, "disarming alarms")
    with as_owner("disarm the alarms", status, token, login) as client:
        alarms = client.alarms()
        if not force and any(each.alarm == rpc.AlarmType.CORRUPT for each in alarms):
            raise Conflict(
                "the CORRUPT alarm is active, so a member may have wrong data",
                hint="conclave status; after replacing that member: conclave alarm disarm --force",
            )
        if alarms and not force:
            _check_space(status, token, login)
        for alarm in alarms:
            client.disarm(alarm)
    deadline = time.monotonic() + REPORT_S
    while time.monotonic() < deadline and any(
        node["state"] == "running" and "alarm" in node["faults"] for node in read_status()["nodes"]
    ):
        time.sleep(PAUSE_S)
    return _documents(status, alarms)


def _check_space(status: StatusDocument, token: str, login: tuple[str, str] | None) -> None:
    """Check that the next write does not raise the alarm again."""
    quota = int(status["settings"].get("quota-backend-bytes", 0)) or QUOTA_BYTES
    for node in status["nodes"]:
        serves = node["state"] == "running" and node["health"] != "unavailable"
        if not (serves and node.get("reachable", True)) or node["role"] == "learner":
            continue
        what = f"read the database size of {node['name']}"
        with as_owner(what, status, token, login, endpoints=[node["client"]]) as client:
            size = client.status().dbSize
        if 0 < quota <= size:
            larger = (
                "raise etcd's --quota-backend-bytes" if "connection" in status else LARGER_QUOTA
            )
            raise Conflict(
                f"the database of {node['name']} still exceeds the quota: {size} of {quota} bytes",
                hint=f"{FREE_SPACE}; if that is not enough, first delete keys that you do not "
                f"need, or {larger}",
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

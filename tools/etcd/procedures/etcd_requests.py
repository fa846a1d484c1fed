"""Translates the entries of etcd's log to requests for conclave's state machine.

An entry is an `InternalRaftRequest`: a header with the user, and one field with the client's
message. Both state machines take the same messages. Reads and logins change no record, and are
left out.

Source: etcd api/etcdserverpb/raft_internal.proto.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Final

from conclave.cluster.engine.etcd_log import Log
from conclave.cluster.kubernetes.protobuf import Fields
from conclave.cluster.stores.formats.etcd import REQUEST_HEADER, requests_of
from conclave.node.machine.envelope import Credential, RequestKind
from conclave.node.proto import rpc
from conclave.node.storage.salvage import Request
from conclave.node.storage.snapshot_file import SnapshotFile

KINDS: Final = {
    4: RequestKind.PUT,
    5: RequestKind.DELETE_RANGE,
    6: RequestKind.TXN,
    7: RequestKind.COMPACT,
    8: RequestKind.LEASE_GRANT,
    9: RequestKind.LEASE_REVOKE,
    10: RequestKind.ALARM,
    11: RequestKind.LEASE_CHECKPOINT,
    1000: RequestKind.AUTH_ENABLE,
    1011: RequestKind.AUTH_DISABLE,
    1100: RequestKind.USER_ADD,
    1101: RequestKind.USER_DELETE,
    1103: RequestKind.USER_CHANGE_PASSWORD,
    1104: RequestKind.USER_GRANT_ROLE,
    1105: RequestKind.USER_REVOKE_ROLE,
    1200: RequestKind.ROLE_ADD,
    1201: RequestKind.ROLE_DELETE,
    1203: RequestKind.ROLE_GRANT_PERMISSION,
    1204: RequestKind.ROLE_REVOKE_PERMISSION,
}
"""By the number of their field."""


def requests_after(database: SnapshotFile, log: Log) -> list[Request]:
    """The requests that lead from a restored database to the end of its log; empty = none.

    Raises:
        ValueError: an entry is malformed.
    """
    requests = list(_translated(log))
    return [*_alarms(database), *requests] if requests else []


def corrupt_members(database: SnapshotFile, log: Log) -> set[int]:
    """The members that a CORRUPT alarm names at the end of a log. Raises like `requests_after`."""
    named: set[int] = set()
    for kind, message, _ in chain(_alarms(database), _translated(log)):
        if kind == RequestKind.ALARM:
            alarm = Fields(message)
            if alarm.number(3) == rpc.CORRUPT and alarm.number(1) == rpc.AlarmRequest.ACTIVATE:
                named.add(alarm.number(2))
            elif alarm.number(3) == rpc.CORRUPT and alarm.number(1) == rpc.AlarmRequest.DEACTIVATE:
                named.discard(alarm.number(2))
    return named


def _translated(log: Log) -> Iterator[Request]:
    for entry in map(Fields, requests_of(log)):
        header = entry.message(REQUEST_HEADER)
        user = Credential(header.text(2), header.number(3)) if header.text(2) else None
        for field, kind in KINDS.items():
            if entry.count(field):
                yield kind, bytes(entry.raw(field)), user


def _alarms(database: SnapshotFile) -> Iterator[Request]:
    """Raise the alarms that a restore drops, because etcd has rejected writes by them."""
    for encoded, _ in database.database.items(b"alarm"):
        alarm = Fields(encoded)
        request = rpc.AlarmRequest(action="ACTIVATE", memberID=alarm.number(1))
        request.alarm = rpc.NOSPACE if alarm.number(2) == rpc.NOSPACE else rpc.CORRUPT
        yield RequestKind.ALARM, request.SerializeToString(), None

"""Alarms, which stay raised until they are disarmed, and the requests that they forbid.

- NOSPACE forbids requests that grow the store.
- CORRUPT with a member ID forbids all key and lease requests on that member, because its state
  differs from the others'. etcd refuses them on all members in this case.
- CORRUPT without a member ID (0, as in etcd) forbids them everywhere, because the members disagree
  and no majority shows which state is right.

Source: etcd server/etcdserver/api/v3alarm/alarms.go, apply.go, corrupt.go.
"""

from __future__ import annotations

from struct import Struct

from conclave.node.machine.answer import Operation
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.record import ALARM, table_end
from conclave.node.machine.view import View
from conclave.node.machine.wire import field, varint
from conclave.node.metrics.status import Alarm
from conclave.node.proto import rpc

_KEY = Struct(">Qi")
_PRESENT = b""
KEY_AND_LEASE_REQUESTS = frozenset(range(RequestKind.PUT, RequestKind.LEASE_REVOKE + 1))
"""The requests that a CORRUPT alarm without a member ID forbids."""
NO_MEMBER = 0
"""The member ID of an alarm that names no member."""


class Alarms:
    """The raised alarms, kept in memory because every request checks them."""

    __slots__ = ("_member_id", "_raised", "cluster_corrupt", "member_corrupt", "no_space")

    def __init__(self, view: View, member_id: int = NO_MEMBER) -> None:
        """Load the alarms from `view`. `member_id` is the ID of this member."""
        self._member_id = member_id
        self._raised: set[Alarm] = set()
        self.no_space = False
        self.cluster_corrupt = False
        """A CORRUPT alarm without a member ID is raised: key and lease requests are not applied any
        more."""
        self.member_corrupt = False
        """A CORRUPT alarm names this member: it refuses reads, but still applies entries."""
        for key, _ in view.scan(ALARM, table_end(ALARM)):
            self._raised.add(Alarm(*_KEY.unpack_from(key, 1)))
        self._update_flags()

    def raised(self) -> list[Alarm]:
        """All raised alarms, sorted by member and type."""
        return sorted(self._raised, key=lambda alarm: (alarm.member_id, alarm.kind))

    def apply(self, request: rpc.AlarmRequest) -> tuple[bytes, list[Operation]]:
        """List, raise or disarm alarms. Returns the AlarmResponse without its header, and the
        effects.

        Raising NONE and disarming an alarm that is not raised do nothing. The response contains the
        matching, raised or disarmed alarms.
        """
        asked = Alarm(request.memberID, request.alarm)
        effects: list[Operation] = []
        match request.action:
            case rpc.AlarmRequest.GET:
                chosen = [alarm for alarm in self.raised() if asked.kind in (0, alarm.kind)]
            case rpc.AlarmRequest.ACTIVATE if asked.kind:
                if asked not in self._raised:
                    effects.append((_key(asked), _PRESENT))
                    self._raised.add(asked)
                chosen = [asked]
            case rpc.AlarmRequest.DEACTIVATE if asked in self._raised:
                effects.append((_key(asked), None))
                self._raised.discard(asked)
                chosen = [asked]
            case _:
                chosen = []
        self._update_flags()
        return b"".join(field(2, _encoded(alarm)) for alarm in chosen), effects

    def forget(self, member_id: int) -> list[Operation]:
        """Remove the CORRUPT alarm of a member that was removed together with its data."""
        alarm = Alarm(member_id, rpc.CORRUPT)
        if alarm not in self._raised:
            return []
        self._raised.discard(alarm)
        self._update_flags()
        return [(_key(alarm), None)]

    def _update_flags(self) -> None:
        self.no_space = any(alarm.kind == rpc.NOSPACE for alarm in self._raised)
        self.cluster_corrupt = Alarm(NO_MEMBER, rpc.CORRUPT) in self._raised
        self.member_corrupt = Alarm(self._member_id, rpc.CORRUPT) in self._raised


def _key(alarm: Alarm) -> bytes:
    return ALARM + _KEY.pack(alarm.member_id, alarm.kind)


def _encoded(alarm: Alarm) -> bytes:
    # AlarmMember: 0x08 memberID, 0x10 alarm.
    member = b"\x08" + varint(alarm.member_id) if alarm.member_id else b""
    return member + b"\x10" + varint(alarm.kind)

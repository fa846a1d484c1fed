"""An applier that needs no member around it."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.node.corruption.running_digest import RunningDigest
from conclave.node.machine.answer import Event, Operation
from conclave.node.machine.envelope import RequestKind, pack
from conclave.node.machine.machine import Machine
from conclave.node.member.applier import Applier
from conclave.node.proto import rpc
from conclave.node.raft.message import ConfChange, ConfState, Entry, EntryKind
from tests.support.member_cluster import MemberCluster
from tests.support.memory.view import MemoryView


class Bench:
    """An applier with a real state machine, and a log of its calls."""

    replaying = False

    def __init__(self, records: Sequence[Operation] = ()) -> None:
        self.log: list[object] = []
        self.conf = ConfState(voters=(1,))
        self.view = MemoryView()
        self.view.stage(records)
        self.machine = Machine(self.view)
        self.index = 0
        self.effects: list[Operation] = []
        self.events: list[Event] = []
        self.running_digest = RunningDigest(b"", 0)
        self.purge = MemberCluster(1)[1].parts.purge
        self.applier = Applier(
            self.machine,
            self,
            self,
            self.running_digest,
            complete=lambda *done: self.log.append(("done", *done)),
            leases=lambda changes: self.log.append(("leases", *changes)),
            tokens=lambda changes: self.log.append(("tokens", *changes)),
            conf=lambda: self.conf,
            change_conf=self._change_conf,
            changed=lambda *done: self.log.append(("changed", *done)),
            checked=lambda index: self.log.append(("checked", index)),
            term_applied=lambda term: self.log.append(("term", term)),
            begun=lambda *request: None,
            write_long=lambda *long: self.log.append(("long", *long)),
            purge=self.purge,
        )

    def stage(self, operations: Sequence[Operation]) -> None:
        self.view.stage(operations)
        self.effects += operations
        self.log.append(("stage", len(operations)))

    def publish(self, events: Sequence[Event]) -> None:
        self.events += events
        self.log.append(("events", [(event.revision, event.key) for event in events]))

    def publish_each(self, events: Sequence[Event]) -> None:
        for event in events:
            self.publish((event,))

    def _change_conf(self, change: ConfChange | None, index: int) -> ConfState:
        self.log.append(("conf", change))
        return self.conf

    def entry(self, data: bytes, term: int = 1, kind: EntryKind = EntryKind.NORMAL) -> Entry:
        self.index += 1
        return Entry(term, self.index, kind, data)

    def put(self, key: bytes, sequence: int, term: int = 1) -> Entry:
        request = rpc.PutRequest(key=key, value=b"v").SerializeToString()
        return self.entry(pack(RequestKind.PUT, 9, sequence, request), term)

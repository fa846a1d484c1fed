"""A state machine over a memory view, which stages the effects of each entry."""

from __future__ import annotations

from google.protobuf.message import Message

from conclave.chunks import chunks
from conclave.node.machine.answer import Answer, Applied
from conclave.node.machine.envelope import Credential, RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.machine.machine import Machine
from conclave.node.machine.moment import Reading
from conclave.node.proto import rpc
from tests.support.memory.view import MemoryView


class Replica:
    """Applies at once; a restart loads a new machine from the same records."""

    def __init__(self, chunk_records: int = 5) -> None:
        self.view = view = MemoryView()
        view.chunks = lambda lo, hi: chunks(view.scan(lo, hi), chunk_records)
        self.machine = Machine(self.view)

    def apply(self, kind: RequestKind, request: Message, by: Credential | None = None) -> Applied:
        """Apply the next entry and stage its effects. `by` is the user of the request."""
        applied = self.machine.apply(
            self.machine.applied_index + 1, kind, request.SerializeToString(), by
        )
        self.view.stage(applied.effects)
        return applied

    def put(self, key: bytes, value: bytes = b"", lease: int = 0) -> Applied:
        return self.apply(RequestKind.PUT, rpc.PutRequest(key=key, value=value, lease=lease))

    def delete(self, key: bytes, range_end: bytes = b"") -> Applied:
        request = rpc.DeleteRangeRequest(key=key, range_end=range_end)
        return self.apply(RequestKind.DELETE_RANGE, request)

    def txn(self, request: rpc.TxnRequest) -> Applied:
        return self.apply(RequestKind.TXN, request)

    def compact(self, revision: int) -> Applied:
        return self.apply(RequestKind.COMPACT, rpc.CompactionRequest(revision=revision))

    def range(self, key: bytes, range_end: bytes = b"", revision: int = 0) -> rpc.RangeResponse:
        request = rpc.RangeRequest(key=key, range_end=range_end, revision=revision)
        return rpc.RangeResponse.FromString(answered(self.machine.range(request)).body)

    def compact_some(self, records_max: int = 2) -> bool:
        """One slice of physical compaction; False = nothing was left to do."""
        effects = self.machine.compaction_slice(records_max)
        self.view.stage(effects)
        return bool(effects)

    def restart(self) -> None:
        self.machine = Machine(self.view, self.machine.applied_index)


def answered(outcome: Answer | Refusal) -> Answer:
    assert isinstance(outcome, Answer), outcome
    return outcome


def read_whole(begun: Reading | Refusal) -> Answer | Refusal:
    """Do all steps of a reading. The answer is in one piece."""
    if isinstance(begun, Refusal):
        return begun
    while not begun.step():
        pass
    outcome = begun.outcome()
    return outcome if isinstance(outcome, Refusal) else Answer(outcome.revision, outcome.whole())


def lease_keys(machine: Machine, lease_id: int) -> list[bytes]:
    """The keys of a lease, read as for LeaseTimeToLive."""
    answer = read_whole(machine.begin_lease_keys(lease_id, b""))
    assert isinstance(answer, Answer)
    return list(rpc.LeaseTimeToLiveResponse.FromString(answer.body).keys)

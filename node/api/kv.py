"""etcdserverpb.KV: reads and writes keys.

The form of a request is checked here, before it costs the cluster anything. Its effect is checked
by the state machine when it is applied. Writes go into the log as received. A transaction that only
reads is handled as a read.
Source: etcd server/etcdserver/api/v3rpc/key.go, server/etcdserver/v3_server.go.
"""

from __future__ import annotations

from conclave.node.api.call import Call
from conclave.node.api.errors import NOT_SUPPORTED_FOR_LEARNER
from conclave.node.api.member import Member, Outcome
from conclave.node.api.reading import answer_in_steps
from conclave.node.api.request_checks import RequestChecks
from conclave.node.api.steps import WAIT_SECONDS
from conclave.node.machine import bulk, simple_write
from conclave.node.machine.answer import Answer
from conclave.node.machine.cost import cost_of_txn
from conclave.node.machine.decoding import decode
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.machine.steps import Pace, Steps
from conclave.node.machine.validate import (
    check_delete_range,
    check_put,
    check_range,
    check_txn_in_steps,
    classify,
    is_valid_simple_write,
)
from conclave.node.proto import rpc

COST_BYTES = 64 << 10
"""For a larger txn, the cost for the quota is computed here, in steps."""


class Kv:
    """Range, Put, DeleteRange, Txn, Compact."""

    def __init__(self, member: Member, checks: RequestChecks) -> None:
        self._member = member
        self._checks = checks
        # Physical compactions in progress: (compacted revision, call, answer).
        self._compacting: list[tuple[int, Call, Answer]] = []

    def range(self, call: Call, message: bytes) -> None:
        """Read keys; linearizable unless the request says `serializable`."""
        request = rpc.RangeRequest.FromString(message)
        refusal = check_range(request)
        if refusal is not None:
            call.refuse(refusal)
        elif request.serializable:
            self._on_read_index(call, request, None)
        elif self._member.is_learner:
            call.fail(NOT_SUPPORTED_FOR_LEARNER)
        else:
            self._member.read(lambda read_error: self._on_read_index(call, request, read_error))

    def put(self, call: Call, message: bytes) -> None:
        """Write one key."""
        refusal = check_put(rpc.PutRequest.FromString(message))
        if refusal is None:
            self._member.propose(RequestKind.PUT, message, call.done, call)
        else:
            call.refuse(refusal)

    def delete_range(self, call: Call, message: bytes) -> None:
        """Delete keys."""
        refusal = check_delete_range(rpc.DeleteRangeRequest.FromString(message))
        if refusal is None:
            self._member.propose(RequestKind.DELETE_RANGE, message, call.done, call)
        else:
            call.refuse(refusal)

    def txn(self, call: Call, message: bytes) -> None:
        """Evaluate comparisons and execute one of two lists of operations, all at one revision."""
        if len(message) < simple_write.BYTES_MAX and is_valid_simple_write(
            rpc.TxnRequest.FromString(message), self._member.limits.max_txn_ops
        ):
            self._member.propose(RequestKind.TXN, message, call.done, call)
        else:
            self._checks.start(call, len(message), self._check_txn(call, message))

    def _check_txn(self, call: Call, message: bytes) -> Steps[None]:
        """Validate a txn, then propose it or begin to read."""
        request = yield from decode(rpc.TxnRequest, message)
        operations_max = self._member.limits.max_txn_ops
        if (puts := bulk.puts_of(request, len(message))) and len(puts) <= operations_max:
            self._member.propose(RequestKind.TXN, message, call.done, call)  # its form is valid
            return
        refusal = yield from check_txn_in_steps(request, operations_max)
        if refusal is not None:
            call.refuse(refusal)
            return
        read_only, serializable = yield from classify(request)
        if not read_only:
            cost = (yield from cost_of_txn(request, Pace())) if len(message) > COST_BYTES else None
            self._member.propose(RequestKind.TXN, message, call.done, call, cost)
        elif serializable:
            self._on_read_index(call, request, None)
        else:
            self._member.read(lambda read_error: self._on_read_index(call, request, read_error))

    def compact(self, call: Call, message: bytes) -> None:
        """Remove the history before a revision. `physical` waits until it is deleted from disk."""
        request = rpc.CompactionRequest.FromString(message)

        def done(outcome: Outcome) -> None:
            if request.physical and isinstance(outcome, Answer):
                self._compacting.append((request.revision, call, outcome))
            else:
                call.done(outcome)

        self._member.propose(RequestKind.COMPACT, message, done, call)

    def poll(self) -> None:
        """Answer physical compactions that have finished."""
        waiting, self._compacting = self._compacting, []
        for revision, call, answer in waiting:
            if self._member.machine.physically_compacted(revision):
                call.done(answer)
            elif not call.over:
                self._compacting.append((revision, call, answer))

    def _on_read_index(
        self, call: Call, request: rpc.RangeRequest | rpc.TxnRequest, read_error: Refusal | None
    ) -> None:
        """Read if the applied state is up to date (`read_error` is None), else refuse the call."""
        if read_error is not None:
            call.refuse(read_error)
        else:
            call.connection.when_writable(call, lambda: self._read(call, request))

    def _read(self, call: Call, request: rpc.RangeRequest | rpc.TxnRequest) -> None:
        if call.over:
            return  # timed out or cancelled
        if self._member.scans_wait and (isinstance(request, rpc.TxnRequest) or request.range_end):
            call.connection.later(WAIT_SECONDS, lambda: self._on_read_index(call, request, None))
            return
        machine = self._member.machine
        if isinstance(request, rpc.TxnRequest):
            begun = machine.begin_txn(request, call.credential)
        elif refused := machine.access.range(call.credential, request):
            begun = refused
        elif request.range_end:
            begun = machine.begin_range(request)
        else:
            call.done(machine.range(request))
            return
        if isinstance(begun, Refusal):
            call.refuse(begun)
        else:
            answer_in_steps(call, begun)

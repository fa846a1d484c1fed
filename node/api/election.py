"""v3electionpb.Election: clients campaign for a name, and one of them leads.

"Leader" here means the client that has won, not Raft's leader. `node.api.lock_waiters` keeps the
queue of candidates.

Source: etcd server/etcdserver/api/v3election/election.go.
"""

from __future__ import annotations

from conclave.node.api.call import Call, Stream, StreamCall
from conclave.node.api.identity import authenticate_or_fail
from conclave.node.api.lock_waiters import (
    LockWaiters,
    Waiter,
    created_at,
    first_key,
    key_of,
    put_result,
    read_queue,
    refuse,
    unknown_error,
)
from conclave.node.api.member import Member, Outcome
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import Credential
from conclave.node.machine.interval import prefix_end
from conclave.node.proto import election, kv, rpc

NOT_LEADER = unknown_error("election: not leader")
NO_LEADER = unknown_error("election: no leader")
MISSING_LEADER = unknown_error('"leader" field must be provided')


class Election:
    """Campaign, Proclaim, Leader, Observe, Resign."""

    def __init__(self, waiters: LockWaiters) -> None:
        self._member = waiters.member
        self._waiters = waiters

    def campaign(self, call: Call, message: bytes) -> None:
        """Wait until the caller leads, then answer."""
        request = election.CampaignRequest.FromString(message)
        prefix = request.name + b"/"

        def join(lease: int) -> None:
            key = key_of(prefix, lease)
            leader = election.LeaderKey(name=request.name, key=key, lease=lease)
            self._waiters.join(
                call,
                key,
                request.value,
                lease,
                lambda answer: self._on_joined(call, leader, request.value, answer),
            )

        self._waiters.with_lease(call, request.lease, join)

    def proclaim(self, call: Call, message: bytes) -> None:
        """Change the leader's value."""
        request = election.ProclaimRequest.FromString(message)
        if not request.HasField("leader"):
            call.fail(MISSING_LEADER)
            return

        def done(answer: Answer) -> None:
            if rpc.TxnResponse.FromString(answer.body).succeeded:
                call.respond(election.ProclaimResponse(), answer.revision)
            else:
                call.fail(NOT_LEADER)

        self._waiters.execute(call, _proclaim_txn(request.leader, request.value), done)

    def resign(self, call: Call, message: bytes) -> None:
        """Give up leadership. A caller that does not lead gets the same answer."""
        request = election.ResignRequest.FromString(message)
        if not request.HasField("leader"):
            call.fail(MISSING_LEADER)
            return
        leader = request.leader
        delete = rpc.DeleteRangeRequest(key=leader.key)
        txn = rpc.TxnRequest(
            compare=[created_at(leader.key, leader.rev)],
            success=[rpc.RequestOp(request_delete_range=delete)],
        )
        self._waiters.execute(
            call, txn, lambda answer: call.respond(election.ResignResponse(), answer.revision)
        )

    def leader(self, call: Call, message: bytes) -> None:
        """Answer the current leader's key."""
        name = election.LeaderRequest.FromString(message).name

        def on_read(outcome: Outcome) -> None:
            if not isinstance(outcome, Answer):
                refuse(call, outcome)
                return
            if refusal := call.connection.member.machine.auth.check_current(call.credential):
                refuse(call, refusal)
                return
            found = rpc.RangeResponse.FromString(outcome.body).kvs
            if found:
                call.respond(election.LeaderResponse(kv=found[0]), outcome.revision)
            else:
                call.fail(NO_LEADER)

        read_queue(call, first_key(name + b"/"), on_read)

    def _on_joined(
        self, call: Call, leader: election.LeaderKey, value: bytes, answer: Answer
    ) -> None:
        leader.rev, former = put_result(answer)
        if former is not None and former.value != value:
            self._waiters.execute(
                call, _proclaim_txn(leader, value), lambda _: self._wait(call, leader, answer)
            )
        else:
            self._wait(call, leader, answer)

    def _wait(self, call: Call, leader: election.LeaderKey, answer: Answer) -> None:
        def lead() -> None:
            call.respond(election.CampaignResponse(leader=leader), answer.revision)

        prefix = leader.name + b"/"
        self._waiters.wait(Waiter(self._waiters, call, leader.key, prefix, leader.rev, lead))


class Observer(Stream):
    """A client that observes an election."""

    def __init__(self, member: Member, call: StreamCall) -> None:
        self._member = member
        self._call = call
        self._prefix = b""
        self._watched = b""
        """Key of the current leader; empty = there is none, and the next put under the prefix names
        one."""
        self._stream = 0

    def received(self, message: bytes) -> None:
        """Begin to observe. Further requests are ignored."""
        if self._prefix:
            return
        self._prefix = election.LeaderRequest.FromString(message).name + b"/"
        if self._member.machine.auth.enabled:
            authenticate_or_fail(self._call, self._on_authenticated)
        else:
            self._read_leader()

    def pause(self) -> None:
        """The client does not read. Changes are sent later."""
        if self._stream:
            self._member.pause_watch(self._stream)

    def resume(self) -> None:
        if self._stream:
            self._member.resume_watch(self._stream)

    def closed(self) -> None:
        if self._stream:
            self._member.close_watch(self._stream)
            self._stream = 0

    def _on_authenticated(self, credential: Credential | None) -> None:
        self._call.credential = credential
        self._read_leader()

    def _read_leader(self) -> None:
        read_queue(self._call, first_key(self._prefix), self._on_read)

    def _on_read(self, outcome: Outcome) -> None:
        if not isinstance(outcome, Answer):
            refuse(self._call, outcome)
            return
        found = rpc.RangeResponse.FromString(outcome.body).kvs
        if found:
            self._follow(found[0], outcome.revision)
        else:
            self._watched = b""
            any_put = rpc.WatchCreateRequest(key=self._prefix, range_end=prefix_end(self._prefix))
            self._watch(any_put, outcome.revision)

    def _follow(self, leader: kv.KeyValue, revision: int) -> None:
        self._send_leader(leader, revision)
        self._watched = leader.key
        self._watch(rpc.WatchCreateRequest(key=leader.key), revision + 1)

    def _watch(self, create: rpc.WatchCreateRequest, revision: int) -> None:
        create.start_revision = revision
        self._stream = self._member.open_watch(self._on_watch_response)
        self._member.watch_request(self._stream, rpc.WatchRequest(create_request=create))
        if self._call.paused:
            self._member.pause_watch(self._stream)

    def _on_watch_response(self, response: bytes) -> None:
        watch_response = rpc.WatchResponse.FromString(response)
        for event in watch_response.events:
            if not self._stream:
                return
            if event.type == kv.Event.DELETE and self._watched:
                self._reread_leader()
            elif event.type == kv.Event.PUT and self._watched:
                self._send_leader(event.kv, event.kv.mod_revision)
            elif event.type == kv.Event.PUT:
                # As in etcd, the first candidate is reported even if it has resigned since.
                self.closed()
                self._follow(event.kv, event.kv.mod_revision)
                return
        if watch_response.canceled and self._stream:
            self._reread_leader()

    def _reread_leader(self) -> None:
        """The leader is gone, or its history is compacted: read the current leader."""
        self.closed()
        self._read_leader()

    def _send_leader(self, leader: kv.KeyValue, revision: int) -> None:
        response = election.LeaderResponse(kv=leader)
        self._call.send(self._member.header(revision) + response.SerializeToString())


def _proclaim_txn(leader: election.LeaderKey, value: bytes) -> rpc.TxnRequest:
    """A transaction that changes the leader's value if it still leads."""
    put = rpc.PutRequest(key=leader.key, value=value, lease=leader.lease)
    return rpc.TxnRequest(
        compare=[created_at(leader.key, leader.rev)], success=[rpc.RequestOp(request_put=put)]
    )

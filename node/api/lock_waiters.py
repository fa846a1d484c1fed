"""The queue of callers that wait for a lock or an election: keys under one prefix, oldest first.

Each caller puts a key that is named after its lease, so the key disappears when the lease ends. The
oldest key under the prefix holds the lock. The other callers wait. Each of them watches only the
key before its own, so that a release wakes one caller and not all.

Source: etcd client/v3/concurrency (key.go, mutex.go, election.go), which etcd's own lock and
election services use.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from conclave.node.api.call import Call, StreamCall
from conclave.node.api.errors import STOPPED, GrpcError, error_of
from conclave.node.api.lease import LEASE_ID_BITS
from conclave.node.api.member import Member, Outcome
from conclave.node.api.reading import when_scans_may_run
from conclave.node.api.steps import run_in_steps
from conclave.node.machine.answer import Answer, OnOutcome
from conclave.node.machine.envelope import MEMBER, Credential, RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.machine.interval import prefix_end
from conclave.node.machine.validate import check_txn
from conclave.node.proto import kv, rpc
from conclave.transport.grpc.status import Status

SESSION_SECONDS = 60
"""TTL of the lease for a caller without one. It is not renewed."""

OnLease = Callable[[int], None]
OnAnswer = Callable[[Answer], None]


class LockWaiters:
    """All calls that wait for a lock or an election."""

    def __init__(self, member: Member, rng: Random) -> None:
        """`rng` generates lease IDs."""
        self.member = member
        self._rng = rng
        self._waiting: list[Waiter] = []
        self._callers: dict[bytes, list[Call]] = {}
        """Calls waiting on each key. A retry uses the same key."""
        self.stopped = False
        """The member stops, so no caller may wait."""

    def wait(self, waiter: Waiter) -> None:
        """Let a caller wait for its turn."""
        self._waiting.append(waiter)
        waiter.check()

    def join(self, call: Call, key: bytes, value: bytes, lease: int, then: OnAnswer) -> None:
        """Put a caller's key, or find it if it exists. Then call `then` with the answer to
        `put_or_read`."""
        self._callers.setdefault(key, []).append(call)
        self.execute(call, put_or_read(key, value, lease), then)

    def poll(self) -> None:
        """Remove callers that have disconnected. Delete their keys, except for those that another
        call waits on."""
        for key, calls in list(self._callers.items()):
            self._callers[key] = [call for call in calls if call.awaited]
            if not self._callers[key]:
                del self._callers[key]
        self._waiting = [waiter for waiter in self._waiting if not waiter.over]
        for waiter in self._waiting:
            if waiter.call.awaited:
                continue
            if waiter.key in self._callers:
                waiter.stop()
            else:
                waiter.give_up()

    def stop(self) -> None:
        """Fail the callers that wait, because the member stops."""
        self.stopped = True
        for waiter in self._waiting:
            if waiter.watching:
                waiter.interrupt()

    def drop_abandoned(self, key: bytes) -> None:
        """A call has won the lock with `key`. Stop the waiters for the same key whose clients have
        left, without deleting the key."""
        for waiter in self._waiting:
            if waiter.key == key and not waiter.call.awaited:
                waiter.stop()

    def with_lease(self, call: Call, given: int, then: OnLease) -> None:
        """Call `then` with the caller's lease, or with a new one if it has none."""
        if given:
            then(given)
            return
        refusal = self.member.machine.auth.check_user(call.credential)
        if refusal is not None:
            refuse(call, refusal)
            return
        lease_id = self._rng.getrandbits(LEASE_ID_BITS) or 1
        grant = rpc.LeaseGrantRequest(ID=lease_id, TTL=SESSION_SECONDS)
        message = grant.SerializeToString()
        done = on_answer(call, lambda _: then(lease_id))
        self.member.propose(RequestKind.LEASE_GRANT, message, done, call)

    def execute(self, call: Call, request: rpc.TxnRequest, then: OnAnswer) -> None:
        """Execute a transaction and call `then` with the answer. A refusal ends the call."""
        refusal = check_txn(request, self.member.limits.max_txn_ops)
        if refusal is not None:
            refuse(call, refusal)
            return
        message = request.SerializeToString()
        self.member.propose(RequestKind.TXN, message, on_answer(call, then), call)


class Waiter:
    """One caller that waits, from the revision of its key on."""

    def __init__(
        self,
        waiters: LockWaiters,
        call: Call,
        key: bytes,
        prefix: bytes,
        revision: int,
        then: Callable[[], None],
    ) -> None:
        """Wait for all keys under `prefix` that were created before `revision`. `then` is called
        when a linearizable read finds none."""
        self.call = call
        self.over = False
        self.key = key
        self._waiters = waiters
        self._member = waiters.member
        self._older = first_key(prefix, newest=True, before=revision)
        self._then = then
        self._stream = 0

    @property
    def watching(self) -> bool:
        """Whether the caller waits for the deletion of an older key."""
        return bool(self._stream)

    def interrupt(self) -> None:
        """Fail the call, because the member stops. The key stays: the caller keeps its place if it
        calls another member with the same lease."""
        self.stop()
        self.call.fail(STOPPED)

    def check(self) -> None:
        """Read whether an older key exists. If so, watch it; if not, the caller has won."""
        read_queue(self.call, self._older, self._on_read)

    def give_up(self) -> None:
        """Stop waiting and delete the key."""
        self.stop()
        request = rpc.DeleteRangeRequest(key=self.key).SerializeToString()
        self._member.propose(RequestKind.DELETE_RANGE, request, lambda _: None)

    def _on_read(self, outcome: Outcome) -> None:
        if self.over:
            return
        if not isinstance(outcome, Answer):
            self.give_up()
            refuse(self.call, outcome)
            return
        older = rpc.RangeResponse.FromString(outcome.body).kvs
        if older and self._waiters.stopped:
            self.interrupt()
        elif older:
            self._watch(older[0].key, outcome.revision)
        else:
            self.stop()
            self._waiters.drop_abandoned(self.key)
            self._then()

    def _watch(self, key: bytes, revision: int) -> None:
        self._stream = self._member.open_watch(self._on_watch_response)
        create = rpc.WatchCreateRequest(
            key=key, start_revision=revision, filters=[rpc.WatchCreateRequest.NOPUT]
        )
        self._member.watch_request(self._stream, rpc.WatchRequest(create_request=create))

    def _on_watch_response(self, response: bytes) -> None:
        watch_response = rpc.WatchResponse.FromString(response)
        if self._stream and (watch_response.events or watch_response.canceled):
            self._close_watch()
            self.check()

    def stop(self) -> None:
        """Stop waiting. The key stays."""
        self.over = True
        self._close_watch()

    def _close_watch(self) -> None:
        if self._stream:
            self._member.close_watch(self._stream)
            self._stream = 0


def read_key(call: Call, key: bytes) -> Outcome:
    """Read one key for a caller."""
    machine, request = call.connection.member.machine, rpc.RangeRequest(key=key)
    return _check_access(call, request) or machine.range(request)


def read_queue(call: Call | StreamCall, request: rpc.RangeRequest, then: OnOutcome) -> None:
    """Read a prefix linearizably for a caller. The read runs in steps, because a prefix may have
    any number of keys. If the call ends meanwhile, `then` is not called."""
    member = call.connection.member

    def scan() -> None:
        reading = _check_access(call, request) or member.machine.begin_range(request)
        if isinstance(reading, Refusal):
            then(reading)
            return
        run_in_steps(
            call.connection,
            member.now,
            lambda: call.over,
            lambda _: reading.step(),
            lambda: then(reading.outcome()),
            urgent=True,
            before_pause=reading.keep,
        )

    def on_read_index(refusal: Refusal | None) -> None:
        if refusal is None:
            when_scans_may_run(call, scan)
        elif not call.over:
            then(refusal)

    member.read(on_read_index)


def _check_access(call: Call | StreamCall, request: rpc.RangeRequest) -> Refusal | None:
    """Check the caller's identity against the user's current permissions. The caller may have
    waited for so long that the auth revision in its credential is out of date."""
    machine, credential = call.connection.member.machine, call.credential
    auth = machine.auth
    if auth.enabled and credential is not None and credential is not MEMBER:
        credential = Credential(credential.name, auth.revision)
    return machine.access.range(credential, request)


def on_answer(call: Call, then: OnAnswer) -> Callable[[Outcome], None]:
    """A callback that passes an answer to `then` and ends the call on a refusal."""

    def done(outcome: Outcome) -> None:
        if isinstance(outcome, Answer):
            then(outcome)
        else:
            refuse(call, outcome)

    return done


def refuse(call: Call | StreamCall, refusal: Refusal) -> None:
    """End a call with the text of etcd's error, but with code UNKNOWN, as etcd does for these
    services."""
    call.fail(unknown_error(error_of(refusal).text))


def key_of(prefix: bytes, lease: int) -> bytes:
    """A caller's key: the prefix and its lease ID in hex."""
    return prefix + format(lease, "x").encode()


def first_key(prefix: bytes, *, newest: bool = False, before: int = 0) -> rpc.RangeRequest:
    """A request for the oldest key under a prefix, or for the newest one created before a
    revision."""
    return rpc.RangeRequest(
        key=prefix,
        range_end=prefix_end(prefix),
        limit=1,
        sort_target=rpc.RangeRequest.CREATE,
        sort_order=rpc.RangeRequest.DESCEND if newest else rpc.RangeRequest.ASCEND,
        max_create_revision=before - 1 if before else 0,
    )


def created_at(key: bytes, revision: int) -> rpc.Compare:
    """Compares a key's create revision; 0 = the key does not exist."""
    return rpc.Compare(
        key=key,
        result=rpc.Compare.EQUAL,
        target=rpc.Compare.CREATE,
        create_revision=revision,
    )


def put_or_read(key: bytes, value: bytes, lease: int) -> rpc.TxnRequest:
    """A transaction that puts a key, or reads it if it exists."""
    put = rpc.PutRequest(key=key, value=value, lease=lease)
    return rpc.TxnRequest(
        compare=[created_at(key, 0)],
        success=[rpc.RequestOp(request_put=put)],
        failure=[rpc.RequestOp(request_range=rpc.RangeRequest(key=key))],
    )


def put_result(answer: Answer) -> tuple[int, kv.KeyValue | None]:
    """The key's create revision in the answer to `put_or_read`, and the key if it existed
    before."""
    response = rpc.TxnResponse.FromString(answer.body)
    if response.succeeded:
        return answer.revision, None
    found = response.responses[0].response_range.kvs[0]
    return found.create_revision, found


def unknown_error(text: str) -> GrpcError:
    """An error of etcd's client library, which its server passes on without a code."""
    return GrpcError(Status.UNKNOWN, text)

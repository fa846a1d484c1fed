"""v3lockpb.Lock: locks that the server holds for a client's lease.

A lock alone does not guarantee mutual exclusion: a client that is paused until its lease has
expired still believes that it holds the lock. Use the revision at which the key was created as a
fencing token.

Source: etcd server/etcdserver/api/v3lock/lock.go.
"""

from __future__ import annotations

from conclave.node.api.call import Call
from conclave.node.api.lock_waiters import (
    LockWaiters,
    Waiter,
    key_of,
    on_answer,
    put_result,
    read_key,
    refuse,
    unknown_error,
)
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.validate import check_delete_range
from conclave.node.proto import lock, rpc

SESSION_EXPIRED = unknown_error("mutex: session is expired")


class Lock:
    """Lock, Unlock."""

    def __init__(self, waiters: LockWaiters) -> None:
        self._member = waiters.member
        self._waiters = waiters

    def lock(self, call: Call, message: bytes) -> None:
        """Wait until the caller holds the lock, then answer. The caller holds it until its key is
        deleted."""
        request = lock.LockRequest.FromString(message)
        prefix = request.name + b"/"

        def join(lease: int) -> None:
            key = key_of(prefix, lease)
            self._waiters.join(
                call, key, b"", lease, lambda answer: self._wait(call, key, prefix, answer)
            )

        self._waiters.with_lease(call, request.lease, join)

    def unlock(self, call: Call, message: bytes) -> None:
        """Delete the key that `lock` returned."""
        request = lock.UnlockRequest.FromString(message)
        delete = rpc.DeleteRangeRequest(key=request.key)
        refusal = check_delete_range(delete)
        if refusal is not None:
            refuse(call, refusal)
            return
        done = on_answer(call, lambda answer: call.respond(lock.UnlockResponse(), answer.revision))
        self._member.propose(RequestKind.DELETE_RANGE, delete.SerializeToString(), done, call)

    def _wait(self, call: Call, key: bytes, prefix: bytes, answer: Answer) -> None:
        revision, _ = put_result(answer)

        def hold() -> None:
            found = read_key(call, key)
            if isinstance(found, Answer) and rpc.RangeResponse.FromString(found.body).kvs:
                call.respond(lock.LockResponse(key=key), found.revision)
            else:
                call.fail(SESSION_EXPIRED)

        self._waiters.wait(Waiter(self._waiters, call, key, prefix, revision, hold))

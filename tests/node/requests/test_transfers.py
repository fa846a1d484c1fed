"""A transfer request is answered when the new leader is known, or after a timeout."""

from __future__ import annotations

from conclave.node.machine.errors import Refusal, Timeout
from conclave.node.requests.transfers import Transfers
from tests.support.member_cluster import Call

Moved = Call[Refusal | None]


def request_transfer(transfers: Transfers, transferee: int, now: float = 0.0) -> Moved:
    call: Moved = Call()
    transfers.add(transferee, call, now)
    return call


def test_leader_is_answers_the_requests_for_this_leader() -> None:
    transfers = Transfers(1.0)
    first, second = request_transfer(transfers, 2), request_transfer(transfers, 3)

    transfers.leader_is(0)
    nobody = (first.done, second.done)
    transfers.leader_is(3)
    transfers.leader_is(3)

    assert nobody == (False, False)
    assert not first.done
    assert second.answer is None


def test_expire_refuses_requests_that_timed_out() -> None:
    transfers = Transfers(1.0)
    call = request_transfer(transfers, 2)

    transfers.expire(0.9)
    before = call.done
    transfers.expire(1.0)
    transfers.leader_is(2)

    assert not before
    assert call.answer == Timeout()

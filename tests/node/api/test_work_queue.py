"""`WorkQueue` runs steps in order, within a time budget for each pass of the event loop."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from conclave.node.api.work_queue import WorkQueue
from conclave.node.proto import rpc
from conclave.transport.grpc import CallEnded, ClientEvent, UnaryReply
from tests.support.api_client import ApiClient
from tests.support.api_member import ServedMember
from tests.support.raw_client import RawClient

SHARE = 5.0


class Passes:
    """An event loop that the test steps, with a clock that only work advances."""

    def __init__(self) -> None:
        self.now = 100.0
        self.done: list[str] = []
        self._soon: list[Callable[[], None]] = []
        self.line = WorkQueue(SHARE, lambda: self.now, self._soon.append)

    def work(self, name: str, steps: int, seconds: float) -> Callable[[], None]:
        """Queue work of several steps. Each step advances the clock and queues the next one."""

        def step() -> None:
            nonlocal steps
            self.now += seconds
            self.done.append(name)
            steps -= 1
            if steps:
                self.line.queue(step)

        return step

    def turn(self) -> list[str]:
        """Run one pass and return the steps that ran."""
        soon, self._soon[:] = list(self._soon), []
        before = len(self.done)
        for call in soon:
            call()
        return self.done[before:]


@pytest.mark.parametrize(
    ("seconds", "passes"),
    [
        (2.0, [["a", "b", "c"], ["a", "b", "c"], []]),
        (SHARE, [["a"], ["b"], ["c"], ["a"], ["b"], ["c"], []]),
        (100.0, [["a"], ["b"], ["c"], ["a"], ["b"], ["c"], []]),
        (0.1, [["a", "b", "c", "a", "b", "c"], []]),
    ],
)
def test_all_work_shares_one_budget_per_pass(seconds: float, passes: list[list[str]]) -> None:
    loop = Passes()

    for name in "abc":
        loop.line.queue(loop.work(name, 2, seconds))

    assert loop.done == []
    assert [loop.turn() for _ in passes] == passes
    assert len(loop.line) == 0


# A member.

STREAMS = 40
RANGE = rpc.RangeRequest(key=b"k", range_end=b"l", serializable=True).SerializeToString()


def test_many_streams_of_keys_do_not_hold_up_others(
    served: ServedMember, client: ApiClient
) -> None:
    """One page for each stream in each pass would delay heartbeats until the leader is replaced."""
    client.put(b"k", b"v")
    with RawClient(served.port) as raw:
        for _ in range(STREAMS):
            raw.grpc.send(raw.grpc.start("/etcdserverpb.KV/RangeStream"), RANGE)
        other = raw.grpc.unary("/etcdserverpb.KV/Range", RANGE)
        raw.flush()
        events = raw.wait(lambda events: len(ended(events)) > STREAMS)

    assert ended(events)[0] == other


def ended(events: list[ClientEvent]) -> list[int]:
    """Calls in the order in which they ended."""
    return [event.call_id for event in events if isinstance(event, CallEnded | UnaryReply)]

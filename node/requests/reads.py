"""Linearizable reads: many waiting readers share one read index.

A *round* is one ReadIndex request to Raft, and its *context* is the number that the answer repeats.
A read index covers only what was committed before its round began. Readers that arrive during a
round therefore wait for the next one, which begins after the answer or after `RETRY_SECONDS`:

    arrive ──► gathering ──start()──► asking ──confirmed(index)──► waiting for apply ──► released
                 ▲                      │                            │
                 └── leader_changed() ◄─┴────────────────────────────┘

An answer counts for the readers of its own round and of all earlier ones, however late it is.

A change of leader delays a reader by an election and does not fail it. Confirmed readers ask again
too: their index may include entries that the next leader does not have (docs/adr/0026).

A *leader check* shares these rounds, but needs only the answer: it does not wait for the apply
queue. The leader renews leases after one (`node.requests.lease_requests`).

Contexts are never reused, not even after a restart (the first one is random), so that a late answer
cannot release a newer reader. Each reader gets exactly one answer. The queue is bounded.

Source: Raft thesis §6.4; etcd server/etcdserver/read (batched read index, retry every 500 ms).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from conclave.node.machine.errors import Refusal, Timeout, TooManyRequests

RETRY_SECONDS = 0.5

OnFresh = Callable[[Refusal | None], None]
"""Called with None when the applied state is recent enough for a linearizable read."""
Readers = list[tuple[float, OnFresh]]
"""Readers with their deadlines, in order of arrival."""


class Reads:
    """Readers that wait until the applied state is known to be up to date."""

    def __init__(self, first_context: int, pending_max: int, timeout_seconds: float) -> None:
        """Contexts count up from `first_context`."""
        self._context = first_context
        self._pending_max = pending_max
        self._timeout_seconds = timeout_seconds
        self._gathering: Readers = []
        self._asking: deque[tuple[int, Readers]] = deque()
        """Readers by the context of their first round, oldest first. No list is empty."""
        self._asked_at = 0.0
        self._confirmed: deque[tuple[int, Readers]] = deque()
        """Readers by their read index, oldest first. No list is empty."""
        self.pending = 0
        """Readers without an answer."""
        self.failed = 0
        """Refused readers."""
        self.leader_checks: deque[tuple[int, Callable[[], None]]] = deque()
        """Waiting leader checks, each with the context of its first round, oldest first."""
        self._answered = first_context
        """The newest context that was answered."""

    def add(self, done: OnFresh, now: float) -> None:
        """Add a reader, or refuse it if the queue is full. `done(None)` = read now."""
        if self.pending >= self._pending_max:
            self.failed += 1
            done(TooManyRequests())
            return
        self.pending += 1
        self._gathering.append((now + self._timeout_seconds, done))

    def check_leader(self, done: Callable[[], None]) -> None:
        """Call `done` when a round that begins from now on is answered. The check is dropped if
        too many wait, or if the leader changes. So the caller has to repeat it after a while."""
        if len(self.leader_checks) < self._pending_max:
            self.leader_checks.append((self._context + 1, done))

    def wants_round(self, now: float) -> bool:
        """Whether to call `start`: readers or leader checks wait, and no round is in progress or
        its answer is late."""
        checks = self.leader_checks
        if self._asking or (checks and checks[0][0] <= self._context):
            return now - self._asked_at >= RETRY_SECONDS
        return bool(self._gathering or checks)

    def start(self, now: float) -> int:
        """Begin a round for all readers that are not confirmed. Returns its context."""
        self._context += 1
        self._asked_at = now
        if self._gathering:
            self._asking.append((self._context, self._gathering))
            self._gathering = []
        return self._context

    def confirmed(self, context: int, index: int) -> None:
        """The leader has answered a round. Readers that arrived before it began may read when
        `index` is applied."""
        if context > self._context:
            return  # an earlier process of this member has asked
        if context > self._answered:
            self._answered = context
        while self._asking and self._asking[0][0] <= context:
            self._confirmed.append((index, self._asking.popleft()[1]))

    def release(self, applied: int, has_time: Callable[[], bool] = lambda: True) -> bool:
        """Answer the readers whose read index has been applied: at least one, and more while there
        is time. Returns True if it has stopped for lack of time."""
        while self._confirmed and self._confirmed[0][0] <= applied:
            index, readers = self._confirmed.popleft()
            for count, (_, done) in enumerate(readers, 1):
                self.pending -= 1
                done(None)
                if not has_time():
                    if count < len(readers):
                        self._confirmed.appendleft((index, readers[count:]))
                    return True
        return False

    def release_leader_checks(self) -> None:
        """Complete the leader checks whose round was answered."""
        checks = self.leader_checks
        while checks and checks[0][0] <= self._answered:
            checks.popleft()[1]()

    def leader_changed(self) -> None:
        """Let all readers join the next round, because the leader or the term has changed."""
        rounds = (*self._confirmed, *self._asking)
        self._gathering[:0] = [reader for _, readers in rounds for reader in readers]
        self._confirmed.clear()
        self._asking.clear()
        self.leader_checks.clear()

    def expire(self, now: float) -> None:
        """Refuse readers that have waited longer than the request timeout."""
        late: Readers = []
        for rounds in (self._confirmed, self._asking):
            while rounds:
                late += _take_expired(rounds[0][1], now)
                if rounds[0][1]:
                    break
                rounds.popleft()
        late += _take_expired(self._gathering, now)
        self.pending -= len(late)
        self.failed += len(late)
        for _, done in late:
            done(Timeout())


def _take_expired(readers: Readers, now: float) -> Readers:
    """Remove and return the readers whose deadline has passed."""
    count = next((at for at, (deadline, _) in enumerate(readers) if deadline > now), len(readers))
    late = readers[:count]
    del readers[:count]
    return late

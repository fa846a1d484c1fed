"""Simulates a run: the probe's requests on a store in virtual time.

Each operation takes two milliseconds. The store can misbehave like a broken cluster, to test the
checks. At the end, all changes are watched again, as the probe does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random

from conclave.tools.check import History, Operation
from conclave.tools.check.history import (
    Baseline,
    Event,
    Put,
    Range,
    Request,
    Response,
    WatchCreated,
    WatchEnded,
    WatchRecord,
    WatchResponse,
)
from conclave.tools.drill.probe.message import REPLAY
from conclave.tools.drill.probe.operations import RequestGenerator
from conclave.tools.scenario.plan.drill import Workload
from tests.support.model_store import ModelStore

MS = 1_000_000
STEP_NS = 2 * MS
PREFIX = b"drill/1/"
THEIRS = Put(b"theirs", b"x")


class Stage:
    """One run. `history` ends it."""

    def __init__(self, seed: int = 1) -> None:
        self.store = ModelStore(Baseline())
        self.now_ns = 0
        self._random = Random(seed)
        self._mix = RequestGenerator(Workload(value_bytes=8), PREFIX, seed)
        self._operations: list[Operation] = []

    def play(self, count: int) -> None:
        """Execute random operations; one in five is a read."""
        for _ in range(count):
            self.do(self._mix.read() if self._random.random() < 0.2 else self._mix.write())

    def do(self, request: Request) -> Operation:
        """Execute a request, and record its answer."""
        return self._record(request, self.store.serve(request, self.now_ns))

    def put(self, key: bytes = b"k") -> Operation:
        """Write a new value."""
        return self.do(Put(PREFIX + key, self._mix.value()))

    def leave(self, *, times: int) -> None:
        """Write a value that takes effect `times` times, without an answer."""
        request = Put(PREFIX + b"k", self._mix.value())
        for _ in range(times):
            self.store.serve(request, self.now_ns)
        self._record(request, None)

    def abandon(self, *, is_applied: bool) -> Request:
        """Send a random write that gets no response. `disturb` can apply it later."""
        request = self._mix.write()
        if is_applied:
            self.store.serve(request, self.now_ns)
        self._record(request, None)
        return request

    def disturb(self, request: Request = THEIRS) -> None:
        """Let another program use the store."""
        self.store.serve(request, self.now_ns)

    def repeat(self) -> None:
        """Repeat the effect of an acknowledged write."""
        self.store.serve(self.put().request, self.now_ns)

    def forget(self, revisions: int) -> None:
        """Lose the last revisions, as after a power loss without syncs."""
        store = self.store
        for _ in range(revisions):
            store.undo()

    def read_old(self, revisions: int) -> None:
        """Answer a linearizable read with an older state."""
        request = Range(PREFIX + b"k")
        self._record(request, self.store.read_at(request, self.store.revision - revisions))

    def history(self, after: Callable[[Stage], None] = lambda _: None) -> History:
        """Return the recorded history; `after` runs before the final read."""
        self.put(b"end")
        last = self.store.revision
        after(self)
        watches = [each for name in ("watcher-0", REPLAY) for each in self._watch(name, last)]
        return History(tuple(self._operations), tuple(watches))

    def _record(self, request: Request, response: Response | None) -> Operation:
        start_ns = self.now_ns
        self.now_ns += STEP_NS
        end_ns = start_ns + self._random.randrange(MS, STEP_NS)
        operation = Operation(
            id=len(self._operations),
            client="writer-0",
            endpoint="n1",
            intended_ns=start_ns,
            start_ns=start_ns,
            end_ns=end_ns if response else None,
            outcome="ok" if response else "unknown",
            request=request,
            response=response,
        )
        self._operations.append(operation)
        self._mix.learn(operation)
        return operation

    def _watch(self, name: str, due: int) -> Iterator[WatchRecord]:
        now_ns, last = self.now_ns, self.store.revision
        created_ns = now_ns if name == REPLAY else 0
        shown = last if name == REPLAY else 1
        yield WatchCreated(name, 0, 0, created_ns, name, "n1", shown, PREFIX, b"drill/10", 2)
        # The replay ends at the last write. Other watchers may have received more.
        for revision in range(2, (due if name == REPLAY else last) + 1):
            events = tuple(
                Event(event.kind, event.kv)
                for event in self.store.events[revision]
                if event.kv.key.startswith(PREFIX)
            )
            if events:
                yield WatchResponse(name, revision, 0, now_ns, last, events)
        yield WatchEnded(name, last + 1, 0, now_ns, due)

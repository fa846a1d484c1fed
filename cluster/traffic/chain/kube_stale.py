"""The stages of a `stale` trap, which imitate an API server whose cache is behind.

A list that accepts any version gets an old one. Watches from that version get no events until the
trap is released, and then catch up slowly enough for an informer to see each state.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterator
from typing import Final
from urllib.parse import unquote_plus

from conclave.cluster.kubernetes.objects import CHANGES
from conclave.cluster.model.point import REPLAY_PAUSE_S, Release, Trap
from conclave.cluster.traffic.call import BROKEN, Message, Stage
from conclave.cluster.traffic.chain.kube_describe import describe_key
from conclave.cluster.traffic.chain.kube_trap import HELD_BYTES_MAX
from conclave.cluster.traffic.chain.trap import HOLD_S, Trapper
from conclave.cluster.traffic.kube_call import KubeCall
from conclave.cluster.traffic.kubernetes.request import LIST

PACED_MAX: Final = 40
"""Later events of a watch pass without a pause."""
REPLACED: Final = frozenset({"resourceVersion", "resourceVersionMatch", "limit"})
"""Parameters of a stale list. The API server's cache ignores the limit too."""


class Staleness:
    """Finds the calls that a `stale` trap concerns."""

    def __init__(self, trapper: Trapper) -> None:
        self._trapper = trapper
        self._lag: Lag | None = None

    def stages_for(self, call: KubeCall) -> Iterator[Stage]:
        """Count a call, and yield its stage if it needs one."""
        lag = self._lag
        if trap := self._reached_by(call):
            yield StaleList(call, trap, self)
        elif lag and self._trapper.has(lag.trap) and lag.concerns(call):
            yield Replay(call, lag)

    def begin(self, call: KubeCall, trap: Trap) -> None:
        """Report that the service gets a stale list, and hold its watches from now on."""
        if self._trapper.has(trap):
            self._lag = Lag(call, trap)
            self._trapper.holds(self._lag, call, LIST, describe_key(call.request.key))
            if self._trapper.trap != trap:  # it was released while the list was on its way
                self._lag.release()

    def _reached_by(self, call: KubeCall) -> Trap | None:
        request, counting = call.request, self._trapper.counting(call.origin.tap.name, LIST)
        if not counting or request.option("resourceVersion") != "0" or request.option("continue"):
            return None
        trap, count = counting
        if trap.effect.release is not Release.REPLAY:
            return None
        fits = trap.point.fits(request.verb, describe_key(request.key))
        return trap if fits and count.add("") and count.is_complete else None


class StaleList(Stage):
    """Asks the API server for the trap's version."""

    def __init__(self, call: KubeCall, trap: Trap, staleness: Staleness) -> None:
        self._call = call
        self._trap = trap
        self._staleness = staleness
        self._has_responded = False

    def request(self, message: Message) -> None:
        """Rewrite the query. Its other parameters keep their bytes."""
        call, version = self._call, self._trap.version
        path, _, query = call.request.http.target.partition("?")
        kept = (it for it in query.split("&") if unquote_plus(it.partition("=")[0]) not in REPLACED)
        exact = f"resourceVersion={version}&resourceVersionMatch=Exact"
        call.target = f"{path}?{'&'.join([*kept, exact])}"
        call.injected, call.remark = self._trap.fault, "injected; stale"
        self.inner.request(message)

    def response(self, message: Message) -> None:
        """Begin the fault if the list has succeeded."""
        if not self._has_responded and self._call.response.status == 200:
            self._has_responded = True
            self._staleness.begin(self._call, self._trap)
        self.outer.response(message)


class Lag:
    """Holds the watches that follow one stale list, for `HOLD_S` at most."""

    def __init__(self, listed: KubeCall, trap: Trap) -> None:
        self.trap = trap
        self.is_released = False
        self.watches = set[Replay]()
        """The open watches that have not caught up."""
        self._subject = listed.subject
        self._limit = asyncio.get_running_loop().call_later(HOLD_S, self.release)

    def concerns(self, call: KubeCall) -> bool:
        """Whether a call is a watch that resumes from the stale list."""
        resumes = call.request.resumes and call.request.version == self.trap.version
        return resumes and call.subject == self._subject

    def release(self) -> None:
        """Begin the replay."""
        self._limit.cancel()
        self.is_released = True
        for watch in self.watches:
            watch.schedule()

    def go_on(self) -> None:
        """Pass on all that waits."""
        self._limit.cancel()
        for watch in list(self.watches):
            watch.catch_up()


class Replay(Stage):
    """Holds the frames of one watch, and passes on one event after each pause."""

    def __init__(self, call: KubeCall, lag: Lag) -> None:
        self._call = call
        self._lag = lag
        self._has_head = False
        self._backlog = deque[Message]()
        self._backlog_bytes = 0
        self._ending: tuple[int, str] | None = None
        """The end that waits behind the backlog."""
        self._paced = 0
        self._timer: asyncio.TimerHandle | None = None
        lag.watches.add(self)

    def cancel(self) -> None:
        """The backlog is dropped with its call."""
        self._backlog.clear()
        self._ending = None
        self.catch_up()
        self.inner.cancel()

    def response(self, message: Message) -> None:
        """The head passes at once."""
        if self._has_head and self in self._lag.watches:
            self._backlog.append(message)
            self._count_bytes(len(message.encoded()))
            self.schedule()
        else:
            self._has_head = True
            self.outer.response(message)

    def end(self, status: int, text: str) -> None:
        """The end waits behind the backlog. A broken connection cannot wait."""
        self._ending = status, text
        if status == BROKEN or not self._backlog:
            self.catch_up()

    def schedule(self) -> None:
        """Begin the next pause. The first one waits for the release, and for the backlog."""
        if self._timer is None and self._lag.is_released and (self._backlog or self._paced):
            self._timer = asyncio.get_running_loop().call_later(REPLAY_PAUSE_S, self._step)

    def catch_up(self) -> None:
        """Pass on all that waits, and hold nothing more."""
        self._lag.watches.discard(self)
        if self._timer is not None:
            self._timer.cancel()
        self._count_bytes(-self._backlog_bytes)
        while self._backlog:
            self.outer.response(self._backlog.popleft())
        ending, self._ending = self._ending, None
        if ending is not None:
            self.outer.end(*ending)

    def _step(self) -> None:
        self._timer = None
        if self._paced < PACED_MAX and self._pass_event():
            self._paced += 1
            self.schedule()
        elif self._paced or self._ending:
            self.catch_up()

    def _pass_event(self) -> bool:
        """Pass on the frames up to the next change. False = the backlog had none."""
        while self._backlog:
            message = self._backlog.popleft()
            self._count_bytes(-len(message.encoded()))
            self.outer.response(message)
            if message.content is not None and message.content.type in CHANGES:
                return True
        return False

    def _count_bytes(self, change: int) -> None:
        if change:
            self._backlog_bytes += change
            self._call.pause(self._backlog_bytes > HELD_BYTES_MAX)

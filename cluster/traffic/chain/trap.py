"""The stage that holds one call at a point, for the faults of `conclave explore`.

The proxy reports the held call. The explorer then acts, for example kills the service, and releases
the trap. So the explorer knows of a fault before the service can notice it.

`cluster.model.point.EFFECTS` says what is held, and what happens at the release.
`etcd_trap` and `kube_trap` have the keys and the errors of each API. `kube_stale` has the stages
of `Release.REPLAY`.
"""

from __future__ import annotations

import asyncio
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final, NamedTuple, Protocol

from conclave.cluster.model.digest import write_fits
from conclave.cluster.model.point import Release, Trap
from conclave.cluster.model.trace import EVENT
from conclave.cluster.traffic.call import BROKEN, Call, Message, Stage
from conclave.cluster.traffic.chain.expiry import Expiry
from conclave.cluster.traffic.chain.traces import now_ms
from conclave.cluster.traffic.chain.trap_count import Count

WAITS_S: Final = 0.25
"""After this time without a response, a blocking request is taken to wait in the member."""
HOLD_S: Final = 60.0
HELD_MAX: Final = 10_000
"""A call is released after that time. It goes on without its fault if this many messages wait."""
READ_S: Final = 0.1
"""Time for a service to read that its watch is created, before the stream is cut. A client may drop
a message that arrives together with an error."""
PATH_LENGTH_MAX: Final = 1_024
"""Longer than the path of any valid object. A report must fit into one write to a pipe."""
ON_ITS_WAY: Final = "injected; still on its way"
WAS_CUT: Final = "injected; the stream was cut, and no history is lost"


class Awaited(NamedTuple):
    """A request with the point's verb and key, whose outcome matters to the trap."""

    trap: Trap
    count_so_far: Count
    key: str
    content: str


class Kept(NamedTuple):
    """A request that the server has not got, and for which the service no longer waits."""

    call: Call
    request: Message


class CutEvent(NamedTuple):
    """The event of etcd before which a replica's stream was cut."""

    replica: str
    key: bytes
    mod_revision: int


class Holder(Protocol):
    """Holds messages for a trap."""

    def release(self) -> None:
        """The trap is released."""

    def go_on(self) -> None:
        """The trap is replaced."""


class Trapper:
    """The trap of the plan, and how far it has come.

    Args:
        report: sends a report to the supervisor.
        send: begins to send a kept request. The result is whether the server has responded.
    """

    def __init__(
        self, report: Callable[..., None], send: Callable[[Kept], asyncio.Future[bool]]
    ) -> None:
        self._report = report
        self._send = send
        self._delivery: asyncio.Future[bool] | None = None
        self.trap: Trap | None = None
        self._count: Count | None = None
        self._holder: Holder | None = None
        self._held_replica = ""
        """The replica whose call was held."""
        self._rejects_until_s = 0.0
        self.expired: dict[object, Expiry] = {}
        """What a `gap` on Kubernetes has left behind, by replica and resource."""
        self.kept: Kept | None = None
        """The request of `late`, from the release until the end of `deliver`."""
        self.cut_event: CutEvent | None = None
        """Set until a new stream is cut before the same event."""

    @property
    def fault(self) -> str:
        """The value of `Record.injected` for the errors of this trap."""
        return self.trap.fault if self.trap else ""

    def update(self, trap: Trap | None) -> None:
        """Follow a new plan. A trap that is released before its point is reached never holds."""
        known, self.trap = self.trap, trap
        is_other = trap is None or known is None or trap.number != known.number
        holder = self._holder
        if is_other:
            self._count = Count(trap) if trap else None
            self._held_replica, self._rejects_until_s, self._holder = "", 0.0, None
            self.expired.clear()
            self.kept = self._delivery = self.cut_event = None
            if holder is not None:
                holder.go_on()
        elif holder is not None and trap is not None and trap.released:
            self._holder = None
            if trap.effect.release is Release.FAIL:
                self._rejects_until_s = time.monotonic() + trap.reject_ms / 1e3
            holder.release()

    def send_kept(self, kept: Kept) -> asyncio.Future[bool]:
        """Send the kept request, unless that has begun already."""
        if self._delivery is None:
            self._delivery = self._send(kept)
        return self._delivery

    async def deliver(self) -> bool:
        """Return whether the server has responded to the kept request; False = there is none."""
        if (kept := self.kept) is None:
            return False
        responded = await self.send_kept(kept)
        if self.kept is kept:
            self.kept = self._delivery = None
        return responded

    def has(self, trap: Trap) -> bool:
        """Whether a trap is still in the plan, released or not."""
        return self.trap is not None and self.trap.number == trap.number

    def concerns(self, replica: str) -> bool:
        """Whether the calls of a replica may reach the point."""
        return self.trap is not None and replica in self.trap.replicas

    def counting(self, replica: str, verb: str) -> tuple[Trap, Count] | None:
        """Return the trap and its count, if it still waits for this verb from this replica."""
        trap, count = self.trap, self._count
        if trap is None or count is None or trap.released or count.is_complete:
            return None
        verbs = {each.verb for each in trap.writes} or {trap.point.verb}
        return (trap, count) if verb in verbs and self.concerns(replica) else None

    def rejects(self, replica: str, verb: str, key: str) -> bool:
        """Whether a request repeats the one that was rejected a moment ago."""
        if self.trap is None or replica != self._held_replica:
            return False
        return time.monotonic() < self._rejects_until_s and self.trap.point.fits(verb, key)

    def holds(self, holder: Holder, call: Call, verb: str, key: str, content: str = "") -> None:
        """Tell the supervisor that a call is held."""
        replica, path = call.origin.tap.name, call.object_path[:PATH_LENGTH_MAX]
        self._holder, self._held_replica = holder, replica
        request = {"verb": verb, "key": key, "content": content}
        self._report("held", service=replica, path=path, time_ms=now_ms(), **request)


class Hold(Stage, ABC):
    """Counts the messages of one call. While it holds one, the later ones wait behind it.

    Args:
        blocks: the response may wait for another client.
        one_request: the call has one request, so its outcome is that of the request.
    """

    def __init__(
        self,
        call: Call,
        trapper: Trapper,
        verb: str,
        *,
        blocks: bool = False,
        one_request: bool = True,
    ) -> None:
        self._call = call
        self._replica = call.origin.tap.name
        self._verb = verb
        self._blocks = blocks
        self._one_request = one_request
        self._trapper = trapper
        self._due: tuple[Trap, str] | None = None
        """The point was reached, and the next response is held."""
        self._awaited: Awaited | None = None
        self._release = Release.PASS
        self._inward: list[Callable[[], None]] | None = None
        self._outward: list[Callable[[], None]] | None = None
        """What waits in this direction; None = it is open."""
        self._response: Message | None = None
        self._event_index = 0
        """The position of the point's event in `_response`."""
        self._late: Kept | None = None
        """The held request, if the release keeps it."""
        self._creating = 0
        """Requests that are not confirmed as a created watch. The server keeps their order."""
        self._cut_due: tuple[Trap, int] | None = None
        """The stream is cut after this many more watches are created."""
        self._cutting: asyncio.TimerHandle | None = None
        self._key = ""
        """The key of the last request."""
        self._content = ""
        """Its digest, if the trap needs that."""
        self._responses = 0
        self._ended = False
        self._limit: asyncio.TimerHandle | None = None
        self._later = asyncio.get_running_loop().call_later

    def request(self, message: Message) -> None:
        """Count the request, and hold it if it is the point."""
        if not self._ended and (key := self._key_of(message)) is not None:
            self._key = key
            self._creating += 1
            if self._trapper.rejects(self._replica, self._verb, key):
                self._reject(again=True)
                return
            self._count_request(message, key)
        self._pass(self._inward, partial(self._send, message))

    def unread(self, data: bytes) -> None:
        """These bytes must not overtake a held request."""
        self._pass(self._inward, partial(self.inner.unread, data))

    def half_close(self) -> None:
        """It must not overtake a held request."""
        self._pass(self._inward, self.inner.half_close)

    def cancel(self) -> None:
        """A held request is dropped with its call, unless it is to arrive late."""
        self._ended = True
        if self._late is not None:
            self._call.injected, self._call.remark = self._trapper.fault, ON_ITS_WAY
        if self._cutting is not None:
            self._cutting.cancel()
        self._settle(changed=False)
        self.inner.cancel()

    def response(self, message: Message) -> None:
        """Hold the response to the point's request, or an event that is the point."""
        if self._ended:
            return
        self._responses += 1
        if self._awaited is not None:
            self._settle(changed=not self._is_unchanged(message))
        if reached := self._take_due() or self._count_events(message):
            self._response = message
            self._hold_responses(*reached)
        self._pass(self._outward, partial(self.outer.response, message))
        if self._creating and self._is_created(message):
            self._count_created()

    def end(self, status: int, text: str) -> None:
        """It must not overtake a held response. An error is a response too, but is never lost."""
        self._settle(changed=False)
        if status == BROKEN:  # the service's connection ends at once
            self._outward = None
        elif (due := self._take_due()) and due[0].effect.release is Release.PASS:
            self._hold_responses(*due)
        self._pass(self._outward, partial(self._end, status, text))

    def release(self) -> None:
        """Give the held call the effect of its fault."""
        late, self._late = self._late, None
        if late is not None:
            self._trapper.kept, self._call.remark = late, ON_ITS_WAY
        if self._ended or (self._inward is None and self._outward is None):
            return
        if self._release is Release.FAIL and self._inward is not None:
            self._reject(again=False)
        elif self._release is Release.TIME_OUT or late is not None:
            self._lose()
        elif self._release is Release.END_WATCH:
            self._open_gap()
        elif self._release is Release.CUT_WATCH and self._outward is not None:
            self._cut_at_event()
        self.go_on()

    def go_on(self) -> None:
        """Pass on all that waits."""
        waiting = [*(self._inward or ()), *(self._outward or ())]
        self._inward = self._outward = self._late = None
        if self._limit is not None:
            self._limit.cancel()
        for act in waiting:
            self._pass(None, act)
        if waiting:
            self.flush()

    def _count_request(self, message: Message, key: str) -> None:
        counting = self._trapper.counting(self._replica, self._verb)
        if counting is None or not (counting[0].writes or counting[0].point.fits(self._verb, key)):
            return
        trap, count = counting
        if trap.effect.release is Release.REPLAY:
            return
        needs_content = trap.content or trap.writes or trap.unlike is not None
        self._content = content = self._content_of(message) if needs_content else ""
        if trap.writes and not any(write_fits(it, self._verb, key, content) for it in trap.writes):
            return
        awaited = Awaited(trap, count, key, content) if trap.changes and self._one_request else None
        if trap.effect.holds_response:
            self._awaited = awaited
            if awaited is None and count.add(content) and count.is_complete:
                self._due = trap, key
            if self._blocks and trap.effect.release is Release.PASS:
                self._later(WAITS_S, self._spring_while_waiting)
        elif count.add(content):
            self._awaited = awaited
            if count.is_complete:
                self._hold_request(trap, key, message)

    def _hold_request(self, trap: Trap, key: str, message: Message) -> None:
        self._inward = []
        if trap.effect.release is Release.KEEP and self._call.head is not None:
            self._late = Kept(self._call, message)
        elif trap.effect.release is Release.CUT_WATCH:
            self._cut_due = trap, self._creating
        self._spring(trap, key)

    def _count_created(self) -> None:
        self._creating -= 1
        if self._cut_due is not None:
            trap, left = self._cut_due
            self._cut_due = (trap, left - 1) if left > 1 else None
            if left == 1 and self._trapper.has(trap):
                self._cut_soon()

    def _cut_at_event(self) -> None:
        self._cut(self._trapper.fault)

    def _cut_soon(self) -> None:
        """Pass nothing more on, and cut the stream after `READ_S`."""
        if not self._ended:
            self._ended = True
            self._cutting = self._later(READ_S, self._cut, self._trapper.fault)

    def _cut(self, fault: str) -> None:
        self._ended, self._call.injected, self._call.remark = True, fault, WAS_CUT
        self.refuse(*self._cut_ending())
        self.flush()

    def _settle(self, *, changed: bool) -> None:
        """Apply `Trap.changes`. A trap that holds a response counts the request only now. So a
        change cannot pass the trap while an earlier write without effect is on its way."""
        if self._awaited is None:
            return
        (trap, count, key, content), self._awaited = self._awaited, None
        if trap.effect.holds_response:
            if changed and count.add(content) and count.is_complete:
                self._due = trap, key
        elif not changed:
            count.take_back(content)

    def _count_events(self, message: Message) -> tuple[Trap, str] | None:
        """At the point, return its trap and key."""
        if counting := self._trapper.counting(self._replica, EVENT):
            trap, count = counting
            for index, key in enumerate(self._events_in(message)):
                if trap.point.fits(EVENT, key) and count.add("") and count.is_complete:
                    self._event_index = index
                    return trap, key
        return None

    def _spring_while_waiting(self) -> None:
        self._settle(changed=True)
        if due := self._take_due():
            self._hold_responses(*due)

    def _take_due(self) -> tuple[Trap, str] | None:
        """Return the point whose response is awaited, unless its trap was replaced or released."""
        due, self._due = self._due, None
        return due if due and not self._ended and due[0] == self._trapper.trap else None

    def _hold_responses(self, trap: Trap, key: str) -> None:
        self._outward = []
        self._spring(trap, key)

    def _spring(self, trap: Trap, key: str) -> None:
        self._release = trap.effect.release
        self._limit = self._later(HOLD_S, self.release)
        verb = self._verb if trap.writes else trap.point.verb  # an event has no verb of its own
        self._trapper.holds(self, self._call, verb, key, self._content)

    def _pass(self, waiting: list[Callable[[], None]] | None, act: Callable[[], None]) -> None:
        if self._ended:
            return
        if waiting is None:
            act()
            return
        waiting.append(act)
        if len(waiting) > HELD_MAX:
            self.go_on()

    def _end(self, status: int, text: str) -> None:
        self._ended = True
        self.outer.end(status, text)

    def _send(self, message: Message) -> None:
        self.inner.request(message)

    def _fail(self, status: int, text: str) -> None:
        if not self._ended:
            self._ended, self._call.injected = True, self._trapper.fault
            self.refuse(status, text)

    @abstractmethod
    def _key_of(self, message: Message) -> str | None:
        """The key of a request as in its record; None = it is not a point."""

    @abstractmethod
    def _content_of(self, message: Message) -> str:
        """The digest of a request as in its record."""

    @abstractmethod
    def _is_unchanged(self, response: Message) -> bool:
        """Whether the record of the call is `unchanged`."""

    @abstractmethod
    def _events_in(self, message: Message) -> Iterable[str]:
        """Yield the keys of the events that the trace has for a response."""

    @abstractmethod
    def _is_created(self, response: Message) -> bool:
        """Whether a response confirms a new watch."""

    @abstractmethod
    def _cut_ending(self) -> tuple[int, str]:
        """The status and the text with which `Release.CUT_WATCH` ends a stream."""

    @abstractmethod
    def _reject(self, *, again: bool) -> None:
        """Fail the request. `again`: it repeats the one that was rejected."""

    @abstractmethod
    def _lose(self) -> None:
        """Give the service a timeout instead of a response."""

    @abstractmethod
    def _open_gap(self) -> None:
        """Apply `Release.END_WATCH` to the held watch, or to the watch of the held event."""

"""The effects of a trap on a call of etcd's API."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from conclave.cluster.traffic.call import Call, Message
from conclave.cluster.traffic.chain.describe import (
    describe_request,
    describe_watch,
    key_text,
    verb_of,
)
from conclave.cluster.traffic.chain.etcd_errors import DISCONNECTED, rejection, timeout
from conclave.cluster.traffic.chain.record import EVENTS_MAX, OBSERVE, WATCH
from conclave.cluster.traffic.chain.trap import CutEvent, Hold, Trapper
from conclave.cluster.traffic.writes.etcd import content_of, is_unchanged

BLOCKING: Final = frozenset({"Lock/Lock", "Election/Campaign"})


class EtcdHold(Hold):
    """The trap's stage of one call to a member."""

    def __init__(self, call: Call, trapper: Trapper) -> None:
        self._method = call.method.name
        self._last_request: object = None
        self._cut_event = trapper.cut_event if self._method == WATCH else None
        """Set if the stream is opened after a cut."""
        super().__init__(
            call,
            trapper,
            verb_of(self._method),
            blocks=self._method in BLOCKING,
            one_request=call.method.unary,
        )

    def request(self, message: Message) -> None:
        """The error of a call depends on its request."""
        self._last_request = message.content
        super().request(message)

    def response(self, message: Message) -> None:
        """Cut the first new stream that repeats the event of a cut."""
        event = self._cut_event
        if event and event is self._trapper.cut_event and event in self._cut_events_in(message):
            self._trapper.cut_event = None
            self._cut_soon()
        super().response(message)

    def _key_of(self, message: Message) -> str | None:
        if (request := message.content) is None:
            return ""
        if self._method != WATCH:
            return key_text(describe_request(self._method, request).key)
        creates = request.HasField("create_request")
        return key_text(describe_watch(request.create_request).key) if creates else None

    def _content_of(self, message: Message) -> str:
        request = message.content
        key = b"" if request is None else describe_request(self._method, request).key
        return content_of(self._method, message, key)

    def _is_unchanged(self, response: Message) -> bool:
        return is_unchanged(self._method, response)

    def _events_in(self, message: Message) -> Iterable[str]:
        if self._method == OBSERVE and self._responses > 1:
            yield self._key
        elif self._method == WATCH and message.content is None:
            yield ""
        elif self._method == WATCH:
            yield from (key_text(each.kv.key) for each in message.content.events[:EVENTS_MAX])

    def _is_created(self, response: Message) -> bool:
        return self._method == WATCH and response.content is not None and response.content.created

    def _cut_ending(self) -> tuple[int, str]:
        return DISCONNECTED.status, DISCONNECTED.text

    def _cut_at_event(self) -> None:
        if self._response and (events := self._cut_events_in(self._response)):
            self._trapper.cut_event = events[self._event_index]
        super()._cut_at_event()

    def _cut_events_in(self, response: Message) -> list[CutEvent]:
        events = getattr(response.content, "events", ())
        return [CutEvent(self._replica, each.kv.key, each.kv.mod_revision) for each in events]

    def _reject(self, *, again: bool) -> None:
        error = rejection(self._call, self._last_request)
        self._fail(error.status, error.text)

    def _lose(self) -> None:
        if self._call.method.unary:
            self._call.lost = self._response
            error = timeout(self._call, self._last_request)
            self._fail(error.status, error.text)

    def _open_gap(self) -> None:
        if self._outward is not None:
            self._fail(DISCONNECTED.status, DISCONNECTED.text)

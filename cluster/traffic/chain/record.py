"""The stage that writes the trace. It pairs each request with its response.

    most calls    one record for the call
    keep-alives   one for each renewal
    watches       one for each watch that is created or cancelled, and one for each event

Each method first passes its message on. The words are found in the next turn of the event loop.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from conclave.cluster.model.trace import DROPPED, END, EVENT, PROGRESS, Outcome
from conclave.cluster.traffic.call import BROKEN, Call, Message, Stage
from conclave.cluster.traffic.chain.describe import (
    ITEMS_MAX,
    KEY_BYTES_MAX,
    Words,
    describe_event,
    describe_range,
    describe_request,
    describe_response,
    describe_watch,
    key_text,
    short_text,
    undecoded,
    verb_of,
    written_ranges,
)
from conclave.cluster.traffic.chain.traces import Exchange, Traces, now_ms
from conclave.cluster.traffic.writes.etcd import content_of, is_unchanged
from conclave.node.proto import rpc
from conclave.transport.grpc import Status
from conclave.transport.grpc.message import Compressed

EVENTS_MAX: Final = 200
"""Events of one response that are recorded."""
OPEN_MAX: Final = 10_000
"""Requests of one stream that wait for a response. Older ones stay `pending`."""
OWN_ERRORS: Final = ("etcdserver: ", "auth: ", "conclave: ")
"""Errors that begin otherwise may quote the request."""
UNWATCH: Final = "unwatch"
WATCH: Final = "Watch/Watch"
OBSERVE: Final = "Election/Observe"
NOT_SENT: Final = "the member did not receive the request"
WAS_LOST: Final = "the lost response was: "


def recording(call: Call, traces: Traces) -> Stage:
    """Return the stage that records a call."""
    if call.method.request_type is None and call.origin.protocol == "grpc":
        return UnknownRecording(call, traces)
    return RECORDINGS.get(call.method.name, Recording)(call, traces)


class Sent:
    """A request on its way. It is put into words once, when a record needs them."""

    __slots__ = ("_call", "_describe", "_words", "exchange", "message")
    exchange: Exchange

    def __init__(self, call: Call, message: Message, describe: Callable[[Message], Words]) -> None:
        self._call = call
        self.message = message
        self._describe = describe
        self._words: Words | None = None

    @property
    def words(self) -> Words:
        """The request in words."""
        if self._words is None:
            self._words = self._describe(self.message)
        return self._words

    def fields(self) -> dict[str, Any]:
        """Return the request's part of its record."""
        method, words = self._call.method.name, self.words
        is_page = method.startswith("/")
        return {
            "verb": verb_of(method),
            "request": words.text,
            "request_values": words.values,
            "content": content_of(method, self.message, words.key),
            "ranges": written_ranges(method, self.message.content),
            "undecoded": self._call.upgrades if is_page else self.message.content is None,
            **_subject(words),
        }


class Recorder(Stage, ABC):
    """Passes each message on, and records it in the next turn of the event loop."""

    def __init__(self, traces: Traces) -> None:
        self._traces = traces
        self._later = asyncio.get_running_loop().call_soon

    def cancel(self) -> None:
        """Record that the service stopped waiting."""
        self.inner.cancel()
        self._later(self._on_end, now_ms(), "cancelled", "")

    def response(self, message: Message) -> None:
        """Record the response."""
        self.outer.response(message)
        self._later(self._on_response, now_ms(), message)

    @abstractmethod
    def _on_response(self, at_ms: float, message: Message) -> None:
        """Record a message of the server."""

    @abstractmethod
    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        """Record the outcome of the call."""


class Recording(Recorder):
    """Records a call with its first request and its last response."""

    def __init__(self, call: Call, traces: Traces) -> None:
        self._call = call
        self._method = call.method.name
        super().__init__(traces)
        self._open: deque[Sent] = deque(maxlen=OPEN_MAX)
        """Requests without a response, oldest first."""
        self._forgotten = 0
        """Older requests than those in `_open`. The next responses are theirs."""
        self._last: Message | None = None
        self._response_bytes = 0
        """A large response in JSON passes in pieces."""

    def request(self, message: Message) -> None:
        """Note the request."""
        sent = Sent(self._call, message, self._words_of)
        sent.exchange = self._traces.begin(self._call.origin, sent.fields)
        self._forgotten += len(self._open) == OPEN_MAX
        self._open.append(sent)
        self.inner.request(message)
        self._later(self._on_request, message)

    def end(self, status: int, text: str) -> None:
        """Record the end. An error about a user is shown only if it cannot quote a password."""
        self.outer.end(status, text)
        if status == Status.OK:
            self._later(self._on_end, now_ms(), "ok", "")
            return
        secret = self._method.startswith("Auth/") and not text.startswith(OWN_ERRORS)
        if not text or (secret and status != BROKEN):
            text = f"gRPC status {status}"
        outcome: Outcome = "broken" if status == BROKEN else "error"
        self._later(self._on_end, now_ms(), outcome, short_text(text))

    def _words_of(self, message: Message) -> Words:
        if self._method.startswith("/"):
            return Words(key=self._method.encode(errors="replace"))
        if message.content is None:
            return Words(_size_of(message))
        return describe_request(self._method, message.content)

    def _on_request(self, message: Message) -> None:
        if message.content is not None:
            self._traces.leases.asked(self._method, message.content)

    def _on_response(self, at_ms: float, message: Message) -> None:
        self._last = message
        self._response_bytes += len(message.wire or b"")

    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        while self._open:
            sent = self._open.popleft()
            if outcome == "ok" and self._last is not None:
                self._responded(sent, at_ms, self._last)
                continue
            words, injected = Words(self._call.remarked(error)), self._call.injected
            if injected and not self._call.remark:
                effect = self._effect(sent)
                words = effect._replace(text=f"{error} (injected; {effect.text})")
            response = {"response": words.text, "response_values": words.values}
            self._traces.end(sent.exchange, at_ms, outcome, injected=injected, **response)

    def _effect(self, sent: Sent) -> Words:
        """What the member has done with a request whose error was injected."""
        if self._call.lost is None:
            return Words(NOT_SENT)
        lost = self._read(sent, self._call.lost)
        return lost._replace(text=WAS_LOST + lost.text)

    def _responded(self, sent: Sent, at_ms: float, response: Message) -> None:
        words = self._read(sent, response)
        lease = {"lease": f"{words.lease:x}"} if words.lease else {}
        outcome: Outcome = "error" if words.failed else "ok"
        facts = {"revision": _revision_of(response), "ttl_s": words.ttl_s, **lease}
        if is_unchanged(self._method, response):
            facts["unchanged"] = True
        elif response.content is None and self._call.method.response_type is not None:
            facts["undecoded"] = True
        text = self._call.remarked(words.text)
        self._traces.end(
            sent.exchange, at_ms, outcome, response=text, response_values=words.values, **facts
        )

    def _read(self, sent: Sent, response: Message) -> Words:
        """Return the words of a response, and note what it says about leases."""
        request, content = sent.message, response.content
        if content is None:
            return Words(undecoded(self._response_bytes) if self._call.method.unary else "")
        if request.content is not None:
            self._traces.leases.succeeded(
                self._method, request.content, content, sent.exchange.sent_ms
            )
        return describe_response(self._method, content, sent.words.key)

    def _add(self, at_ms: float, outcome: Outcome, verb: str, words: Words, **more: Any) -> None:
        text = self._call.remarked(words.text) if verb == END else words.text
        fields: dict[str, Any] = {"verb": verb, "response": text, "response_values": words.values}
        fields |= _subject(words) | more
        injected = self._call.injected if verb == END else ""
        self._traces.add(self._call.origin, at_ms, outcome, injected=injected, **fields)


class UnknownRecording(Recording):
    """A member may refuse an unknown method before its first request."""

    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        if not self._open:
            self._add(at_ms, outcome, verb_of(self._method), Words(error), undecoded=True)
        super()._on_end(at_ms, outcome, error)


class RangeStreamRecording(Recording):
    """The messages are parts of one response. Only the last one has the header and the count."""

    def __init__(self, call: Call, traces: Traces) -> None:
        super().__init__(call, traces)
        self._whole = rpc.RangeResponse()
        """Has only the keys that the record shows."""
        self._left_out = 0
        self._is_decoded = True

    def _on_response(self, at_ms: float, message: Message) -> None:
        self._is_decoded &= message.content is not None
        if not self._is_decoded:
            super()._on_response(at_ms, Message(message.wire))
            return
        part, whole = message.content.range_response, self._whole
        shown = part.kvs[: ITEMS_MAX - len(whole.kvs)]
        whole.kvs.extend(shown)
        self._left_out += len(part.kvs) - len(shown)
        if part.HasField("header"):
            whole.header.CopyFrom(part.header)
            whole.count = part.count
        self._last = Message.of(whole)

    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        """A client that has the last message need not wait for the status."""
        if outcome == "cancelled" and self._whole.HasField("header"):
            outcome = "ok"
        super()._on_end(at_ms, outcome, error)

    def _read(self, sent: Sent, response: Message) -> Words:
        if response.content is None:
            return super()._read(sent, response)
        return describe_range(response.content, sent.words.key, self._left_out)


class KeepAliveRecording(Recording):
    """Responses name their lease, and may overtake each other."""

    def _on_response(self, at_ms: float, message: Message) -> None:
        if self._forgotten:
            self._forgotten -= 1
            return
        lease = getattr(message.content, "ID", None)
        for sent in self._open:
            if getattr(sent.message.content, "ID", None) == lease:
                self._open.remove(sent)
                self._responded(sent, at_ms, message)
                return

    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        """Many clients open a stream for each renewal, so an end without an error is left out."""
        if error and not self._open:
            self._add(at_ms, outcome, END, Words(error), request="stream of keep-alives")
        super()._on_end(at_ms, outcome, error)


class ObserveRecording(Recording):
    """Each response after the first is an event."""

    _key = b""

    def _on_response(self, at_ms: float, message: Message) -> None:
        if self._open:
            sent = self._open.popleft()
            self._key = sent.words.key
            self._responded(sent, at_ms, message)
        elif message.content is not None:
            words = describe_response(self._method, message.content, b"")._replace(key=self._key)
            self._add(at_ms, "ok", EVENT, words, revision=_revision_of(message))
        else:
            self._add(at_ms, "ok", EVENT, Words(_size_of(message), self._key), undecoded=True)

    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        if not self._open:
            self._add(at_ms, outcome, END, Words(error, self._key), request="stream of observe")
        super()._on_end(at_ms, outcome, error)


class WatchRecording(Recording):
    """A member responds to the requests of a watch stream in their order."""

    def __init__(self, call: Call, traces: Traces) -> None:
        super().__init__(call, traces)
        self._keys: dict[int, bytes] = {}
        """The key of each watch, by its ID."""

    def request(self, message: Message) -> None:
        """Only the creation of a watch has a response for sure."""
        request = message.content
        if request is None or request.HasField("create_request"):
            super().request(message)
            return
        self.inner.request(message)
        self._later(self._on_other_request, now_ms(), request)

    def _on_other_request(self, at_ms: float, request: Any) -> None:
        if request.HasField("cancel_request"):
            key = self._keys.pop(request.cancel_request.watch_id, b"")
            self._add(at_ms, "ok", UNWATCH, Words(key=key))
        elif request.HasField("progress_request"):
            self._add(at_ms, "ok", PROGRESS, Words(), request="requested")

    def _words_of(self, message: Message) -> Words:
        request = message.content
        return (
            Words(_size_of(message)) if request is None else describe_watch(request.create_request)
        )

    def _on_response(self, at_ms: float, message: Message) -> None:
        if (response := message.content) is None:
            self._add(at_ms, "ok", EVENT, Words(_size_of(message)), undecoded=True)
            return
        revision, key = response.header.revision, self._keys.get(response.watch_id, b"")
        if response.created and self._open:
            self._on_created(at_ms, response)
        elif response.canceled:
            if self._keys.pop(response.watch_id, None) is not None:  # not by the service
                words = Words(_why_cancelled(response), key)
                self._add(at_ms, "error", END, words, request="watch", revision=revision)
        elif not response.events:
            self._add(at_ms, "ok", PROGRESS, Words(f"rev {revision}", key), revision=revision)
        for event in response.events[:EVENTS_MAX]:
            self._on_event(at_ms, event)
        if (left := len(response.events) - EVENTS_MAX) > 0:
            self._add(
                at_ms, "error", DROPPED, Words(f"{left} more events in the same response", key)
            )

    def _on_created(self, at_ms: float, response: Any) -> None:
        if self._forgotten:
            self._forgotten -= 1
            if not response.canceled:
                self._keys[response.watch_id] = b""
            return
        sent = self._open.popleft()
        revision = response.header.revision
        if response.canceled:
            self._traces.end(sent.exchange, at_ms, "error", response=_why_cancelled(response))
            return
        self._keys[response.watch_id] = sent.words.key[: KEY_BYTES_MAX + 1]
        text = f"created at rev {revision}"
        self._traces.end(sent.exchange, at_ms, "ok", response=text, revision=revision)

    def _on_event(self, at_ms: float, event: Any) -> None:
        words, revision = describe_event(event), event.kv.mod_revision
        if event.type != event.DELETE:
            self._traces.leases.changed(event.kv)
        elif cause := self._traces.leases.cause(words.key, revision, at_ms):
            words = words._replace(text=f"{words.text} ({cause})")
        self._add(at_ms, "ok", EVENT, words, revision=revision)

    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        if self._keys or (error and not self._open):
            key, watches = next(iter(self._keys.values()), b""), len(self._keys)
            what = "watch" if watches == 1 else f"stream of {watches} watches"
            self._add(at_ms, outcome, END, Words(error, key), request=what)
        super()._on_end(at_ms, outcome, error)


RECORDINGS: Final = {
    WATCH: WatchRecording,
    "KV/RangeStream": RangeStreamRecording,
    "Lease/LeaseKeepAlive": KeepAliveRecording,
    OBSERVE: ObserveRecording,
}


def _subject(words: Words) -> dict[str, str]:
    return {"key": key_text(words.key), "lease": f"{words.lease:x}" if words.lease else ""}


def _size_of(message: Message) -> str:
    return undecoded(len(message.wire or b""), compressed=type(message.wire) is Compressed)


def _revision_of(message: Message) -> int:
    return int(getattr(getattr(message.content, "header", None), "revision", 0))


def _why_cancelled(response: Any) -> str:
    if response.compact_revision:
        return f"cancelled: the history is compacted up to rev {response.compact_revision}"
    return f"cancelled: {short_text(response.cancel_reason) or 'no reason given'}"

"""The stage that writes the trace of a call to the API server.

    most calls         one record, at the end of the response
    watches            one at the head of the response, one for each event, and `end`
    logs and proxies   one at the head of the response

Each method first passes its message on. The words are found in the next turn of the event loop.
"""

from __future__ import annotations

from typing import Any

from conclave.cluster.kubernetes.objects import ERROR, Event, Summary
from conclave.cluster.model.trace import DROPPED, END, EVENT, HTTP, WATCH, Outcome
from conclave.cluster.traffic.call import BROKEN, Message
from conclave.cluster.traffic.chain.describe import Words, undecoded
from conclave.cluster.traffic.chain.kube_changes import NO_CHANGE, describe_changes
from conclave.cluster.traffic.chain.kube_describe import (
    describe_event,
    describe_key,
    describe_request,
    describe_response,
    describe_status,
)
from conclave.cluster.traffic.chain.record import NOT_SENT, WAS_LOST, Recorder
from conclave.cluster.traffic.chain.traces import Exchange, Traces, now_ms
from conclave.cluster.traffic.kube_call import SUCCESS, UNREAD, KubeCall
from conclave.cluster.traffic.kubernetes.status import SWITCHING_PROTOCOLS
from conclave.cluster.traffic.writes.seen import Seen
from conclave.transport.http1 import REASONS


class KubeRecording(Recorder):
    """Records one request, and what its watch delivers."""

    def __init__(self, call: KubeCall, traces: Traces) -> None:
        self._call = call
        self._request = call.request
        super().__init__(traces)
        self._exchange: Exchange | None = None
        """The request, until it is recorded."""
        self._found: Summary | None = None
        self._seen = call.seen.before(call.origin.tap.source, call.request)
        self._bytes = 0
        self._has_unread = False
        self._watch_error = ""
        """The words of an ERROR event."""

    def request(self, message: Message) -> None:
        """Note the request."""
        self._exchange = self._traces.begin(self._call.origin, self._fields)
        self.inner.request(message)

    def end(self, status: int, text: str) -> None:
        """Record the outcome."""
        self.outer.end(status, text)
        outcome: Outcome = "ok" if status == SUCCESS else "broken" if status == BROKEN else "error"
        self._later(self._on_end, now_ms(), outcome, text)

    def _fields(self) -> dict[str, Any]:
        request = self._request
        key, changes = describe_key(request.key), self._changes()
        return {
            "verb": request.verb,
            "key": key,
            "request": describe_request(request),
            "changes": changes.text,
            "request_values": changes.values,
            "group": request.group,
            "content": self._call.content.digest,
            "undecoded": self._call.content.undecoded,
        }

    def _changes(self) -> Words:
        if self._call.is_unchanged(self._found) and not self._request.is_dry_run:
            return Words(NO_CHANGE)
        has_created = self._call.response.status == 201
        return describe_changes(self._request, Seen() if has_created else self._seen)

    def _on_response(self, at_ms: float, message: Message) -> None:
        content = message.content
        if not self._request.is_stream:
            self._found = content
            self._bytes += len(message.wire or b"")
        elif self._exchange is not None:
            self._finish(at_ms, "ok", response="started", undecoded=self._is_undecoded())
        elif content is UNREAD:
            self._on_unread(at_ms)
        elif isinstance(content, Event) and content.type == ERROR:
            self._watch_error = describe_status(self._request, content.object)
        elif isinstance(content, Event):
            found, text = content.object, describe_event(content)
            key, version = describe_key(self._request.key_of(found)), found.version
            self._add(at_ms, "ok", EVENT, key, response=text, revision=version, holder=found.holder)

    def _on_unread(self, at_ms: float) -> None:
        """One record stands for all unreadable frames of a watch. It is not an event, because a
        trap cannot count it."""
        if not self._has_unread:
            self._has_unread, key = True, describe_key(self._request.key)
            text = "events of this watch that were not decoded"
            self._add(at_ms, "ok", DROPPED, key, response=text, undecoded=True)

    def _is_undecoded(self) -> bool:
        """Whether a part of a call that has succeeded was not read. A page has nothing to read."""
        if self._request.verb == HTTP:
            return "upgrade" in self._request.http.headers
        if self._request.verb == WATCH:
            return not self._call.encoding and self._call.response.status != SWITCHING_PROTOCOLS
        return self._call.content.undecoded or (self._found is None and self._bytes > 0)

    def _has_finalized(self) -> bool:
        if self._request.verb not in ("update", "patch") or self._found is None:
            return False
        return self._found.deleting and not (self._found.has_finalizers or self._request.is_dry_run)

    def _on_end(self, at_ms: float, outcome: Outcome, error: str) -> None:
        injected = self._call.injected
        if self._exchange is None:
            if self._request.verb == WATCH:
                self._end_watch(at_ms, outcome, error)
        elif outcome == "ok":
            version = self._found.version if self._found else 0
            self._finish(
                at_ms,
                outcome,
                response=self._call.remarked(self._words(self._found)),
                injected=injected,
                revision=version,
                unchanged=self._call.is_unchanged(self._found),
                finalized=self._has_finalized(),
                holder=self._found.holder if self._found else None,
                undecoded=self._is_undecoded(),
            )
        elif injected and not self._call.remark:
            lost = self._call.lost
            effect = NOT_SENT if lost is None else WAS_LOST + self._words(lost.content)
            self._finish(
                at_ms, outcome, response=f"{error} (injected; {effect})", injected=injected
            )
        else:
            self._finish(at_ms, outcome, response=self._call.remarked(error), injected=injected)

    def _end_watch(self, at_ms: float, outcome: Outcome, error: str) -> None:
        injected = self._call.injected
        if self._watch_error:
            outcome, error = "error", self._watch_error
            if injected:
                error += " (injected)"
        key, text = describe_key(self._request.key), self._call.remarked(error)
        self._add(at_ms, outcome, END, key, request=WATCH, response=text, injected=injected)

    def _words(self, found: Summary | None) -> str:
        if found is not None:
            return describe_response(self._request, found)
        if self._request.verb == HTTP and not self._call.injected:
            status = self._call.response.status
            return f"{status} {REASONS.get(status, '')}".strip()
        compressed = self._call.response.header("content-encoding") == "gzip"
        return undecoded(self._bytes, compressed=compressed)

    def _finish(self, at_ms: float, outcome: Outcome, **fields: Any) -> None:
        exchange, self._exchange = self._exchange, None
        if exchange is not None:
            self._traces.end(exchange, at_ms, outcome, **fields)

    def _add(self, at_ms: float, outcome: Outcome, verb: str, key: str, **fields: Any) -> None:
        self._traces.add(
            self._call.origin,
            at_ms,
            outcome,
            verb=verb,
            key=key,
            group=self._request.group,
            **fields,
        )

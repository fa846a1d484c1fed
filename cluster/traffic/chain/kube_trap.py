"""The effects of a trap on a call to the API server.

TIME_OUT    the service gets 504 Timeout
FAIL        the request gets 429, and its retries get 500: client-go repeats a 429 unnoticed
END_WATCH   the watch gets an ERROR event with 410 Expired, and ends. The version stays expired
KEEP        the service gets 504 Timeout. The request arrives before a deletion of its object
CUT_WATCH   the watch ends without an error, as at its timeout, or its connection breaks
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Final
from uuid import uuid4

from conclave.cluster.kubernetes.objects import CHANGES, Event, read_event
from conclave.cluster.model.point import Release
from conclave.cluster.model.trace import WATCH
from conclave.cluster.traffic.call import BROKEN, Message
from conclave.cluster.traffic.chain.expiry import Expiry
from conclave.cluster.traffic.chain.kube_describe import describe_error, describe_key
from conclave.cluster.traffic.chain.trap import Hold, Kept, Trapper
from conclave.cluster.traffic.kube_call import SUCCESS, KubeCall
from conclave.cluster.traffic.kubernetes.request import LIST
from conclave.cluster.traffic.kubernetes.status import (
    COMPACTED,
    SWITCHING_PROTOCOLS,
    Response,
    audited,
    delayed,
    expired_event,
    rejection,
    timeout,
    too_old,
    watch_head,
)
from conclave.cluster.traffic.kubernetes.websocket import framed, handshake

HELD_BYTES_MAX: Final = 1 << 20
"""While more of a response is held, the proxy does not read from the API server."""


class KubeHold(Hold):
    """The trap's stage of one call to the API server."""

    _call: KubeCall

    def __init__(self, call: KubeCall, trapper: Trapper) -> None:
        super().__init__(call, trapper, call.request.verb)
        self._request = request = call.request
        self._subject = call.subject
        self._newest = request.version
        """The newest version that the service knows from this watch."""
        self._held_bytes = 0

    def response(self, message: Message) -> None:
        """Note what the service learns, and limit what is held."""
        request, expiry = self._request, self._trapper.expired.get(self._subject)
        if expiry and request.verb in (LIST, WATCH) and not (request.resumes or self._responses):
            is_new = message.content is not None and not request.option("continue")
            expiry.listed(message.content.version if is_new else 0)
        super().response(message)
        if self._outward is not None:
            self._held_bytes += len(message.wire or b"")
            self._call.pause(self._held_bytes > HELD_BYTES_MAX)
        elif request.verb == WATCH and message.content is not None:
            self._newest = max(self._newest, message.content.object.version)

    def go_on(self) -> None:
        """Also read from the API server again."""
        if self._held_bytes:
            self._held_bytes = 0
            self._call.pause(False)
        super().go_on()

    def _send(self, message: Message) -> None:
        expiry = self._trapper.expired.get(self._subject)
        if expiry and self._request.resumes and self._request.version < expiry.oldest:
            self._expire(expiry)
        elif (kept := self._trapper.kept) and self._deletes_object_of(kept):
            # No precondition could keep a late create from undoing this deletion.
            self._inward = [partial(self.inner.request, message)]
            self._trapper.send_kept(kept).add_done_callback(lambda _: self.go_on())
        else:
            super()._send(message)

    def _deletes_object_of(self, kept: Kept) -> bool:
        assert isinstance(kept.call, KubeCall)
        own, late = self._request, kept.call.request
        if not own.verb.startswith("delete") or own.is_dry_run or late.verb.startswith("delete"):
            return False
        if (own.group, own.resource, own.namespace) != (late.group, late.resource, late.namespace):
            return False
        if own.verb == "deletecollection" or own.name == late.name:
            return True
        prefix = late.read_body().generate_name if late.verb == "create" else ""
        return bool(prefix) and own.name.startswith(prefix)

    def _cut_ending(self) -> tuple[int, str]:
        trap = self._trapper.trap
        return (BROKEN, "the connection broke") if trap and trap.effect.breaks else (SUCCESS, "")

    def _key_of(self, message: Message) -> str:
        return describe_key(self._request.key)

    def _content_of(self, message: Message) -> str:
        return self._call.content.digest

    def _is_unchanged(self, response: Message) -> bool:
        return self._call.is_unchanged(response.content)

    def _events_in(self, message: Message) -> Iterable[str]:
        if self._request.verb == WATCH and (event := message.content) and event.type in CHANGES:
            yield describe_key(self._request.key_of(event.object))

    def _is_created(self, response: Message) -> bool:
        return self._request.verb == WATCH and self._responses == 1

    def _reject(self, *, again: bool) -> None:
        self._respond(rejection(self._request, again=again))

    def _lose(self) -> None:
        if self._request.verb != WATCH:
            self._call.lost = self._response
            is_kept = self._release is Release.KEEP
            self._respond(delayed(self._request) if is_kept else timeout(self._request))

    def _open_gap(self) -> None:
        """The initial events of a watch have old versions, in any order. So the service may know a
        newer version than that of the dropped event, and must not resume from there either."""
        event = self._response.content if self._response else None
        if isinstance(event, Event):
            expiry = Expiry(below=event.object.version, through=self._newest)
        elif self._request.resumes:
            expiry = Expiry(through=self._request.version)
        else:
            return
        self._trapper.expired[self._subject] = expiry
        self._expire(expiry)

    def _respond(self, response: Response) -> None:
        self._call.response = audited(self._request, response, str(uuid4()))
        self._fail(response.status, describe_error(self._request, response, injected=True))

    def _expire(self, expiry: Expiry) -> None:
        call = self._call
        self._ended, call.injected = True, self._trapper.fault
        self.inner.cancel()
        if not self._responses:
            call.encoding = self._request.accepted
            call.response, call.in_pieces = self._watch_head(), True
            self.outer.response(Message(b""))
        text = COMPACTED if self._responses else too_old(self._newest, expiry.oldest)
        wire = event = expired_event(call.encoding, text)
        if call.response.status == SWITCHING_PROTOCOLS:
            wire = framed(call.encoding, event)
        self.outer.response(Message.of(read_event(call.encoding, event), wire))
        self.outer.end(SUCCESS, "")

    def _watch_head(self) -> Response:
        if self._request.is_socket_watch:
            return handshake(self._request.http)
        return audited(self._request, watch_head(self._call.encoding), str(uuid4()))

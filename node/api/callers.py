"""/debug/callers: the clients, methods and keys that cause a member's work in the next seconds.

The methods have a `Meter` only while a client waits for this page. The work of a read is measured.
Other work is estimated from the number and the size of the messages, because writes share turns
and syncs.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final
from urllib.parse import parse_qs

import msgspec

from conclave.node.api.call import Call, StreamCall
from conclave.node.api.first_key import HEAD_BYTES, REQUESTS, STREAM_RESPONSES, Fields, first_key
from conclave.node.api.identity import token_of
from conclave.node.api.port import Port
from conclave.node.api.probe import JSON, TEXT
from conclave.node.api.work_sample import Origin, WorkSample
from conclave.node.machine.envelope import Credential
from conclave.transport.http1 import Request, Responder, split_target

PATH: Final = "/debug/callers"
DEFAULT_SECONDS: Final = 5.0
SECONDS_MAX: Final = 60.0
ASKERS_MAX: Final = 4
USER_LENGTH_MAX: Final = 128

REQUEST_SECONDS: Final = 30e-6
METHOD_SECONDS: Final = {"Put": 60e-6, "DeleteRange": 60e-6, "Txn": 100e-6, "Authenticate": 0.05}
"""The methods that cost more than `REQUEST_SECONDS`."""
STREAM_RESPONSE_SECONDS: Final = 10e-6
RECEIVED_BYTE_SECONDS: Final = 10e-9
SENT_BYTE_SECONDS: Final = 2e-9

NEEDS_ROOT: Final = (403, TEXT, b"this page needs a user with the role root\n")
BAD_SECONDS: Final = (400, TEXT, b"seconds must be above 0 and at most %d\n" % SECONDS_MAX)
BUSY: Final = (429, TEXT, b"%d clients already wait for this page\n" % ASKERS_MAX)


class SamplingMeter:
    """Offers each piece of work to the samples that are being taken."""

    def __init__(self) -> None:
        self.samples: list[WorkSample] = []
        self._random = random.Random().random  # noqa: S311

    def received(self, call: Call | StreamCall, message: bytes) -> None:
        call.request_head = message[:HEAD_BYTES]
        seconds = METHOD_SECONDS.get(call.method.name, REQUEST_SECONDS)
        self.worked(call, seconds + len(message) * RECEIVED_BYTE_SECONDS)

    def replied(self, call: Call, size: int) -> None:
        self.worked(call, size * SENT_BYTE_SECONDS)

    def streamed(self, call: StreamCall, message: bytes) -> None:
        seconds = STREAM_RESPONSE_SECONDS + len(message) * SENT_BYTE_SECONDS
        self._offer(call, seconds, message, STREAM_RESPONSES)

    def worked(self, call: Call | StreamCall, seconds: float) -> None:
        self._offer(call, seconds, call.request_head, REQUESTS)

    def _offer(
        self, call: Call | StreamCall, seconds: float, message: bytes, keys: Mapping[str, Fields]
    ) -> None:
        priority = seconds / (1.0 - self._random())
        for sample in self.samples:
            if priority > sample.threshold:
                fields = keys.get(call.method.path)
                key = first_key(message, fields) if fields else b""
                sample.add(priority, seconds, _origin_of(call, key))


class CallersPage:
    """Serves the page for one member."""

    def __init__(self, port: Port) -> None:
        self._port = port
        self._meter = SamplingMeter()

    def serve(self, request: Request, responder: Responder, common_name: str) -> None:
        """Respond after the requested time. `common_name`: the user of the client's certificate."""
        is_allowed = partial(self._is_root, request, common_name)
        seconds = _seconds_of(request)
        if not is_allowed():
            responder.respond(*NEEDS_ROOT)
        elif seconds is None:
            responder.respond(*BAD_SECONDS)
        elif len(self._meter.samples) >= ASKERS_MAX:
            responder.respond(*BUSY)
        else:
            sample = WorkSample()
            self._set_samples([*self._meter.samples, sample])
            timer = asyncio.get_running_loop().call_later(
                seconds, self._respond, sample, responder, is_allowed
            )
            responder.may_wait = True
            responder.on_disconnect = partial(self._cancel, sample, timer)

    def _respond(
        self, sample: WorkSample, responder: Responder, is_allowed: Callable[[], bool]
    ) -> None:
        self._stop(sample)
        if is_allowed():  # authentication may have been enabled meanwhile
            responder.respond(200, JSON, msgspec.json.encode(sample.estimate()))
        else:
            responder.respond(*NEEDS_ROOT)

    def _cancel(self, sample: WorkSample, timer: asyncio.TimerHandle) -> None:
        timer.cancel()
        self._stop(sample)

    def _stop(self, sample: WorkSample) -> None:
        self._set_samples([each for each in self._meter.samples if each is not sample])

    def _set_samples(self, samples: list[WorkSample]) -> None:
        self._meter.samples = samples
        for method in self._port.services.methods():
            method.meter = self._meter if samples else None

    def _is_root(self, request: Request, common_name: str) -> bool:
        """Without authentication, every client may read all keys, and counts as root."""
        member = self._port.member
        auth = member.machine.auth
        if not auth.enabled:
            return True
        if header := request.headers.get("authorization"):
            token = token_of({b"authorization": header.encode()}) or ""
            credential = member.tokens.find(token, auth.revision)
        else:
            credential = Credential(common_name, auth.revision) if common_name else None
        return auth.check_admin(credential) is None


def _seconds_of(request: Request) -> float | None:
    """The requested duration; None = it is invalid."""
    _, query = split_target(request.target)
    try:
        seconds = float(parse_qs(query).get("seconds", [DEFAULT_SECONDS])[0])
    except ValueError:
        return None
    return seconds if 0 < seconds <= SECONDS_MAX else None


def _origin_of(call: Call | StreamCall, key: bytes) -> Origin:
    transport = call.connection.transport
    user = call.credential.name[:USER_LENGTH_MAX] if call.credential else ""
    client, server = _address(transport, "peername"), _address(transport, "sockname")
    return Origin(client, server, user, call.method.path, key)


def _address(transport: asyncio.Transport | None, end: str) -> tuple[str, int]:
    address = transport.get_extra_info(end) if transport is not None else None
    return (address[0], address[1]) if isinstance(address, tuple) else ("", 0)

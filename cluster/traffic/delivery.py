"""Delivers the request that a `late` trap has kept, and records its result.

The service's connection may be closed or busy by now. So the request gets a connection of its own,
with the same source address, certificate and headers.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Final

import h11

from conclave.cluster.kubernetes.objects import READ_BYTES_MAX, encoding_of, read_body
from conclave.cluster.model.point import DELIVERY_S
from conclave.cluster.model.trace import ARRIVED_LATE
from conclave.cluster.traffic.call import BROKEN, Message, Stage, join
from conclave.cluster.traffic.chain.kube_describe import describe_error
from conclave.cluster.traffic.chain.kube_record import KubeRecording
from conclave.cluster.traffic.chain.record import recording
from conclave.cluster.traffic.chain.stages import Chain
from conclave.cluster.traffic.chain.trap import Kept
from conclave.cluster.traffic.connection import connect
from conclave.cluster.traffic.contexts import Contexts
from conclave.cluster.traffic.etcd_json import DECODED_BYTES_MAX, error_in, response_in
from conclave.cluster.traffic.http_connection import OF_CONNECTION
from conclave.cluster.traffic.kube_call import SUCCESS, KubeCall
from conclave.cluster.traffic.kubernetes.status import Response
from conclave.node.client.connection import Address
from conclave.transport.grpc import (
    CallEnded,
    CallStarted,
    GrpcClient,
    MessageReceived,
    Status,
    UnaryCall,
    UnaryReply,
)
from conclave.transport.http1 import Request
from conclave.transport.tls.context import BadCertificate

CHUNK_BYTES: Final = 64 << 10
LEFT_OUT: Final = OF_CONNECTION | {"content-length", "upgrade"}


class Delivery:
    """The only attempt to send a kept request."""

    def __init__(self, kept: Kept, chain: Chain, contexts: Contexts) -> None:
        self._call = call = replace(kept.call, injected="", remark=ARRIVED_LATE)
        self._request = kept.request
        self._contexts = contexts
        self._address = Address.parse(call.origin.member.endpoint)
        self._reader = asyncio.StreamReader()
        self._recorder: Stage
        if isinstance(call, KubeCall):
            call.known = chain.versions.before(call.origin.tap.source, call.request)
            self._recorder = KubeRecording(call, chain.traces)
        else:
            self._recorder = recording(call, chain.traces)
        join([Discard(), self._recorder, Discard()])

    async def run(self) -> bool:
        """Send the request. Returns whether the server has responded in time."""
        self._recorder.request(self._request)
        try:
            async with asyncio.timeout(DELIVERY_S):
                with closing(await self._connect()) as server:
                    await self._exchange(server)
        except (OSError, BadCertificate, h11.ProtocolError):
            self._call.remark = "sent late"
            self._recorder.end(BROKEN, f"{self._call.origin.member.name} did not respond")
            return False
        return True

    async def _connect(self) -> asyncio.Transport:
        origin, protocol = self._call.origin, asyncio.StreamReaderProtocol(self._reader)
        context = self._contexts.client(origin).context if self._address.secure else None
        return await connect(protocol, self._address, origin.source, context)

    async def _exchange(self, server: asyncio.Transport) -> None:
        call, head = self._call, self._call.head
        assert head is not None
        if not isinstance(head, Request):
            await self._call_grpc(server, head)
            return
        response = await self._call_http(server, head)
        if isinstance(call, KubeCall):
            self._record_kubernetes(call, response)
        else:
            self._record_json(response)

    async def _call_grpc(self, server: asyncio.Transport, head: UnaryCall | CallStarted) -> None:
        """The service's deadline has passed, and is left out."""
        client = GrpcClient(str(self._address), secure=self._address.secure)
        client.unary(head.path, self._request.encoded(), tuple(head.metadata.items()))
        decode = self._call.method.response_type.FromString
        while not (client.closed or server.is_closing()):
            server.write(client.data_to_send())
            if not (data := await self._reader.read(CHUNK_BYTES)):
                break
            for event in client.receive(data, time.monotonic()):
                if isinstance(event, UnaryReply | MessageReceived):
                    self._recorder.response(Message(event.message, decode))
                if isinstance(event, UnaryReply):
                    self._recorder.end(Status.OK, "")
                    return
                if isinstance(event, CallEnded) and not event.unprocessed:
                    self._recorder.end(event.status, event.text)
                    return
        raise ConnectionResetError

    async def _call_http(self, server: asyncio.Transport, head: Request) -> Response:
        lines = [row for row in head.header_lines if row[0].decode() not in LEFT_OUT]
        lines.append((b"content-length", b"%d" % len(head.body)))
        if "host" not in head.headers:
            lines.append((b"host", str(self._address).encode()))
        client = h11.Connection(h11.CLIENT)
        start = h11.Request(method=head.method, target=head.target, headers=lines)
        if not server.is_closing():
            server.write(client.send(start) + client.send(h11.Data(data=head.body)))
        return await self._read_response(client)

    async def _read_response(self, client: h11.Connection) -> Response:
        """A body that is too large to decode is cut short."""
        response, body = Response(), bytearray()
        while client.their_state in (h11.SEND_RESPONSE, h11.SEND_BODY):
            event = client.next_event()
            if event is h11.NEED_DATA:
                client.receive_data(await self._reader.read(CHUNK_BYTES))
            elif isinstance(event, h11.Response):
                headers = [(name.decode(), text.decode("latin-1")) for name, text in event.headers]
                response = Response(event.status_code, headers)
            elif isinstance(event, h11.Data) and len(body) <= READ_BYTES_MAX:
                body += event.data
        if not response.status:
            raise ConnectionResetError
        return response._replace(body=bytes(body))

    def _record_json(self, response: Response) -> None:
        if response.status >= 400:
            self._recorder.end(*error_in(response.body, response.status))
            return
        is_small = len(response.body) <= DECODED_BYTES_MAX
        decode = partial(response_in, self._call.method) if is_small else None
        self._recorder.response(Message(response.body, decode))
        self._recorder.end(Status.OK, "")

    def _record_kubernetes(self, call: KubeCall, response: Response) -> None:
        call.response = response
        if response.status >= 400:
            self._recorder.end(response.status, describe_error(call.request, response))
            return
        found = read_body(
            encoding_of(response.header("content-type")),
            response.body,
            is_list=call.request.is_for_list,
            gzipped=response.header("content-encoding") == "gzip",
        )
        self._recorder.response(Message.of(found, response.body))
        self._recorder.end(SUCCESS, "")


class Discard(Stage):
    """An end of a call that is only recorded."""

    def request(self, message: Message) -> None:
        """`Delivery` sends the request."""

    def response(self, message: Message) -> None:
        """The service no longer waits."""

    def end(self, status: int, text: str) -> None:
        """The service no longer waits."""

"""No request blocks the event loop of a real member, whatever its route, size or shape.

`LARGE_REQUESTS=BYTES` tries more shapes, all at full size, with that `--max-request-bytes`. That
takes minutes, and `-s` prints the longest passes. The bound is meant for the default size.
"""

from __future__ import annotations

import gzip
import http.client
import os
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest
from hpack.hpack import encode_integer

from conclave.node.api.call import Kind, Method
from conclave.node.api.route import ROUTES
from conclave.node.api.service import Services, messages_of
from conclave.node.config import Limits
from conclave.node.proto import rpc
from conclave.transport.grpc import Status
from conclave.transport.grpc.head import request_headers
from conclave.transport.grpc.message import PREFIX, encode_message
from conclave.transport.http2 import frame
from conclave.transport.http2.header import HeaderEncoder
from tests.support import timed_member
from tests.support.api_client import ApiClient, Failed
from tests.support.api_member import ApiMember
from tests.support.auth_client import enable, log_in, make_users
from tests.support.dropin import Fixture, Seat
from tests.support.large_requests import field, filled, json_shapes, nested_txn, protobuf_shapes

EVERY = "LARGE_REQUESTS" in os.environ
LIMITS = Limits(max_request_bytes=int(os.environ.get("LARGE_REQUESTS", Limits().max_request_bytes)))
REQUEST_BYTES = LIMITS.max_request_bytes - 1_000
JSON_BYTES = 2 * LIMITS.message_bytes_max - 1_000
SHORTER = 1 if EVERY else 6
"""Divides the size of requests that take seconds."""
DEADLINE_S = 600 if EVERY else 60
WAIT_S = 2.0 if EVERY else 0.3
"""The deadline of calls that wait for other clients."""
METHODS = Services(ApiMember(), Random(0)).methods()
TXN, PUT, WATCH = "/etcdserverpb.KV/Txn", "/etcdserverpb.KV/Put", "/etcdserverpb.Watch/Watch"
CHUNKED = b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
LAST = b"GET /version HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"


class TimedMember:
    """A member in its own process."""

    def __init__(self, directory: Path, *flags: str) -> None:
        self._fixture = Fixture(directory, (sys.executable, "-P", timed_member.__file__))
        self._passes = directory / timed_member.PASSES
        seat = Seat("m")
        limit = f"--max-request-bytes={LIMITS.max_request_bytes}"
        self._fixture.start(*seat.flags(), limit, "--bcrypt-cost=4", *flags).ready()
        self.address = seat.endpoint
        self.client = ApiClient(seat.endpoint)
        self._longest_pass()

    def close(self) -> None:
        self.client.__exit__()
        self._fixture.close()

    def assert_not_blocked(self, shape: str = "") -> None:
        longest = self._longest_pass()
        test = os.environ["PYTEST_CURRENT_TEST"].partition("::")[2]
        sys.stdout.write(f"\n{longest:.3f} s {test} {shape}\n")
        assert not timed_member.is_too_long(longest), shape

    def _longest_pass(self) -> float:
        assert b"200 OK" in self.exchange(LAST)  # the pass of the last response has ended
        with self._passes.open("r+") as file:
            longest = max(map(float, file), default=0.0)
            file.truncate(0)
        return longest

    def post(self, path: str, body: bytes) -> int:
        """Return the status. A call that waits for other clients ends at its deadline."""
        waits = path.endswith(("/watch", "/observe", "/lock", "/campaign"))
        with closing(http.client.HTTPConnection(self.address, timeout=DEADLINE_S)) as connection:
            timeout = {"Grpc-Timeout": f"{WAIT_S * 1000:.0f}m"} if waits else {}
            connection.request("POST", path, body, timeout)
            response = connection.getresponse()
            response.read()
            return response.status

    def exchange(self, data: bytes, last: bytes | None = None) -> bytes:
        """Send bytes, and read until `last` or until the member closes the connection."""
        host, port = self.address.split(":")
        received = bytearray()
        with (
            socket.create_connection((host, int(port)), DEADLINE_S) as connection,
            ThreadPoolExecutor(1) as sender,
            suppress(ConnectionError),
        ):
            sender.submit(connection.sendall, data)
            while not (last and last in received) and (more := connection.recv(1 << 20)):
                received += more
        return bytes(received)

    def send_frames(self, frames: bytes) -> None:
        """Return when the member has handled the frames, or has closed the connection."""
        ping = frame.encode(0xFF, 0, 0, bytes(16_384)) + frame.encode(frame.PING, 0, 0, b"finished")
        self.exchange(frame.PREFACE + frame.encode_settings({}) + frames + ping, b"finished")


@pytest.fixture(scope="module")
def member(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[TimedMember]:
    with closing(TimedMember(tmp_path_factory.mktemp("member"))) as member:
        yield member


def call_frames(
    path: str, data: bytes, *, stream: int = 1, size: int = 16_384, fields: bytes = b""
) -> bytes:
    """One call, with DATA frames of `size` bytes and more encoded header `fields`."""
    headers = (*request_headers(path, "a", "test"), (b"grpc-encoding", b"gzip"))
    block = HeaderEncoder().encode(headers) + fields
    return b"".join(
        (
            header_frames(block, stream),
            *(frame.encode(frame.DATA, 0, stream, part) for part in cut(data, size)),
            frame.encode(frame.DATA, frame.END_STREAM, stream),
        )
    )


def header_frames(block: bytes, stream: int) -> bytes:
    first, *rest = cut(block, 16_384)
    return b"".join(
        (
            frame.encode(frame.HEADERS, 0, stream, first),
            *(frame.encode(frame.CONTINUATION, 0, stream, part) for part in rest),
            frame.encode(frame.CONTINUATION, frame.END_HEADERS, stream),
        )
    )


def cut(data: bytes, size: int) -> list[bytes]:
    return [data[at : at + size] for at in range(0, len(data), size)]


@pytest.mark.parametrize("method", METHODS, ids=lambda method: method.path)
def test_grpc_route_does_not_block(member: TimedMember, method: Method) -> None:
    descriptor = messages_of(method.service, method.name)[0].DESCRIPTOR
    waits = method.name in ("Lock", "Campaign")
    for shape, message in protobuf_shapes(descriptor, REQUEST_BYTES, every=EVERY):
        if method.kind is Kind.UNARY:
            member.client.raw(method.path, message, timeout=WAIT_S if waits else DEADLINE_S)
        else:
            member.send_frames(call_frames(method.path, encode_message(message)))
        member.assert_not_blocked(shape)


@pytest.mark.parametrize("method", METHODS, ids=lambda method: method.path)
def test_grpc_route_refuses_ten_times_its_limit(member: TimedMember, method: Method) -> None:
    refused = member.client.raw(method.path, bytes(10 * LIMITS.message_bytes_max))

    assert isinstance(refused, Failed)
    assert refused.text.startswith("grpc: received message larger than max")
    member.assert_not_blocked()


@pytest.mark.long
@pytest.mark.parametrize("route", ROUTES)
def test_json_route_does_not_block(member: TimedMember, route: str) -> None:
    descriptor = messages_of(*ROUTES[route])[0].DESCRIPTOR
    for shape, body in json_shapes(descriptor, JSON_BYTES, every=EVERY):
        member.post(f"/v3/{route}", body)
        member.assert_not_blocked(shape)

    assert member.post(f"/v3/{route}", b"{".ljust(10 * JSON_BYTES)) in (429, 504)
    member.assert_not_blocked("ten times the limit")


@pytest.mark.parametrize("page", ["health", "livez", "readyz", "version", "metrics", "debug/vars"])
def test_page_does_not_block(member: TimedMember, page: str) -> None:
    request = f"GET /{page} HTTP/1.1\r\nHost: a\r\n\r\n".encode()

    assert member.exchange(request * 200 + LAST).count(b"HTTP/1.1 200 OK") == 201
    assert member.post(f"/{page}", bytes(JSON_BYTES)) in (200, 405)
    assert member.post(f"/{page}", bytes(10 * JSON_BYTES)) == 413
    member.assert_not_blocked()


@pytest.mark.parametrize(
    ("route", "around", "unit", "status"),
    [
        ("kv/txn", b'{"success":[%b{}]}', b'{"request_put":{"key":"YQ=="}},', 400),
        ("kv/txn", b'{"x":[%b0]}', b"[{},1.0],", 200),
        ("kv/txn", b'{%b"x":0}', b'"unknown":0,', 200),
        ("auth/user/get", b'{"name":"%b"}', rb"\n\ud83d\ude00", 400),
        ("lease/grant", b'{"TTL":1%b}', b"0", 400),
        ("lease/keepalive", b"%b", b'{"ID":1}'.ljust(100), 200),
    ],
    ids=["operations", "lists", "names", "escapes", "number", "messages"],
)
def test_dense_json_does_not_block(
    member: TimedMember, route: str, around: bytes, unit: bytes, status: int
) -> None:
    assert member.post(f"/v3/{route}", around % filled(JSON_BYTES // SHORTER, unit)) == status
    member.assert_not_blocked()


HTTP1 = {
    "tiny chunks": CHUNKED + b"1\r\n \r\n" * 30_000 + b"0\r\n\r\n",
    "headers": CHUNKED[:-2] + b"a:\r\n" * 60_000 + b"\r\n0\r\n\r\n",
    "trailers": CHUNKED + b"0\r\n" + b"a:\r\n" * 60_000 + b"\r\n",
    "blanks": CHUNKED[:-2] + b"a:" + b" " * 20_000 + b"\0\r\n\r\n",
    "chunk extension": CHUNKED + b"1;" + b" " * 20_000 + b"\n\r\n",
    "target": b"GET /" + b"%41" * 80_000 + b" HTTP/1.1\r\nHost: a\r\n\r\n",
}


@pytest.mark.parametrize("shape", HTTP1)
def test_http1_framing_does_not_block(member: TimedMember, shape: str) -> None:
    assert member.exchange(HTTP1[shape] + LAST).startswith(b"HTTP/1.1 4")
    member.assert_not_blocked()


def compressed_calls() -> bytes:
    packed = gzip.compress(filled(REQUEST_BYTES, b"\x78\x00"))
    data = PREFIX.pack(1, len(packed)) + packed
    return b"".join(call_frames(PUT, data, stream=stream) for stream in range(1, 60, 2))


def huffman_field(size: int) -> bytes:
    length = encode_integer(size, 7)
    length[0] |= 0x80
    return b"\x00\x01a" + length + bytes(size)


def watchers(count: int) -> bytes:
    intervals = (field(1, b"%da" % n) + field(2, b"%db" % n) for n in range(count))
    return b"".join(encode_message(field(1, interval)) for interval in intervals)


HTTP2 = {
    "tiny frames": lambda: call_frames(PUT, encode_message(bytes(100_000)), size=1),
    "tiny messages": lambda: call_frames(WATCH, encode_message(b"") * 100_000),
    "watchers": lambda: call_frames(WATCH, watchers(80_000 if EVERY else 8_000)),
    "compression": compressed_calls,
    "huffman": lambda: call_frames(PUT, b"", fields=huffman_field(500_000) * 2),
    "fields": lambda: call_frames(PUT, b"", fields=b"\x00\x01a\x00" * 4_000),
    "table sizes": lambda: header_frames(b"\x20" * 500_000, 1),
    "path": lambda: call_frames("/" + "é" * 500_000, b""),
}


@pytest.mark.long
@pytest.mark.parametrize("shape", HTTP2)
def test_http2_framing_does_not_block(member: TimedMember, shape: str) -> None:
    member.send_frames(HTTP2[shape]())
    member.assert_not_blocked()


def test_many_requests_at_once_do_not_block(member: TimedMember) -> None:
    body = b'{"success":[%b{}]}' % filled(30_000, b"{},")
    frames = call_frames(PUT, encode_message(filled(REQUEST_BYTES, b"\x78\x00")))

    with ThreadPoolExecutor(48) as pool:
        statuses = pool.map(member.post, ["/v3/kv/txn"] * 24, [body] * 24)
        list(pool.map(member.send_frames, [frames] * 24))

    assert set(statuses) == {400}
    member.assert_not_blocked()


@pytest.mark.parametrize("width", [32, 100_000] if EVERY else [32])
def test_valid_txn_with_very_many_operations_does_not_block(
    clusters: None, tmp_path: Path, width: int
) -> None:
    size = min(REQUEST_BYTES // SHORTER, 1_100_000 if width > 32 else REQUEST_BYTES)
    with closing(TimedMember(tmp_path, "--max-txn-ops=100000")) as member:
        make_users(member.client)
        enable(member.client)
        alice = log_in(member.client, "alice")
        for name, number in (("puts", 2), ("ranges", 1), ("deletes", 3)):
            txn = nested_txn(size, lambda key, n=number: field(n, field(1, b"a/" + key)), width)

            answer = member.client.raw(TXN, txn, timeout=DEADLINE_S, metadata=alice.metadata)

            assert isinstance(answer, bytes), answer
            member.assert_not_blocked(name)
        assert rpc.TxnResponse.FromString(answer).header.revision == 3


@pytest.mark.parametrize("nested", [False, True], ids=["read", "applied"])
def test_small_txn_with_a_huge_response_does_not_block(member: TimedMember, nested: bool) -> None:
    member.client.put(b"large", bytes(1_000_000))
    txn = field(2, field(1, field(1, b"large"))) * 127

    answer = member.client.raw(TXN, field(2, field(4, txn)) if nested else txn, timeout=DEADLINE_S)

    assert isinstance(answer, bytes)
    assert len(answer) > 127_000_000
    member.assert_not_blocked()


def test_txn_that_exceeds_the_quota_does_not_block(clusters: None, tmp_path: Path) -> None:
    txn = nested_txn(REQUEST_BYTES // SHORTER, lambda key: field(2, field(1, key)), 16)
    with closing(TimedMember(tmp_path, "--quota-backend-bytes=100000")) as member:
        refused = member.client.raw(TXN, txn, timeout=DEADLINE_S)

        assert refused == Failed(
            Status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"
        )
        member.assert_not_blocked()

"""The gateway handles each message of an open request as it arrives."""

from __future__ import annotations

import http.client
import json
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import cached_property
from typing import Any

import pytest

from tests.node.api.test_gateway import A, ask
from tests.support.api_member import ServedMember

CHUNKED = "Transfer-Encoding: chunked"
KEEP_ALIVE = "lease/keepalive"


class OpenRequest:
    """A request whose body is written piece by piece."""

    def __init__(self, connection: socket.socket, path: str, framing: str) -> None:
        self.socket = connection
        self._chunked = CHUNKED in framing
        connection.sendall(f"POST /v3/{path} HTTP/1.1\r\nHost: a\r\n{framing}\r\n\r\n".encode())
        if "Expect" in framing:
            assert connection.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"

    def write(self, *pieces: bytes) -> None:
        for piece in pieces:
            self.socket.sendall(b"%x\r\n%b\r\n" % (len(piece), piece) if self._chunked else piece)

    @cached_property
    def response(self) -> http.client.HTTPResponse:
        response = http.client.HTTPResponse(self.socket)
        response.begin()
        return response

    def result(self) -> Any:
        return json.loads(self.response.readline())["result"]


Begin = Callable[..., OpenRequest]


@pytest.fixture
def begin(served: ServedMember) -> Iterator[Begin]:
    ask(served.address, "/v3/lease/grant", '{"ID": 7, "TTL": 100}')
    with ExitStack() as stack:

        def begin(path: str, framing: str = CHUNKED) -> OpenRequest:
            connection = socket.create_connection(("127.0.0.1", served.port), 10)
            return OpenRequest(stack.enter_context(connection), path, framing)

        yield begin


@pytest.mark.parametrize("expect", ["", "\r\nExpect: 100-continue"], ids=["plain", "expect"])
@pytest.mark.parametrize("framing", [CHUNKED, "Content-Length: 99999999999"])
def test_keep_alive_is_answered_while_its_request_is_open(
    begin: Begin, framing: str, expect: str
) -> None:
    request = begin(KEEP_ALIVE, framing + expect)

    for pieces in ([b'{"ID":7}'], [b'\n{"I', b'D":7', b'}{"ID"'], [b':"7"} {"ID":7}'], []):
        request.write(*pieces)
        assert request.result()["TTL"] == "100"


def test_watcher_is_cancelled_hours_after_its_creation(served: ServedMember, begin: Begin) -> None:
    request = begin("watch")
    request.write(json.dumps({"create_request": {"key": A, "watch_id": 5}}).encode())
    assert request.result()["created"]
    served.call(lambda: served.member.jump(36_000.0))
    served.call(served.client_port._sweep)

    request.write(b'{"cancel_request": {"watch_id": 5}}')

    assert request.result()["canceled"]


def test_open_body_has_no_limit_on_bytes_or_messages(begin: Begin) -> None:
    request = begin(KEEP_ALIVE)

    request.write(b" " * 5_000_000, *[b'{"ID":7%b}' % (b" " * 3_000)] * 2_000, b"")

    assert request.response.read().count(b'"TTL":"100"') == 2_000


def test_malformed_message_ends_the_requests_as_in_etcd(begin: Begin) -> None:
    request = begin(KEEP_ALIVE)

    request.write(b'{"ID":7} {"ID":x} {"ID":7}')

    assert request.result()["ID"] == "7"
    assert request.response.read() == b""


def test_connection_serves_again_after_a_malformed_first_message(begin: Begin) -> None:
    refused = begin(KEEP_ALIVE)
    refused.write(b"[]", b'{"ID":7}', b"")
    assert (refused.response.status, json.load(refused.response)["code"]) == (400, 3)

    request = OpenRequest(refused.socket, KEEP_ALIVE, CHUNKED)
    request.write(b'{"ID":7}')

    assert request.result()["ID"] == "7"


def test_endless_message_fails_its_stream(begin: Begin) -> None:
    request = begin(KEEP_ALIVE)

    request.write(b'{"ID":7} {"x":"', b"x" * 9_000_000)

    assert request.result()["ID"] == "7"
    assert json.load(request.response)["error"]["code"] == 8


def test_malformed_chunk_releases_the_stream(served: ServedMember, begin: Begin) -> None:
    request = begin("watch")
    served.wait(lambda: served.member.open_watches == 1)

    request.socket.sendall(b"no size\r\n")

    assert request.response.status == 400
    assert served.call(lambda: served.member.open_watches) == 0


def test_client_that_sends_a_huge_body_first_gets_etcds_error(served: ServedMember) -> None:
    status, error = ask(served.address, "/v3/kv/put", json.dumps({"key": "a" * 40_000_000}))

    assert (status, error["code"]) == (429, 8)
    assert error["message"].startswith("grpc: received message larger than max")

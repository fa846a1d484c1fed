"""The bytes that the blocking HTTP client writes and reads."""

from io import BytesIO

import pytest

from conclave.transport.http1_blocking import (
    IncompleteResponse,
    InvalidResponse,
    Response,
    encode_request,
)

OK = b"HTTP/1.1 200 OK\r\n"
IN_CHUNKS = OK + b"Transfer-Encoding: chunked\r\n\r\n"
SIZED = OK + b"Content-Length: 5\r\n\r\nhello"
CHUNKED = IN_CHUNKS + b"2;name=value\r\nhe\r\n3\r\nllo\r\n0\r\nGrpc-Status: 0\r\n\r\n"


def test_request_has_the_length_of_its_body():
    request = encode_request("POST", "/a", {"Host": "b"}, b"{}")

    assert request == b"POST /a HTTP/1.1\r\nHost: b\r\nContent-Length: 2\r\n\r\n{}"


def test_header_with_a_line_break_is_rejected():
    with pytest.raises(ValueError, match="control character"):
        encode_request("GET", "/", {"Host": "a\r\nb"})


@pytest.mark.parametrize("bytes_max", [None, 0, 2, 3, 5, 9])
@pytest.mark.parametrize("content", [SIZED, CHUNKED, OK + b"\r\nhello"])
def test_body_is_read_up_to_the_limit(content, bytes_max):
    assert Response(BytesIO(content)).body(bytes_max) == b"hello"[:bytes_max]


def test_response_leaves_the_next_one_in_the_stream():
    stream = BytesIO(CHUNKED + b"HTTP/1.1 204 No Content\r\n\r\n" + SIZED + SIZED)

    assert [Response(stream).body() for _ in range(4)] == [b"hello", b"", b"hello", b"hello"]


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (b"", IncompleteResponse),
        (SIZED[:-1], IncompleteResponse),
        (IN_CHUNKS + b"2\r\nhe\r\n", IncompleteResponse),
        (IN_CHUNKS + b"ffffffffffffffffff\r\nhe", IncompleteResponse),
        (IN_CHUNKS + b"-1\r\nhe", InvalidResponse),
        (b"hello\r\n\r\n", InvalidResponse),
        (b"HTTP/1.1 OK\r\n\r\n", InvalidResponse),
        pytest.param(OK + b"a: b\r\n" * 101, InvalidResponse, id="many headers"),
    ],
)
def test_broken_response_is_an_error(content, error):
    with pytest.raises(error):
        Response(BytesIO(content)).body()


def test_interim_response_is_skipped():
    response = Response(BytesIO(b"HTTP/1.1 100 Continue\r\n\r\n" + SIZED))

    assert (response.status, response.body()) == (200, b"hello")

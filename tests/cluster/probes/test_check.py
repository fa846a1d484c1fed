"""Checks against a small server of the test's own."""

import asyncio
import os
import socket
import ssl
import sys
from shlex import quote

import psutil
import pytest

from conclave.cluster.model.service_settings.settings import Check
from conclave.cluster.probes.check import CheckFailed, ask
from conclave.transport.tls.context import server_context
from tests.support.certificates import ServerCertificates
from tests.support.process_end import wait_ended

URL = "http://127.0.0.1:{port}/lock?id=1"


def outcome(check: Check, answer: bytes | None = None, tls: ssl.SSLContext | None = None) -> str:
    """What a check says of a server that sends `answer`; None = it accepts and is silent."""
    heads: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if check.url.startswith("http"):
            heads.append(await reader.readuntil(b"\r\n\r\n"))
        if answer is None:
            await asyncio.sleep(60)
        writer.write(answer or b"")
        writer.close()

    async def run() -> str:
        server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
        port = server.sockets[0].getsockname()[1]
        try:
            await ask(check, port, "/", lambda: {"PORT": str(port)})
        except CheckFailed as failure:
            return str(failure)
        return "ok"

    said = asyncio.run(run())
    assert all(head.startswith(b"GET /lock?id=1 HTTP/1.1") for head in heads)
    return said


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nup", "ok"),
        (b"HTTP/1.0 302 Found\r\n\r\n", "ok"),
        (b"HTTP/1.1 503 No\r\nContent-Length: 0\r\n\r\n", "HTTP status 503"),
        (b"", "the connection was closed without a response"),
        (b"hello\r\n\r\n", "invalid HTTP response: illegal status line: bytearray(b'hello')"),
    ],
)
def test_http_answer_is_judged(answer, expected):
    assert outcome(Check(url=URL), answer) == expected


def test_certificate_of_an_https_server_is_not_checked(tmp_path):
    tls = server_context(ServerCertificates(tmp_path / "tls").server_files())
    answer = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nup"

    assert outcome(Check(url=URL.replace("http", "https")), answer, tls) == "ok"
    assert outcome(Check(url=URL.replace("http", "https")), answer) != "ok"


def test_token_and_body_are_sent_only_to_the_right_server(tmp_path):
    right, wrong = (ServerCertificates(tmp_path / name) for name in ("right", "wrong"))
    (tmp_path / "token").write_text("secret\n")
    received = []

    async def serve(reader, writer):
        received.append(await reader.readuntil(b"{}"))
        writer.write(b"HTTP/1.1 409 Conflict\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    async def ask_it(ca_file):
        tls = server_context(right.server_files())
        async with await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls) as server:
            port = server.sockets[0].getsockname()[1]
            check = Check(
                url="https://127.0.0.1:{port}/",
                body="{}",
                status=409,
                token_file=str(tmp_path / "token"),
                ca_file=str(ca_file),
            )
            await ask(check, port, "/", dict)

    asyncio.run(ask_it(right.client_files().cacert))
    with pytest.raises(CheckFailed, match="certificate"):
        asyncio.run(ask_it(wrong.client_files().cacert))

    (request,) = received
    assert request.startswith(b"POST / HTTP/1.1")
    assert b"Authorization: Bearer secret\r\n" in request


def test_wanted_status_and_text_are_required():
    answer = b"HTTP/1.1 404 No\r\nContent-Length: 4\r\n\r\nheld"

    assert outcome(Check(url=URL, status=404, contains="held"), answer) == "ok"
    assert "does not contain 'free'" in outcome(Check(url=URL, status=404, contains="free"), answer)


def test_silent_server_fails_by_its_time_out():
    assert outcome(Check(url=URL, timeout_ms=50)) == "no response within 50 ms"


def test_refused_connection_is_named():
    with socket.socket() as unused:  # bound, but it does not listen
        unused.bind(("127.0.0.1", 0))
        check = Check(url=f"tcp://127.0.0.1:{unused.getsockname()[1]}")

        with pytest.raises(CheckFailed, match="Connection refused"):
            asyncio.run(ask(check, 0, "/", dict))


def test_connection_is_enough_for_tcp():
    assert outcome(Check(url="tcp://127.0.0.1:{port}"), b"") == "ok"


def test_command_without_an_answer_ends_with_all_that_it_started(tmp_path):
    pid = tmp_path / "pid"
    script = f"sleep 1000 & echo $! > {quote(str(pid))}; wait"

    while not pid.exists() or not pid.read_text():  # a busy machine may not get so far
        said = outcome(Check(command=("sh", "-c", script), timeout_ms=500))
        assert said == "no response within 500 ms"

    wait_ended([int(pid.read_text())])


def test_command_that_is_late_at_its_start_leaves_no_process():
    """The time may be over before the command runs."""
    mark = f"1000.{os.getpid()}"
    for number in range(60):
        outcome(Check(command=("sh", "-c", f"sleep {mark} & wait"), timeout_ms=1 + number % 12))

    wait_ended(
        each for each in psutil.process_iter(["cmdline"]) if mark in (each.info["cmdline"] or ())
    )


def test_command_runs_in_the_directory_of_its_service(tmp_path):
    (tmp_path / "check.sh").write_text("#!/bin/sh\n")
    (tmp_path / "check.sh").chmod(0o755)

    asyncio.run(ask(Check(command=("./check.sh",)), 0, str(tmp_path), dict))


def test_command_that_cannot_run_is_named():
    assert (
        outcome(Check(command=("./no-such",))) == "cannot run ./no-such: No such file or directory"
    )


def test_command_is_judged_by_its_exit_code():
    program = "import os, sys; sys.exit(int(os.environ['PORT']) != int(sys.argv[1]))"

    assert outcome(Check(command=(sys.executable, "-c", program, "{port}"))) == "ok"
    assert "exit code 1" in outcome(Check(command=(sys.executable, "-c", program, "1")))


@pytest.mark.parametrize(
    "check", [Check(url=f"tcp://{'x' * 70}.invalid:1"), Check(command=("echo", "a\0b"))]
)
def test_check_that_cannot_be_sent_fails_like_any_other(check):
    assert outcome(check).startswith("request failed: ")

"""Finding the process that owns a client connection, with real sockets and processes."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest

from conclave.node.faults.service_sockets import (
    processes_below,
    sockets_of,
    state_of,
)
from conclave.transport.local_socket import kernel_answers, other_end

pytestmark = pytest.mark.skipif(not kernel_answers(), reason="the kernel has no sock_diag")
CLIENT = "import socket, sys; s = socket.create_connection(sys.argv[1:]); s.recv(1)"


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_connection_is_found_among_the_sockets_of_its_process(host: str) -> None:
    async def run() -> None:
        accepted: asyncio.Queue[asyncio.Transport] = asyncio.Queue()
        server = await asyncio.start_server(
            lambda _, writer: accepted.put_nowait(writer.transport), host, 0
        )
        port = str(server.sockets[0].getsockname()[1])
        own = await asyncio.open_connection(host, port)
        mine = await accepted.get()
        client = subprocess.Popen([sys.executable, "-c", CLIENT, host, port])
        theirs = await accepted.get()

        sockets = sockets_of(client.pid)
        assert other_end(theirs) in sockets
        assert other_end(mine) not in sockets
        for transport in (own[1].transport, theirs):
            transport.close()
        client.kill()
        client.wait()
        server.close()

    asyncio.run(run())


FORKS = """
import os, signal, time
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
for _ in range(1_500):
    if os.fork() == 0:
        time.sleep(0.002)
        os._exit(0)
"""


def test_processes_may_end_while_they_are_listed() -> None:
    seen = set[int]()
    with subprocess.Popen([sys.executable, "-S", "-c", FORKS]) as parent:
        while parent.poll() is None:
            seen.update(processes_below(parent.pid))

    assert seen
    assert (processes_below(parent.pid), state_of(parent.pid)) == ([], "")


def test_state_is_read_whatever_the_program_is_called() -> None:
    rename = r"open('/proc/self/comm', 'wb', 0).write(b'a) Z \xff'); print(flush=True); input()"
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", rename], stdin=pipe, stdout=pipe) as program:
        program.stdout.readline()
        state = state_of(program.pid)
        program.communicate(b"\n")

    assert state in ("R", "S")

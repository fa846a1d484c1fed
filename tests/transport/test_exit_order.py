"""The port of a killed process refuses connections as soon as one of them has ended."""

import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

SERVER = """
import socket
from conclave.transport.exit_order import ExitOrder
listener, order, kept = socket.create_server(("127.0.0.1", 0)), ExitOrder(), []
order.add_listener(listener.fileno())
print(listener.getsockname()[1], flush=True)
while True:
    kept.append(listener.accept()[0])
    order.add_connection(kept[-1].fileno())
    kept[-1].send(b"x")
"""


def test_listener_closes_before_the_newest_connection():
    with ExitStack() as stack:
        command = [sys.executable, "-c", SERVER]
        server = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        stack.callback(server.kill)
        address = "127.0.0.1", int(server.stdout.readline())
        for _ in range(300):  # closing them takes a few milliseconds
            newest = stack.enter_context(socket.create_connection(address, 60))
            assert newest.recv(1) == b"x"

        server.kill()

        assert newest.recv(1) == b""
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address).close()

"""The Kubernetes client's blocking read, against a small server on a real socket."""

import socket
from contextlib import closing
from threading import Thread

import pytest

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import Server


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener


@pytest.fixture
def client(listener):
    host, port = listener.getsockname()
    with closing(KubeClient(Server(host=host, port=port, tls=None))) as client:
        yield client


def test_connection_is_reused_and_replaced_after_the_server_closes_it(listener, client):
    def serve():
        for bodies in ((b"a", b"b"), (b"c",)):
            with listener.accept()[0] as connection:
                for body in bodies:
                    connection.recv(4096)
                    connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n" + body)

    Thread(target=serve, daemon=True).start()

    pages = [client.read_page("/metrics", "*/*", 30) for _ in range(3)]

    assert pages == [(200, b"a"), (200, b"b"), (200, b"c")]


def test_silent_server_causes_a_timeout(client):
    with pytest.raises(TimeoutError):
        client.read_page("/metrics", "*/*", 0.05)

"""Sockets that several processes bind."""

import socket

from conclave.transport.tcp_socket import bind_shared


def test_port_that_another_server_has_just_left_can_be_shared():
    """Its connections in TIME_WAIT have SO_REUSEADDR, but not SO_REUSEPORT."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        place = server.getsockname()
        with socket.create_connection(place) as client:
            server.accept()[0].close()
            assert client.recv(1) == b""

    with bind_shared(*place) as bound:
        assert bound.getsockname() == place

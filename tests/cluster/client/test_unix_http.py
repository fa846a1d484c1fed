"""Responses of the management socket."""

import gc
import socket
import sys

from conclave.cluster.client.unix_http import HttpAnswer


def test_abandoned_stream_is_collected_without_a_traceback(tmp_path, monkeypatch):
    gc.collect()
    errors = []
    monkeypatch.setattr(sys, "unraisablehook", errors.append)
    ours, theirs = socket.socketpair()
    with theirs:
        theirs.sendall(b"HTTP/1.1 200 OK\r\n\r\n2\r\na\n\r\n")
    cycle = [HttpAnswer(ours, tmp_path).lines()]
    cycle.append(cycle)
    next(cycle[0])

    del cycle
    gc.collect()

    assert (errors, ours.fileno()) == ([], -1)

"""A TCP tunnel on loopback. With several destinations, it is a load balancer."""

import socket
import threading
import time
from contextlib import suppress
from itertools import cycle


class Tunnel:
    def __init__(self, *destinations, delay_s=0.0):
        self.delay_s = delay_s
        """Of each piece of data, in each direction."""
        self._destinations = cycle(destinations)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = [self._listener]
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"

    def __enter__(self):
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_):
        _close(*self._sockets)

    def _accept(self):
        with suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                try:
                    far = socket.create_connection(next(self._destinations))
                except OSError:
                    _close(near)
                    continue
                self._sockets += near, far
                for ends in ((near, far), (far, near)):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source, sink):
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while piece := source.recv(1 << 20):
                time.sleep(self.delay_s)
                sink.sendall(piece)
        _close(source, sink)


def _close(*sockets):
    for each in sockets:
        with suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
        each.close()

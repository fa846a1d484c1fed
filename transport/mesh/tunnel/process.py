"""The member's side of the tunnel. It starts the child process when TLS is first needed.

The two share a control socket. The member sends `Serve` and `Dial`, each with its sockets. The
child sends `Line`s for the log, and exits when the member's end closes.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import subprocess
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from conclave.start import python_command
from conclave.transport.errors import TransportError
from conclave.transport.mesh.tunnel.hidden_socket import hidden_socket, path_of
from conclave.transport.tls.peer_files import PeerFiles

MESSAGE_BYTES_MAX: Final = 64 * 1024
DESTINATIONS_MAX: Final = 128
"""Addresses with a hidden socket. The least recently used one is closed."""
START_SECONDS_MAX: Final = 30.0
STARTED: Final = "started the peer TLS process"
"""The child's first line."""
MEMBER_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
"""Blocked in the child. Terminals and systemd signal all processes of a member, which still needs
its peers to transfer leadership."""

Log = Callable[[str, str, Mapping[str, object]], object]
"""Takes the level, the message and the facts of a line."""


class Serve(msgspec.Struct, tag=True):
    """Accept TLS at the first socket, and forward to the hidden socket whose file is the second."""

    only_this_host: bool


class Dial(msgspec.Struct, tag=True):
    """Accept at the hidden socket, and forward to `address` with TLS. Without a socket, stop."""

    address: str


class Line(msgspec.Struct):
    """A line for the member's log."""

    level: str
    message: str
    facts: dict[str, object]


class TunnelEnded(TransportError):
    """The child has exited, so the member has lost its peers."""

    def __init__(self) -> None:
        super().__init__("the peer TLS process has exited; restart the member")


class Tunnel:
    """The tunnel of one member. Use it from the main thread, and close it."""

    def __init__(self, files: PeerFiles, spare_directory: str, log: Log) -> None:
        """`spare_directory` is writable, for systems whose temporary directories are not."""
        self._files = files
        self._directories = ("/dev/shm", "/tmp", spare_directory)  # noqa: S108
        self._log = log
        self._control, self._child_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._control.setblocking(False)
        self._child: subprocess.Popen[bytes] | None = None
        self._started = False
        self._destinations: dict[str, int] = {}
        """Address → the file of its hidden socket, in the order of their last use."""

    def fileno(self) -> int:
        """Return the descriptor that is readable when `read_log` has work."""
        return self._control.fileno()

    def serve(self, listener: socket.socket, *, only_this_host: bool) -> socket.socket:
        """Take over a bound socket. Return the one at which its admitted connections arrive.

        Raises:
            OSError: the child or a socket cannot be created.
        """
        inner, file = hidden_socket(self._directories)
        try:
            with listener:
                listener.listen(socket.SOMAXCONN)
                self._send(Serve(only_this_host), listener.fileno(), file)
        except OSError:
            inner.close()
            raise
        finally:
            os.close(file)
        return inner

    def path_to(self, address: str) -> str:
        """Return the path of a unix socket that leads to a TLS address (`transport.mesh.route`).

        Raises:
            OSError: the child or a socket cannot be created.
        """
        file = self._destinations.pop(address, None)
        if file is None:
            file = self._open_destination(address)
        self._destinations[address] = file
        return path_of(file)

    def wait_until_started(self) -> None:
        """Wait for the child that `serve` or `path_to` has started.

        Raises:
            TunnelEnded: it has exited.
        """
        control = select.poll()
        control.register(self._control, select.POLLIN)
        while not self._started and control.poll(START_SECONDS_MAX * 1000):
            self.read_log()

    def read_log(self) -> None:
        """Log the lines that the child has sent.

        Raises:
            TunnelEnded: it has exited.
        """
        while True:
            try:
                message = self._control.recv(MESSAGE_BYTES_MAX)
            except BlockingIOError:
                return
            except ConnectionError:
                message = b""
            if not message:
                raise TunnelEnded
            line = msgspec.json.decode(message, type=Line)
            self._started = True
            self._log(line.level, line.message, line.facts)

    def close(self) -> None:
        """End the child, and with it all connections. Idempotent."""
        if self._child is not None:
            self._child.kill()
            self._child.wait()
        self._control.close()
        self._child_end.close()
        while self._destinations:
            os.close(self._destinations.popitem()[1])

    def _open_destination(self, address: str) -> int:
        if len(self._destinations) >= DESTINATIONS_MAX:
            oldest = next(iter(self._destinations))
            self._send(Dial(oldest))
            os.close(self._destinations.pop(oldest))
        listener, file = hidden_socket(self._directories)
        try:
            with listener:
                self._send(Dial(address), listener.fileno())
        except OSError:
            os.close(file)
            raise
        return file

    def _send(self, order: Serve | Dial, *descriptors: int) -> None:
        if self._child is None:
            self._child = self._start()
            self._child_end.close()
        socket.send_fds(self._control, [msgspec.json.encode(order)], descriptors)

    def _start(self) -> subprocess.Popen[bytes]:
        files = msgspec.json.encode(self._files).decode()
        former = signal.pthread_sigmask(signal.SIG_BLOCK, MEMBER_SIGNALS)
        try:
            return subprocess.Popen(
                python_command("conclave.transport.mesh.tunnel", files),
                stdin=self._child_end.fileno(),
                stdout=subprocess.DEVNULL,
            )
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, former)

"""Listening unix sockets without a name in any directory.

The socket's file is deleted as soon as it exists, and a descriptor keeps it reachable at
/proc/self/fd/N. Only a process that has this descriptor, or may debug one that has it, can connect.
The path is always short, and a killed process leaves nothing behind.
"""

from __future__ import annotations

import os
import socket
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack, suppress

BACKLOG = 128


def hidden_socket(directories: Sequence[str]) -> tuple[socket.socket, int]:
    """Return a listening socket, and the descriptor of its file. The caller closes both.

    The file exists for a moment in the first of `directories` that can hold it.

    Raises:
        OSError: no directory can.
    """
    for directory in directories[:-1]:
        with suppress(OSError):
            return _create_in(directory)
    return _create_in(directories[-1])


def path_of(descriptor: int) -> str:
    """Return the path at which this process reaches the file of a descriptor."""
    return f"/proc/self/fd/{descriptor}"


def _create_in(parent: str) -> tuple[socket.socket, int]:
    with ExitStack() as undo, tempfile.TemporaryDirectory(".conclave", dir=parent) as private:
        directory = os.open(private, os.O_PATH)
        try:
            listener = undo.enter_context(socket.socket(socket.AF_UNIX))
            path = f"{path_of(directory)}/socket"
            listener.bind(path)
            listener.listen(BACKLOG)
            listener.setblocking(False)
            file = os.open(path, os.O_PATH)
        finally:
            os.close(directory)
        undo.pop_all()
        return listener, file

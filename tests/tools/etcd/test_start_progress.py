"""Only work on the store extends systemd's start timeout."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave import progress
from conclave.tools.etcd.start_progress import StartProgress
from conclave.transport.readable import readable


@pytest.fixture
def systemd(tmp_path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        yield manager


def test_growing_store_extends_the_timeout(systemd: socket.socket, tmp_path: Path) -> None:
    start, deadline = StartProgress(systemd.getsockname()), time.monotonic() + 30

    start.watch(tmp_path)
    while not readable(systemd.fileno(), timeout_s=0.05) and time.monotonic() < deadline:
        (tmp_path / str(time.monotonic_ns())).touch()
    start.end()

    assert systemd.recv(100, socket.MSG_DONTWAIT) == b"EXTEND_TIMEOUT_USEC=60000000"


def test_progress_after_the_start_extends_nothing(systemd: socket.socket) -> None:
    start = StartProgress(systemd.getsockname())

    with start.listening():
        start.end()
        progress.report("writing a snapshot", 1)

    assert not readable(systemd.fileno(), timeout_s=0)

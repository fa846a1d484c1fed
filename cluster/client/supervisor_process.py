"""Finds, signals and waits for a supervisor's process, also for one in a container.

A pid is valid only in its own PID namespace: the supervisor of a container, reached through a
folder that is shared with the host, has another pid here, or none. So the kernel is asked which
process listens at the socket, not the supervisor.
"""

from __future__ import annotations

import os
import signal
import socket
import time
from contextlib import suppress
from pathlib import Path
from typing import Self

from conclave import syscalls
from conclave.cluster.client.patience import cluster_name
from conclave.cluster.directories.known_clusters import KnownCluster, holder, start_hint
from conclave.cluster.host.ownership import listening_pid
from conclave.cluster.model.errors import Held, NotRunning, WaitTimeout
from conclave.transport.readable import readable

KILLED_S = 5.0
"""Time limit for the exit after SIGKILL."""


class SupervisorProcess:
    """The process that listens at the other end of a connection.

    Raises:
        NotRunning: it has just ended.
    """

    def __init__(self, connection: socket.socket, path: Path) -> None:
        """`path` is the socket: in the runtime directory, or in `sockets` of the data directory."""
        self._lock = _lock_beside(path)
        with connection:
            self.pid = listening_pid(connection)
        """0 = the process is in a PID namespace that cannot be seen from here."""
        self._pidfd: int | None = None
        if self.pid:
            try:
                self._pidfd = syscalls.pidfd_open(self.pid)
            except ProcessLookupError:
                hint = start_hint(cluster_name(path))
                raise NotRunning(f"supervisor {self.pid} has just exited", hint=hint) from None

    def wait(self, until: float) -> bool:
        """Wait for its end until a moment of the monotonic clock; returns whether it has ended."""
        if self._pidfd is not None:
            return bool(readable(self._pidfd, timeout_s=until - time.monotonic()))
        while self._holds_lock():
            if time.monotonic() >= until:
                return False
            time.sleep(0.02)
        return True

    def _holds_lock(self) -> bool:
        """Whether the supervisor holds its lock. The kernel releases the lock of a killed one."""
        if self._lock.exists():
            return holder(self._lock) is not None
        return self._lock.parent.exists()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._pidfd is not None:
            os.close(self._pidfd)


def locking_pid(path: Path) -> int:
    """The supervisor of a socket that accepts no connection; 0 = it cannot be seen from here."""
    lock = _lock_beside(path)
    pid = holder(lock) or 0
    process = _locking_process(lock, pid)
    if process is None:
        return 0
    os.close(process)
    return pid


def resume_supervisor(path: Path) -> None:
    """Send SIGCONT to the supervisor of a socket, if it can be seen from here."""
    lock = _lock_beside(path)
    if (process := _locking_process(lock, holder(lock) or 0)) is not None:
        _send(process, signal.SIGCONT)
        os.close(process)


def end_by_signal(cluster: KnownCluster, timeout_s: float, *, kill: bool = False) -> None:
    """End a supervisor with SIGTERM, for when it cannot be reached or does not respond.

    Args:
        kill: send SIGKILL after the timeout. The nodes and services end with the supervisor.

    Raises:
        Held: its process cannot be seen from here.
        WaitTimeout: it did not end in time.
    """
    lock = cluster.directory / "supervisor.lock"
    process = _locking_process(lock, cluster.pid or 0)
    if process is None:
        raise Held(
            f"cluster {cluster.name!r} is running in another container and cannot be stopped from "
            "outside that container",
            hint=f"run kill {cluster.pid} in that container",
            data={"directory": str(cluster.directory), "pid": cluster.pid},
        )
    try:
        _send(process, signal.SIGTERM)
        _send(process, signal.SIGCONT)
        if not readable(process, timeout_s=timeout_s) and kill:
            _send(process, signal.SIGKILL)
            readable(process, timeout_s=KILLED_S)
        if not readable(process, timeout_s=0):
            raise WaitTimeout(
                f"supervisor {cluster.pid} is still running", hint=f"kill -9 {cluster.pid}"
            )
    finally:
        os.close(process)


def _send(process: int, number: signal.Signals) -> None:
    with suppress(ProcessLookupError):
        syscalls.pidfd_send_signal(process, number)


def _lock_beside(path: Path) -> Path:
    """The lock file of the supervisor that listens at a socket."""
    data_lock = path.parent.parent / "supervisor.lock"
    return data_lock if data_lock.exists() else path.parent / "pid"


def _locking_process(lock: Path, pid: int) -> int | None:
    """Return a pidfd of the process `pid` if it has the lock file open, else None.

    The pid in a lock file may belong to another PID namespace, so it proves nothing by itself.
    """
    try:
        process = syscalls.pidfd_open(pid)
    except (OSError, ValueError):
        return None
    with suppress(OSError):
        for entry in os.scandir(f"/proc/{pid}/fd"):
            with suppress(OSError):
                if os.path.samefile(entry.path, lock):
                    return process
    os.close(process)
    return None

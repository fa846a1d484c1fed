"""Starts the fork server, and asks it for supervisors.

The fork server (`conclave.cluster.__main__`) is a process with all modules loaded, so that a
supervisor costs a fork instead of the start of an interpreter. It ends with this process, even
after SIGKILL. Its supervisors keep running.

    preload()                      optional: starts the fork server early, in the background
    fork_supervisor(config, …)     forks a supervisor, which reports its progress through a pipe
    release()                      ends the fork server, if no more clusters will be started

A supervisor gets the environment of the request, and the resource limits that this process has at
that time. Other properties can only be inherited, such as user, namespaces and CPU affinity. If
one of them has changed since the fork server was started, a new fork server replaces it.
"""

from __future__ import annotations

import atexit
import json
import os
import resource
import signal
import socket
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import Any

from conclave import syscalls
from conclave.cluster.host.digest_key import digest_key
from conclave.cluster.host.systemd import child_environment
from conclave.cluster.model.errors import StartFailed
from conclave.cluster.model.hints import command
from conclave.start import python_command
from conclave.transport.readable import readable

INHERITED = frozenset(
    {"Uid", "Gid", "Groups", "CapEff", "CapBnd", "NoNewPrivs", "Seccomp", "Cpus_allowed"}
)
"""Lines of /proc/self/status that describe what only a parent can pass on."""
LIMITS = sorted({value for name, value in vars(resource).items() if name.startswith("RLIMIT_")})
PIDFD_S = 2.0
"""Limit of the wait for the fork server's pidfd, which it sends before it loads modules."""
END_S = 5.0
"""Limit of the wait for a killed fork server, which still needs a CPU to exit."""


class ForkServer:
    """One running fork server.

    Raises:
        StartFailed: the system refuses to start a process.
    """

    def __init__(self) -> None:
        self.inherited = inherited()
        self._starter = os.getpid()
        self._pidfd: int | None = None
        self._channel, remote = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        arguments = python_command("conclave.cluster", "3", str(os.getpid()))
        actions = (
            (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDWR, 0),
            (os.POSIX_SPAWN_DUP2, 0, 1),
            (os.POSIX_SPAWN_DUP2, 0, 2),
            (os.POSIX_SPAWN_DUP2, remote.fileno(), 3),
        )
        try:
            self._first: int | None = os.posix_spawn(
                sys.executable, arguments, child_environment(), file_actions=actions
            )
        except OSError as error:
            self._channel.close()
            raise StartFailed(
                f"cannot start the supervisor: {error.strerror}", hint=command("doctor")
            ) from error
        finally:
            remote.close()

    def request(self, document: dict[str, Any], log: int, progress: int) -> None:
        """Ask for a supervisor that writes to these descriptors.

        Raises:
            OSError: the fork server has ended.
        """
        self._signal(signal.SIGCONT, 0.0)  # in case it was paused
        content = syscalls.memfd_create("conclave-request")
        try:
            with open(content, "w", encoding="ascii", closefd=False) as file:
                json.dump(document, file)
            socket.send_fds(self._channel, [b"fork"], [content, log, progress])
        finally:
            os.close(content)

    def settle(self) -> None:
        """Reap the spawned process. It forks the actual fork server and exits at once."""
        first, self._first = self._first, None
        if first is not None:
            with suppress(ChildProcessError):  # where the caller ignores SIGCHLD
                os.waitpid(first, 0)

    def _signal(self, number: signal.Signals, wait_s: float) -> None:
        """Signal the fork server, unless this is a fork of the process that started it."""
        if self._starter == os.getpid():
            with suppress(OSError):
                if self._pidfd is None and readable(self._channel.fileno(), timeout_s=wait_s):
                    for pidfd in socket.recv_fds(self._channel, 1, 1)[1]:
                        os.set_inheritable(pidfd, False)
                        self._pidfd = pidfd
                if self._pidfd is not None:
                    syscalls.pidfd_send_signal(self._pidfd, number)

    def close(self) -> None:
        """Kill the fork server, and wait for its exit. It would notice a closed channel only after
        it has loaded. Idempotent."""
        if self._channel.fileno() >= 0:
            self._signal(signal.SIGKILL, PIDFD_S)
        if self._pidfd is not None:
            if self._starter == os.getpid():
                readable(self._pidfd, timeout_s=END_S)
            os.close(self._pidfd)
            self._pidfd = None
        self._channel.close()
        self.settle()


_running: ForkServer | None = None
_turn = Lock()


def preload() -> None:
    """Start the fork server, unless it runs. A failure shows at the launch."""
    with _turn, suppress(StartFailed, OSError):
        _current()


def fork_supervisor(
    config: dict[str, Any],
    owner: int | None,
    log: int,
    conclave: Sequence[str],
    environment: Mapping[str, str],
) -> int:
    """Fork the supervisor of a cluster; returns the read end of its progress pipe.

    Args:
        config: the document of a `ClusterConfig`.
        owner: pid of the process whose end stops the cluster; None = there is none.
        log: descriptor of the supervisor's log.
        conclave: as for `launch`.

    Raises:
        StartFailed: the system refuses to start a process.
    """
    document = {
        "config": config,
        "owner": owner,
        "conclave": list(conclave),
        "environment": dict(environment),
        "digest_key": digest_key().hex(),
        "limits": limits(),
    }
    reader, writer = os.pipe()
    try:
        with _turn:
            try:
                _current().request(document, log, writer)
            except OSError:  # it was killed
                _forget()
                _current().request(document, log, writer)
    except BaseException:
        os.close(reader)
        raise
    finally:
        os.close(writer)
    return reader


def settle() -> None:
    """Wait for the child process that this module has started, so that none is left."""
    with _turn:
        if _running is not None:
            _running.settle()


@atexit.register
def release() -> None:
    """End the fork server, if it runs."""
    with _turn:
        _forget()


def inherited() -> tuple[str, ...]:
    """Properties that a child process inherits, and that a request cannot contain."""
    lines = Path("/proc/self/status").read_text().splitlines()
    spaces = [os.readlink(entry.path) for entry in os.scandir("/proc/self/ns")]
    return (
        *(line for line in lines if line.partition(":")[0] in INHERITED),
        *sorted(spaces),
        Path("/proc/self/cgroup").read_text(),
        str(os.getpriority(os.PRIO_PROCESS, 0)),
        os.environ.get("PYTHONPATH", ""),
    )


def limits() -> dict[int, tuple[int, int]]:
    """The resource limits of this process; none where the system does not tell them."""
    with suppress(OSError):
        return {number: resource.getrlimit(number) for number in LIMITS}
    return {}


def _current() -> ForkServer:
    """The fork server, started or replaced if needed."""
    global _running
    if _running is not None and _running.inherited != inherited():
        _forget()
    if _running is None:
        _running = ForkServer()
    return _running


def _forget() -> None:
    global _running
    if _running is not None:
        _running.close()
        _running = None

"""The zygote: a process with all modules loaded, which forks the nodes for the supervisor.

It is the forkserver of the package `multiprocess`, started before the supervisor imports anything
heavy. So a node costs a fork, not the start of an interpreter. The zygote has no ZeroMQ context,
LevelDB handle or thread, because a child could not use them.

Four properties of that forkserver shape this module:
- It would start a new interpreter. Instead, the first zygote is a fork of the supervisor, which is
  itself new at that time. Only a replacement is started the long way.
- It requires a resource tracker, another interpreter, for named semaphores and segments. There are
  none (only memfds), so it gets /dev/null instead.
- It waits for the nodes and reports their status. If it is killed, the supervisor adopts its
  children (subreaper), and `cluster.process.child` waits for them.
- A request blocks while the zygote loads or is suspended, so one thread makes all requests.

Any process that can connect to its socket can run code as this user, and a killed process cannot
clean up. So the socket's name is deleted before the zygote starts, and the supervisor connects by
descriptor.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from threading import Lock
from typing import Any, Protocol

import multiprocess
from multiprocess import forkserver, process, resource_tracker, util

from conclave import syscalls
from conclave.cluster.host.kept_code import KEPT
from conclave.cluster.process.zygote_main import run_zygote
from conclave.start import PROGRAM, python_command

KEY_BYTES: int = getattr(forkserver, "_AUTHKEY_LEN", 0)
"""Since Python 3.14, the forkserver and its clients authenticate with a key."""
PYTHON = os.path.realpath(sys.executable)
"""The interpreter itself. A virtual environment has only a link, which may change or disappear."""
EntryPoint = Callable[..., Any]


class Forked(Protocol):
    """The forkserver's object for one child."""

    @property
    def pid(self) -> int | None:
        """Its process ID."""

    @property
    def exitcode(self) -> int | None:
        """None until the forkserver knows it; negative = the signal that ended the child."""

    @property
    def sentinel(self) -> int:
        """A pipe that is readable when `exitcode` is known or the forkserver has ended."""


@dataclass(frozen=True, slots=True)
class ForkedChild:
    """A child, and the supervisor's ends of its two pipes."""

    forked: Forked
    lifeline: int
    """Write end. When it closes, the child stops. The caller closes it."""
    report: int
    """Read end of the child's JSON lines. The caller closes it."""


class Zygote:
    """One forkserver. `start` returns at once; `fork` waits until it has loaded."""

    def __init__(self, modules: Sequence[str]) -> None:
        """`modules` are imported by the zygote, so that its children need not import them."""
        self._modules = modules
        self._context = multiprocess.get_context("forkserver")
        self._pid: int | None = None
        self._socket = self._alive = -1
        self._key = b""
        self._lock = Lock()
        """Protects against a `stop` while another thread runs `start`."""

    @property
    def pid(self) -> int | None:
        """The zygote's pid; None before `start` and after `stop`."""
        return self._pid

    def start(self, *, by_fork: bool = False) -> None:
        """Start the zygote, or replace one that has ended.

        Args:
            by_fork: start it as a copy of this process, which must be as clean as a new
                interpreter.
        """
        with self._lock:
            if self._pid is None or os.waitpid(self._pid, os.WNOHANG) != (0, 0):
                self._forget()
                self._launch(_fork if by_fork else _spawn)
        server = forkserver._forkserver
        server._forkserver_address = f"/proc/self/fd/{self._socket}"
        server._forkserver_alive_fd = self._alive
        server._forkserver_authkey = self._key
        if resource_tracker._resource_tracker._fd is None:
            resource_tracker._resource_tracker._fd = os.open(os.devnull, os.O_WRONLY | os.O_CLOEXEC)

    def fork(self, name: str, enter: EntryPoint, payload: bytes) -> ForkedChild:
        """Fork a child that runs `enter(payload, lifeline, report)`; blocks until it has a pid.

        Args:
            enter: an importable function; it is passed by name.

        Raises:
            OSError, EOFError: the zygote has ended. Call `start` and try again.
        """
        # All zygotes of a process share the package's one forkserver object. It calls
        # `ensure_running` before each child, which sets the zygote to use.
        forkserver._forkserver.ensure_running = self.start
        lifeline_reader, lifeline_writer = self._context.Pipe(duplex=False)
        report_reader, report_writer = self._context.Pipe(duplex=False)
        arguments = (payload, lifeline_reader, report_writer)
        child = self._context.Process(target=enter, args=arguments, name=name, daemon=False)
        try:
            child.start()
            # Otherwise the package would poll the status at every later start and wait for all
            # children at exit. Only `cluster.process.child` reads the status.
            process._children.discard(child)
            return ForkedChild(
                child, os.dup(lifeline_writer.fileno()), os.dup(report_reader.fileno())
            )
        finally:
            for end in (lifeline_reader, lifeline_writer, report_reader, report_writer):
                end.close()

    def stop(self, *, at_once: bool = False) -> None:
        """End the zygote and wait for its exit. It kills children that still run.

        Args:
            at_once: also while it loads. Then the supervisor adopts the children.
        """
        with self._lock:
            pid = self._pid
            self._forget()
            if pid is not None:
                if at_once:
                    os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)

    def _launch(self, launch: Callable[[int, int, Sequence[str]], int]) -> None:
        with self._listener() as listener:
            alive, self._alive = os.pipe()
            self._key = os.urandom(KEY_BYTES)
            os.write(self._alive, self._key)
            try:
                self._pid = launch(listener.fileno(), alive, self._modules)
            finally:
                os.close(alive)

    def _forget(self) -> None:
        for descriptor in (self._socket, self._alive):
            if descriptor >= 0:
                os.close(descriptor)
        self._pid, self._socket, self._alive = None, -1, -1

    def _listener(self) -> socket.socket:
        """A listening socket without a name; `_socket` refers to it."""
        listener = socket.socket(socket.AF_UNIX)
        with tempfile.TemporaryDirectory(dir=_temporary_root()) as directory:
            # By descriptor: a socket address holds 107 bytes, and TMPDIR may be longer.
            place = os.open(directory, os.O_PATH | os.O_CLOEXEC)
            listener.bind(f"/proc/self/fd/{place}/s")
            os.close(place)
            self._socket = os.open(f"{directory}/s", os.O_PATH | os.O_CLOEXEC)
        listener.listen()
        return listener


def _temporary_root() -> str | None:
    """A folder for temporary files if /tmp is read-only; None = the default."""
    try:
        tempfile.gettempdir()
    except FileNotFoundError:
        places = [os.environ.get(name, "") for name in ("XDG_RUNTIME_DIR", "XDG_DATA_HOME", "HOME")]
        return next((place for place in places if place and os.access(place, os.W_OK)), None)
    return None


def _fork(listener: int, alive: int, modules: Sequence[str]) -> int:
    return os.fork() or run_zygote(listener, alive, modules)


def _spawn(listener: int, alive: int, modules: Sequence[str]) -> int:
    module = "conclave.cluster.process.zygote_main"
    program = python_command(module, str(listener), str(alive), *modules)
    with open(syscalls.memfd_create("conclave-start"), "wb") as script:
        if KEPT.files:
            script.write(KEPT.script())
            script.flush()
            program[program.index(PROGRAM)] = f"/proc/self/fd/{script.fileno()}"
            if os.path.realpath(program[0]) != PYTHON:
                program[0] = PYTHON
        passed = [listener, alive, script.fileno()]
        pid: int = util.spawnv_passfds(os.fsencode(program[0]), program, passed)
    return pid


def become_subreaper() -> None:
    """Adopt the nodes if the zygote ends, so that their exit status is still known.

    Where the system refuses this, the status is unknown.
    """
    syscalls.adopt_orphans()

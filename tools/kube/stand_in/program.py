"""Starts the program of a stand-in, passes signals to it, and exits as it does."""

from __future__ import annotations

import os
import resource
import signal
import subprocess
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import psutil

from conclave import syscalls
from conclave.tools.kube.stand_in.namespaces import isolate_processes, mount_own_proc
from conclave.tools.kube.stand_in.network import Side

SIGNALS: Final = (
    *(signal.SIGHUP, signal.SIGINT, signal.SIGQUIT),
    *(signal.SIGTERM, signal.SIGUSR1, signal.SIGUSR2),
)


class Program:
    """A running program.

    Args:
        is_supervised: each signal reaches all of its processes already. A second SIGTERM would
            end many programs without their clean-up.
        is_alone: it sees no other process.
        ignored: the signals that this process ignored at its start, as under `nohup`.
    """

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        directory: Path,
        inside: Side,
        *,
        is_supervised: bool,
        is_alone: bool,
        ignored: Collection[int],
    ) -> None:
        def prepare() -> None:
            syscalls.die_with_parent()
            if is_alone:
                mount_own_proc()
            for number in ignored:
                signal.signal(number, signal.SIG_IGN)

        syscalls.adopt_orphans()
        if is_alone:
            inside.call(isolate_processes)
        self._is_supervised = is_supervised
        self._process = inside.call(
            partial(
                subprocess.Popen,
                command,
                env=environment,
                cwd=directory,
                start_new_session=not is_supervised,
                preexec_fn=prepare,
            )
        )

    def take_signal(self, number: int) -> None:
        """Handle a signal that this process has received."""
        if not self._is_supervised:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, number)

    def wait(self) -> int:
        """Return the exit code, or minus the signal.

        SIGTERM ends a shell at once, while its command still needs the API server to shut down.
        """
        while (exited := os.wait())[0] != self._process.pid:
            pass
        code = os.waitstatus_to_exitcode(exited[1])
        with suppress(ChildProcessError):
            while code == -signal.SIGTERM:
                os.wait()
        self.take_signal(signal.SIGKILL)  # as with a container, no process outlives the first
        return code


def kill_descendants() -> None:
    """Kill all processes of the program, also those that have left its process group."""
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            process.kill()


def exit_with(code: int) -> NoReturn:
    """End this process with an exit code, or by minus a signal."""
    if code < 0:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with suppress(OSError):  # SIGKILL has no handler
            signal.signal(-code, signal.SIG_DFL)
        signal.raise_signal(-code)
    os._exit(code)

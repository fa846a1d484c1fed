"""Runs a user's shell command, such as that of a step `exec`, and keeps its output."""

from __future__ import annotations

import fcntl
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import repeat
from typing import Final

from conclave.cluster.host.log_file import SEARCHED_BYTES_MAX, plain_lines
from conclave.cluster.host.stack_trace import log_excerpt
from conclave.tools.scenario.errors import ExecFailed, ExecKilled, ExecNotRun
from conclave.tools.scenario.plan.step import Shell
from conclave.tools.scenario.plan.variable import for_shell, variables_in
from conclave.tools.settings.shell_command import shell_command
from conclave.tools.terminal.signals import held_signals
from conclave.transport.readable import readable

POLL_S: Final = 0.1
CHUNK_BYTES: Final = 1 << 20
"""The most that a pipe holds."""
OUTPUT_BYTES: Final = 2_000
"""A message has the end of the output, and the panics and exceptions in its last `CHUNK_BYTES`."""
NOT_RUN_CODES: Final = (126, 127)
"""The shell's exit codes for a command that is not executable, or was not found."""


def execute_step(
    step: Shell, environment: Mapping[str, str], timeout_s: float, stopped: Callable[[], bool]
) -> list[str]:
    """Run the command of a step once, as `execute` does."""
    command = shell_command(for_shell(step.command))
    return execute(command, {**environment, **variables_in(step)}, timeout_s, stopped)


def repeat_pauses() -> Iterator[float]:
    """Yield the seconds between the attempts of a command that is repeated."""
    yield from (0.05, 0.1, 0.2)
    yield from repeat(0.25)


def execute(
    command: Sequence[str],
    environment: Mapping[str, str],
    timeout_s: float,
    stopped: Callable[[], bool],
) -> list[str]:
    """Run a command to its end. All that it has started in its process group ends with it.

    The group also ends if this process is killed.

    Returns the lines in the last `SEARCHED_BYTES_MAX` of its output.

    Raises:
        ExecFailed: its exit code was not 0.
        ExecNotRun: it could not be started.
        ExecKilled: it took too long, or `stopped` returned True.
    """
    began_s, output = time.monotonic(), bytearray()
    with ExitStack() as exits:
        with held_signals():
            lifeline = _open_lifeline(exits)
            process = _start(command, environment)
            exits.callback(_end, process)
            for descriptor in lifeline:
                fcntl.fcntl(descriptor, fcntl.F_SETOWN, -process.pid)
        assert process.stdout is not None
        pipe = process.stdout.fileno()
        while process.poll() is None and time.monotonic() < began_s + timeout_s and not stopped():
            _read(process, pipe, output, POLL_S)
        _read(process, pipe, output, 0)  # one read returns all that is left in the pipe
        code = process.poll()
    lines = plain_lines(output.decode(errors="replace"))
    if is_cut := len(output) == SEARCHED_BYTES_MAX:
        del lines[0]  # it may begin within a secret
    if code == 0:
        return lines
    if code is None:
        waited_s = min(timeout_s, round(time.monotonic() - began_s, 1))
        ending = f"killed after {waited_s:g} s"
    else:
        ending = f"exit code {code}" if code > 0 else f"killed by signal {-code}"
    text = _excerpt(bytes(output[-CHUNK_BYTES:]))
    failure = ExecKilled if code is None else ExecNotRun if code in NOT_RUN_CODES else ExecFailed
    raise failure(
        f"{ending}: {text}" if text else ending, ending=ending, output=lines, is_cut=is_cut
    )


def last_line(output: Sequence[str]) -> str:
    """Return the end of the last line that is not blank."""
    return "\n".join(output).strip().rpartition("\n")[2][-OUTPUT_BYTES:]


def _excerpt(output: bytes) -> str:
    end = output[-OUTPUT_BYTES:]
    if len(end) == OUTPUT_BYTES:  # the first line is cut, perhaps within a secret
        end = end.partition(b"\n")[2] or end
    earlier, last = (
        plain_lines(it.decode(errors="replace")) for it in (output.removesuffix(end), end)
    )
    return "\n".join(log_excerpt([*earlier, *last], len(last))).strip()


def _open_lifeline(exits: ExitStack) -> tuple[int, int]:
    """Open a pipe that kills its owner (F_SETOWN) when this process exits.

    When one end closes, the kernel signals the owner of the other end: see fcntl(2). Either end may
    close first. Unlike `die_with_parent`, this reaches a whole process group.
    """
    pipe = os.pipe()
    for descriptor in pipe:
        exits.callback(os.close, descriptor)
        fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(descriptor, fcntl.F_SETFL, os.O_ASYNC)
    return pipe


def _start(command: Sequence[str], environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
    try:
        return subprocess.Popen(
            command,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    except OSError as error:
        raise ExecNotRun(f"cannot run {command[0]}: {error.strerror}") from error


def _end(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    if process.stdout is not None:
        process.stdout.close()


def _read(process: subprocess.Popen[bytes], pipe: int, output: bytearray, wait_s: float) -> None:
    """Append the command's new output to `output`."""
    ready = readable(pipe, timeout_s=wait_s)
    more = os.read(pipe, CHUNK_BYTES) if ready else b""
    if ready and not more:  # it has closed its output
        with suppress(subprocess.TimeoutExpired):
            process.wait(wait_s)
    output += more
    del output[:-SEARCHED_BYTES_MAX]

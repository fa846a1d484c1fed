"""Runs a command of the user in a drill, and keeps the end of its output."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from conclave.cluster.host.log_file import plain_lines
from conclave.node.kernel import readable
from conclave.tools.drill.errors import ExecFailed

POLL_S: Final = 0.1
CHUNK_BYTES: Final = 1 << 20
"""The most that a pipe holds."""
OUTPUT_BYTES: Final = 2_000
"""Only the end of the output is kept."""


def execute(
    command: Sequence[str],
    environment: Mapping[str, str],
    timeout_s: float,
    stopped: Callable[[], bool],
) -> str:
    """Run a command to its end. All that it has started in its process group ends with it.

    Returns the last line of its output.

    Raises:
        ExecFailed: it could not be started, took too long, or its exit code was not 0.
    """
    try:
        process = subprocess.Popen(
            command,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    except OSError as error:
        raise ExecFailed(f"cannot run {command[0]}: {error.strerror}") from error
    deadline_s = time.monotonic() + timeout_s
    output = b""
    try:
        assert process.stdout is not None
        pipe = process.stdout.fileno()
        while process.poll() is None and time.monotonic() < deadline_s and not stopped():
            output = _read(pipe, output, POLL_S)
        output = _read(pipe, output, 0)  # one read returns all that is left in the pipe
        code = process.poll()
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        if process.stdout is not None:
            process.stdout.close()
    if len(output) == OUTPUT_BYTES:  # the first line is cut, perhaps within a secret
        output = output.partition(b"\n")[2] or output
    text = "\n".join(plain_lines(output.decode(errors="replace"))).strip()
    end = f": {text}" if text else ""
    if code is None:
        raise ExecFailed(f"it was killed after {timeout_s:g} s{end}")
    if code:
        raise ExecFailed(f"exit code {code}{end}" if code > 0 else f"signal {-code} ended it{end}")
    return text.rpartition("\n")[2]


def _read(pipe: int, output: bytes, wait_s: float) -> bytes:
    """Return the output with what the command has written since."""
    ready = readable(pipe, timeout_s=wait_s)
    more = os.read(pipe, CHUNK_BYTES) if ready else b""
    if ready and not more:  # it has closed its output
        time.sleep(wait_s)
    return (output + more)[-OUTPUT_BYTES:]

"""Runs commands in /bin/sh, on this machine or on another one."""

from __future__ import annotations

import asyncio
import os
import shlex
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

from conclave import syscalls
from conclave.cluster.host.log_file import last_lines, plain_lines, size_of
from conclave.cluster.process import backup_credentials
from conclave.cluster.process.child import readable, wait_exit
from conclave.cluster.process.password import environment_for

LOCAL = ("/bin/sh", "-c")
COMMAND_S = 30.0
"""Time limit of a command."""
OUTPUT_BYTES_MAX = 4_096
LOG_LINES = 3
"""Lines of the log to quote when a command that writes to the log fails."""


class CommandFailed(Exception):
    """A command failed or hung. The text names it and has its output."""

    def __init__(self, text: str, reason: str, code: int | None = None) -> None:
        super().__init__(f"{text}: {reason}")
        self.reason = reason
        self.code = code
        """The exit code; None = it did not end in time, or could not be run."""


class Shell:
    """A shell, with the directory and the environment of its commands."""

    def __init__(
        self,
        words: Sequence[str] = LOCAL,
        directory: str = "/",
        environment: Mapping[str, str] | None = None,
        password: str | None = None,
    ) -> None:
        """`words` is the command to which each shell text is appended: `/bin/sh -c` or `ssh
        HOST`. With a `password`, even an empty one, `environment_for` chooses the variables."""
        self._password = password
        self._words = words
        self._directory = directory
        self._environment = environment

    async def run(
        self,
        text: str,
        *,
        limit_s: float | None = COMMAND_S,
        log: Path | None = None,
        bytes_max: int = OUTPUT_BYTES_MAX,
        stdin: IO[bytes] | None = None,
        stdout: IO[bytes] | None = None,
        stderr: IO[bytes] | None = None,
    ) -> str:
        """Run a command; returns its output, or the end of a longer one.

        Args:
            limit_s: None = it may take any time. Then it dies with this process.
            log: the file to which this process writes. The command writes there too, also what it
                leaves in the background.
            stdin, stdout, stderr: files for its streams. The output is what does not go there.

        Raises:
            CommandFailed: it failed, or hung.
        """
        before = 0 if log is None else size_of(log)
        process = self.begin(
            text,
            stdin=stdin or subprocess.DEVNULL,
            stdout=stdout or (subprocess.PIPE if log is None else None),
            stderr=stderr or (subprocess.PIPE if stdout else subprocess.STDOUT),
            preexec_fn=syscalls.die_with_parent if limit_s is None else None,
        )
        pipe = process.stdout or process.stderr
        try:
            async with asyncio.timeout(limit_s):
                output = b"" if pipe is None else await _tail(pipe, bytes_max)
                await wait_exit(process.pid)
        except TimeoutError:
            raise CommandFailed(text, f"timed out after {limit_s:g} s") from None
        finally:
            if pipe is not None:
                pipe.close()
            if process.poll() is None:
                end_group(process)
        answer = output.decode(errors="replace").strip()
        if process.returncode:
            lines = last_lines(log, LOG_LINES, after=before) if log else plain_lines(answer)
            reason = "\n".join(lines) or f"exit code {process.returncode}"
            raise CommandFailed(text, reason, process.returncode)
        return answer

    def begin(self, text: str, **options: Any) -> subprocess.Popen[bytes]:
        """Start a command in a session of its own; the options are those of `Popen`.

        Raises:
            CommandFailed: the shell cannot be run.
        """
        given = self._environment
        variables = backup_credentials.inheritable() if given is None else given
        own: dict[str, Any] = {
            "cwd": self._directory,
            "env": variables,
            "stdin": subprocess.DEVNULL,
            "stderr": subprocess.STDOUT,
            "start_new_session": True,
        }
        if self._password is not None:
            own["env"] = environment_for(text, variables, self._password)
        line = for_login_shell(text) if self._words[0] == "ssh" else text
        try:
            return subprocess.Popen([*self._words, line], **own | options)
        except OSError as error:
            raise CommandFailed(self._words[0], str(error.strerror)) from error

    def follow(self, text: str) -> subprocess.Popen[bytes]:
        """Start a command that writes to the output of this process, and dies with it."""
        return self.begin(text, stdout=None, preexec_fn=syscalls.die_with_parent)


def with_sudo(text: str) -> str:
    """Return a command that runs a text as root, and fails instead of asking for a password."""
    return f"sudo -n /bin/sh -c {shlex.quote(text)}"


def for_login_shell(text: str) -> str:
    """Return a line with which any login shell hands a text to a POSIX shell.

    ssh gives its command to the login shell, and sh, tcsh and fish quote differently. All three
    leave octal escapes alone. They also keep the text out of the process list, where a `pkill -f`
    would find it.

    If the login shell is bash, bash runs the text. It runs each POSIX command, and also what the
    user would type there, such as `[[` or `kill -SIGSTOP`. Its `echo` expands escapes, as dash's.
    """
    escaped = "".join(f"\\{byte:03o}" for byte in os.fsencode(text))
    run = 'eval "set --; $(printf "$1")"'
    in_bash = 'case $SHELL in */bash) exec "$SHELL" --norc -O xpg_echo -c "$2" sh "$1"; esac'
    return f"exec /bin/sh -c '{in_bash}; {run}' sh '{escaped}' '{run}'"


def end_group(process: subprocess.Popen[bytes]) -> None:
    """Kill a command and all that it has started, and wait for its exit."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


async def _tail(output: IO[bytes], bytes_max: int) -> bytes:
    """The end of an output, when all has been written."""
    found = b""
    while True:
        await readable(output.fileno())
        content = os.read(output.fileno(), OUTPUT_BYTES_MAX)
        if not content:
            return found
        found = (found + content)[-bytes_max:]

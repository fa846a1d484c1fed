"""The remedy: a shell that undoes a fault if conclave dies or loses its connection.

It is for processes that conclave does not own, such as a container. The shell waits on the machine
of that process, and reads its input from conclave:

1. `arm` starts the shell. The shell prints ARMED after it has parsed the undo command and has
   received a first byte. Only then may the fault begin.
2. `keep` sends KEEP regularly while the fault is to last.
3. `dismiss` sends DISMISS, and the shell ends without the undo.

The shell runs the undo when its input ends, because conclave has died or the connection is lost. It
also does so when the input is silent for `SILENCE_S`.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
from contextlib import suppress

from conclave.cluster.process.child import readable, wait_exit
from conclave.cluster.process.shell import (
    COMMAND_S,
    OUTPUT_BYTES_MAX,
    CommandFailed,
    Shell,
    end_group,
)

SILENCE_S = 60
"""The longest time that a fault lasts after the connection is lost without a sign."""
KEEP_S = SILENCE_S / 4
ATTEMPTS = 15
"""The undo is repeated each second, also after a success: the command that caused the fault may
still be running, such as a stop that gives the process ten seconds."""
ARMED = b"conclave: armed"
KEEP, DISMISS = b"k", b"d"
SCRIPT = """trap '' HUP PIPE
conclave_undo() (
{undo}
)
for program in timeout head sleep; do
command -v $program >/dev/null || {{ echo "command not found on the host: $program"; exit; }}
done
listen() {{ word=$(timeout {silence} head -c 1); [ "$word" = k ]; }}
listen || {{ echo "standard input is not forwarded to commands on the host"; exit; }}
echo; echo conclave: armed
while listen; do :; done
[ "$word" = d ] && exit
exec </dev/null >/dev/null 2>&1
for attempt in {attempts}; do conclave_undo; sleep 1; done"""


class Remedy:
    """The waiting shell for one fault."""

    def __init__(self, shell: Shell, undo: str) -> None:
        self.undo = undo
        self._script = SCRIPT.format(
            silence=SILENCE_S, undo=undo, attempts=" ".join(map(str, range(ATTEMPTS)))
        )
        self._shell = shell
        self._process: subprocess.Popen[bytes] | None = None
        self._input = -1

    async def arm(self) -> None:
        """Return when the shell waits. Only then may the fault begin.

        Raises:
            CommandFailed: it does not wait.
        """
        reader, self._input = os.pipe()
        answers, writer = os.pipe()
        output = b""
        try:
            self._process = self._shell.begin(self._script, stdin=reader, stdout=writer)
            os.close(writer)
            writer = -1
            self._write(KEEP)
            async with asyncio.timeout(COMMAND_S):
                while ARMED not in output.splitlines():
                    await readable(answers)
                    content = os.read(answers, OUTPUT_BYTES_MAX)
                    if not content:
                        reason = output.decode(errors="replace").strip()
                        raise CommandFailed("the fault's undo command", reason or "did not start")
                    output = (output + content)[-OUTPUT_BYTES_MAX:]
        except (TimeoutError, CommandFailed) as error:
            if self._process is not None:
                end_group(self._process)
            self.release()
            if isinstance(error, CommandFailed):
                raise
            reason = f"not armed within {COMMAND_S:g} s"
            raise CommandFailed("the fault's undo command", reason) from None
        finally:
            for descriptor in (reader, answers, writer):
                if descriptor >= 0:
                    os.close(descriptor)

    async def keep(self) -> None:
        """Send KEEP until cancelled. Returns if the shell ends, as after a lost connection."""
        assert self._process is not None
        while self._process.poll() is None:
            self._write(KEEP)
            with suppress(TimeoutError):
                async with asyncio.timeout(KEEP_S):
                    await wait_exit(self._process.pid)

    async def dismiss(self) -> None:
        """End the shell. The fault was undone by other means."""
        self._write(DISMISS)
        self.release()
        assert self._process is not None
        with suppress(TimeoutError):
            async with asyncio.timeout(COMMAND_S):
                await wait_exit(self._process.pid)
                self._process.poll()

    def release(self) -> None:
        """Make the shell run the undo. That takes some seconds, even if this process ends first."""
        if self._input >= 0:
            os.close(self._input)
            self._input = -1

    def _write(self, word: bytes) -> None:
        with suppress(OSError):  # it has ended
            os.write(self._input, word)

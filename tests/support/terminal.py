"""The `conclave` program as it runs in a terminal."""

from __future__ import annotations

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import sys
import termios
from codecs import getincrementaldecoder
from collections.abc import Mapping, Sequence
from contextlib import suppress

from conclave.cluster.host.log_file import plain_line
from tests.support.conclave_process import DEADLINE_S

CONCLAVE = (sys.executable, "-P", "-m", "conclave.tools.cli")
ROWS, COLUMNS = 24, 80


class Terminal:
    """A command on a pseudo-terminal, which is its controlling one: Ctrl-C works."""

    def __init__(
        self,
        *arguments: str,
        command: Sequence[str] = CONCLAVE,
        environment: Mapping[str, str] = os.environ,
    ) -> None:
        self._ours, theirs = pty.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", ROWS, COLUMNS, 0, 0))
        self.process = subprocess.Popen(
            [*command, *arguments],
            env={**environment, "TERM": "xterm"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        )
        os.close(theirs)
        self.seen = ""
        self._decoder = getincrementaldecoder("utf-8")()

    def read_until(self, text: str) -> str:
        """Everything printed so far, once `text` is in it."""
        while text not in self.seen:
            ready, _, _ = select.select([self._ours], [], [], DEADLINE_S)
            assert ready, f"{text!r} is not in {self.seen!r}"
            self.seen += self._take()
        return self.seen

    def read_screen(self, silence_s: float = DEADLINE_S) -> list[str]:
        """The lines that remain after the command's end, without those that it has erased."""
        with suppress(OSError):  # Linux answers EIO once the other side is closed
            while select.select([self._ours], [], [], silence_s)[0]:
                self.seen += self._decoder.decode(os.read(self._ours, 65_536))
        kept = re.sub(r"[^\n]*\n[^\n]*?\x1b\[1A\x1b\[2K", "", self.seen)  # up, and erase that line
        return [plain_line(line) for line in kept.split("\n")[:-1]]

    def _take(self) -> str:
        try:
            content = os.read(self._ours, 65_536)
        except OSError:
            # Linux answers EIO once the other side is closed.
            content = b""
        assert content, f"ended after {self.seen!r}"
        return self._decoder.decode(content)

    def answer(self, text: str) -> None:
        os.write(self._ours, text.encode() + b"\n")

    def interrupt(self) -> None:
        os.write(self._ours, b"\x03")

    def suspend(self) -> None:
        os.write(self._ours, b"\x1a")

    def hang_up(self) -> int:
        """Close the terminal's window, and wait for the end of the command."""
        os.close(self._ours)
        try:
            return self.process.wait(DEADLINE_S)
        finally:
            self.process.kill()

    def close(self) -> int:
        try:
            return self.process.wait(DEADLINE_S)
        finally:
            self.process.kill()
            os.close(self._ours)

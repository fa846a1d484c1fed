"""Runs the commands for one member of an external etcd on its machine.

Unlike an attendant, it undoes nothing when the supervisor ends: a member that was stopped for an
operation must stay down until it has its new store.
"""

from __future__ import annotations

import asyncio
import os
import re
import tarfile
import time
from collections.abc import Awaitable
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any, Final

from conclave.cluster.drivers.machines import scripts
from conclave.cluster.engine.etcd_crash import CRASH_LINES, store_fault
from conclave.cluster.engine.external.machine import Machine
from conclave.cluster.host.log_file import last_lines, plain_lines, size_of
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.model.errors import ClusterError, StartFailed
from conclave.cluster.model.hints import Hint
from conclave.cluster.process.attendant import NO_ANSWER, STOP_S
from conclave.cluster.process.password import erase, masked
from conclave.cluster.process.shell import COMMAND_S, CommandFailed, Shell
from conclave.progress import report

OUTPUT_BYTES_MAX: Final = 1 << 20
EXIT_S: Final = 60.0
"""Time for a member to exit after its `stop` command has returned."""
TRANSFER_IDLE_S: Final = 120.0
"""Time limit of a transfer without progress. It includes the last sync."""
POLL_S: Final = 0.25
LOG_LINES: Final = 5
LINE_LENGTH_MAX: Final = 400
STACK_FRAME: Final = re.compile(r"\.(?:go|s):\d+ \+0x")
CHUNK_BYTES: Final = 1 << 20
DIRECTORIES: Final = (["member", "wal"], ["member", "snap"])
"""Those of a store."""


class Control:
    """One machine. Each method that changes something raises `ClusterError` if it fails."""

    def __init__(self, name: str, machine: Machine, log: Path, password: str, hint: Hint) -> None:
        """`log` takes the output of the `start` command. `hint` is for a failed command."""
        self.name = name
        self.machine = machine
        self._log = log
        self._password = password
        self.hint = hint
        self._shell = Shell(machine.shell, password=password)

    async def ask(self, text: str) -> str:
        """The output of a text that changes nothing."""
        try:
            return await self._run(text)
        except CommandFailed as failure:
            raise self._silence(failure) from None

    async def is_running(self) -> bool:
        try:
            await self._run(self.machine.commands["check"])
        except CommandFailed as failure:
            if failure.code in (None, NO_ANSWER):
                raise self._silence(failure) from None
            return False
        return True

    async def stop(self) -> None:
        """Run `stop` even if there is no process, because its owner may be about to start one."""
        problem = ""
        try:
            stopping = self._run(self.machine.commands["stop"], limit_s=STOP_S)
            await self._reporting(stopping, f"stopping {self.name}")
        except CommandFailed as failure:
            problem = f"its 'stop' command has failed: {self._reason(failure)}"
        end_s = time.monotonic() + EXIT_S
        while await self.is_running():
            if problem or time.monotonic() > end_s:
                problem = problem or f"it still runs {EXIT_S:g} s after its 'stop' command"
                raise ClusterError(f"cannot stop {self.name}: {problem}", hint=self.hint)
            report(f"stopping {self.name}", 0)
            await asyncio.sleep(POLL_S)

    async def start(self) -> None:
        """Run `start`. It writes to a file, which a process in the background may keep open."""
        make_folder(self._log.parent)
        before = size_of(self._log)
        try:
            with self._log.open("ab") as log:
                await self._run(self.machine.commands["start"], stdout=log, stderr=log)
        except CommandFailed as failure:
            lines = last_lines(self._log, LOG_LINES, after=before) or [failure.reason]
            reason = masked("\n".join(lines), self._password)
            raise StartFailed(f"its 'start' command has failed: {reason}", hint=self.hint) from None
        finally:
            erase(self._log, self._password)

    async def log_end(self) -> list[str]:
        """The last lines of the member's log, or else of the output of `start`."""
        lines = last_lines(self._log, LOG_LINES)
        if text := self.machine.commands.get("logs"):
            with suppress(CommandFailed):
                lines = _around_failure(plain_lines(await self._run(text)))
        return [masked(each, self._password)[:LINE_LENGTH_MAX] for each in lines]

    async def store_fault(self) -> str | None:
        """What the member's log says against its store."""
        if text := self.machine.commands.get("logs"):
            with suppress(CommandFailed):
                fault = store_fault(plain_lines(await self._run(text)))
                return masked(fault, self._password) or None
        return None

    async def send(self, store: Path, owner: str) -> None:
        """Copy a local directory `member` beside the machine's own. `owner` is UID:GID."""
        with TemporaryFile(dir=store.parent) as archive:
            packing = asyncio.to_thread(pack, store, archive)
            await self._reporting(packing, f"packing the store of {self.name}")
            text = scripts.receive(self.machine.data_dir, owner)
            await self._transfer(f"send its store to {self.name}", text, archive, stdin=archive)

    async def swap(self, aside: str) -> None:
        """Set the store aside under a name, and put the one of `send` into its place."""
        if await self.is_running():
            raise ClusterError(f"{self.name} was started again by its owner", hint=self.hint)
        try:
            await self._run(scripts.swap(self.machine.data_dir, aside))
        except CommandFailed as failure:
            raise self._failure(f"replace the store of {self.name}", failure) from None

    async def discard(self) -> None:
        """Delete the store of `send`, if the machine responds."""
        with suppress(CommandFailed):
            await self._run(scripts.discard(self.machine.data_dir))

    async def fetch(self, directory: Path) -> None:
        """Copy the machine's store into a local data directory."""
        make_folder(directory)
        directory.chmod(0o700)
        with TemporaryFile(dir=directory) as archive:
            what, text = f"copy the store of {self.name}", scripts.pack(self.machine.data_dir)
            await self._transfer(what, text, archive, stdout=archive)
            try:
                unpacking = asyncio.to_thread(unpack, archive, directory)
                await self._reporting(unpacking, f"unpacking the store of {self.name}")
            except (tarfile.TarError, EOFError) as error:
                hint = "check that the login on its machine prints nothing"
                raise ClusterError(f"cannot {what}: {error}", hint=hint) from error

    async def _transfer(self, what: str, text: str, file: IO[bytes], **stream: IO[bytes]) -> None:
        """The command shares the file's offset, which shows its progress."""
        task = asyncio.ensure_future(self._run(text, limit_s=None, **stream))
        done, moved_s = 0, time.monotonic()
        try:
            while not (await asyncio.wait([task], timeout=POLL_S))[0]:
                if (offset := os.lseek(file.fileno(), 0, os.SEEK_CUR)) > done:
                    done, moved_s = offset, time.monotonic()
                if time.monotonic() - moved_s > TRANSFER_IDLE_S:
                    raise CommandFailed(text, f"no progress for {TRANSFER_IDLE_S:g} s")
                report(f"transferring the store of {self.name}", done >> 20)
            task.result()
        except CommandFailed as failure:
            raise self._failure(what, failure) from None
        finally:
            task.cancel()

    async def _reporting(self, work: Awaitable[object], what: str) -> None:
        """Keep the caller's time limit from expiring during work that has a limit of its own."""
        task = asyncio.ensure_future(work)
        try:
            while not (await asyncio.wait([task], timeout=1.0))[0]:
                report(what, 0)
            task.result()
        finally:
            task.cancel()

    async def _run(self, text: str, *, limit_s: float | None = COMMAND_S, **streams: Any) -> str:
        line = self.machine.command(text)
        return await self._shell.run(line, limit_s=limit_s, bytes_max=OUTPUT_BYTES_MAX, **streams)

    def _reason(self, failure: CommandFailed) -> str:
        """Without the command, which may contain a secret."""
        return masked(failure.reason, self._password)

    def _silence(self, failure: CommandFailed) -> ClusterError:
        return self._failure(f"act on {self.name}: no response via {self.machine.via}", failure)

    def _failure(self, what: str, failure: CommandFailed) -> ClusterError:
        return ClusterError(f"cannot {what}: {self._reason(failure)}", hint=self.hint)


def _around_failure(lines: list[str]) -> list[str]:
    """After a panic, the last lines are only a stack trace."""
    marks = ('"level":"fatal"', '"level":"panic"', "panic: ", "fatal error: ")
    failures = [line for line in lines if any(mark in line for mark in marks)]
    if not failures and any(map(STACK_FRAME.search, lines[-LOG_LINES:])):
        return [f"a stack trace without its cause: let 'logs' print {CRASH_LINES} lines"]
    return failures[-1:] or lines[-LOG_LINES:]


# The archives in which a store travels.


def pack(store: Path, archive: IO[bytes]) -> None:
    """Write the contents of a new directory `member`.

    etcd allocates 64 MB for each WAL file, and those zeros would take longer than the data of a
    small cluster. A new WAL has a few small records, so the first chunk has them all. etcd extends
    the file.
    """
    for log in store.glob("wal/*.wal"):
        os.truncate(log, min(CHUNK_BYTES, log.stat().st_size))
    with tarfile.open(fileobj=archive, mode="w:gz", compresslevel=1) as packed:
        for each in sorted(store.iterdir()):
            packed.add(each, each.name)
    archive.seek(0)


def unpack(archive: IO[bytes], directory: Path) -> None:
    """Fill a data directory. Only regular files of a store are taken, so the archive cannot write
    anywhere else.

    Raises:
        TarError, EOFError: it is not a whole archive.
    """
    archive.seek(0)
    with tarfile.open(fileobj=archive, mode="r:gz") as packed:
        for entry in packed:
            *parents, name = entry.name.split("/")
            content = packed.extractfile(entry) if entry.isfile() else None
            if content and parents in DIRECTORIES:
                directory.joinpath(*parents).mkdir(mode=0o700, parents=True, exist_ok=True)
                _copy_with_holes(content, directory.joinpath(*parents, name))


def _copy_with_holes(content: IO[bytes], path: Path) -> None:
    zeros = bytes(CHUNK_BYTES)
    with path.open("wb") as file:
        while chunk := content.read(CHUNK_BYTES):
            if chunk == zeros:
                file.seek(CHUNK_BYTES, os.SEEK_CUR)
            else:
                file.write(chunk)
        file.truncate()

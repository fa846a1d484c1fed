"""The drills that the dashboard can run: the built-in ones, and those in the user's folder.

The folder comes from `conclave dashboard`, never from the web page. `conclave drill ls` reads the
files, again whenever one was added, changed or removed. The folder may appear later. The page names
a row of this list, so it cannot run anything else.

Drills run commands, and the folder may be in a place that other accounts can write to. So the
owners are checked at each use (`open_trusted`): the folder's here, and those of the files by the
programs that read them.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final

from conclave.cluster.host.ownership import open_trusted

FILES_MAX: Final = 1_000
"""Files of the folder whose changes are noticed."""
Version = tuple[int, ...]
"""Differs after each change of a file, its owner or its mode."""


class DrillList:
    """Lists drills with a separate program, one at a time.

    Args:
        program: the words that run `conclave`; empty = there are no drills.
        directory: the user's working directory. All drills run in it, as they do from the shell.
        folder: the folder of the user's files, relative to it; "" = only built-in drills.
    """

    def __init__(self, program: Sequence[str], directory: str, folder: str) -> None:
        self._program = program
        self.offer(directory, folder)
        self._rows: list[dict[str, Any]] = []
        self._listed: dict[Path, Version] = {}
        """The user's files when `_rows` was made."""
        self.problem: str | None = None
        """Why the last call of `rows` could not use the folder."""
        self._turn = asyncio.Lock()
        self._lister: asyncio.subprocess.Process | None = None

    def offer(self, directory: str, folder: str) -> None:
        """Change the folder."""
        self._directory = Path(directory)
        self._folder = folder

    @property
    def folder(self) -> Path | None:
        """The folder of the user's files; None = only built-in drills are offered."""
        return self._directory / self._folder if self._folder else None

    async def rows(self) -> list[dict[str, Any]]:
        """The drills, with `name`, `title`, and `own_cluster` if they start one. Those of the
        user have a `file`, and an `error` if it is no drill."""
        if not self._program:
            return []
        async with self._turn:  # a page asks again before the program has answered
            files = self._files()
            if not self._rows or files != self._listed:
                self._rows, self._listed = await self._list(own=bool(files)), files
        return self._rows

    def close(self) -> None:
        """Kill a `conclave drill ls` that still runs."""
        if self._lister is not None:
            with suppress(ProcessLookupError):
                self._lister.kill()

    @contextmanager
    def directory(self) -> Iterator[Path]:
        """The working directory of drills; `/` if it was deleted, or belongs to another account."""
        try:
            held = open_trusted(self._directory)
        except OSError:
            yield Path("/")
            return
        try:
            yield Path(f"/proc/self/fd/{held}")  # it cannot be replaced before the program starts
        finally:
            os.close(held)

    def _files(self) -> dict[Path, Version]:
        """The user's files; none if the folder does not exist, or another account can change it."""
        self.problem = None
        if (folder := self.folder) is None:
            return {}
        try:
            os.close(open_trusted(folder))
            if not Path(self._folder).is_absolute():  # the programs find it from there
                os.close(open_trusted(self._directory))
            return {path: _version_of(path) for path in islice(folder.iterdir(), FILES_MAX)}
        except FileNotFoundError:
            return {}
        except OSError as error:
            self.problem = f"{error.filename or folder}: {error.strerror}"
            return {}

    async def _list(self, *, own: bool) -> list[dict[str, Any]]:
        options = ["--found", "--", self._folder] if own else []
        with self.directory() as directory:
            self._lister = lister = await asyncio.create_subprocess_exec(
                *[*self._program, "drill", "ls", "--json", *options],
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.PIPE,
                cwd=directory,
            )
        content, _ = await lister.communicate()
        drills = json.loads(content)["drills"] if lister.returncode == 0 else []
        # Without a folder, the program also lists ./drills, which was not offered.
        return [drill for drill in drills if own or "file" not in drill]


def _version_of(path: Path) -> Version:
    """The version of a file, or of the target of a link; () = there is no such file."""
    try:
        found = path.stat()
    except OSError:
        return ()
    return found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns

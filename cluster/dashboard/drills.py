"""Runs drills (planned series of faults) for the dashboard's web page, and lists their reports.

    GET  /drills                      {"drills", "running", "reports", "older_reports"}
    POST /drills  {"name", "seed"?}   start a drill of the list, by `file` or `name`; one at a time
    POST /drills/stop                 stop it, which undoes its faults
    GET  /drills/reports/RUN/FILE     report.html, report.json, …

A drill runs as the same program that a user would call. Its output is kept as printed. Errors are
sent to the page and never affect the supervisor.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.dashboard.drill_list import DrillList
from conclave.cluster.dashboard.reports import Reports
from conclave.cluster.management.boundary import Boundary, decode, send_json
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.hints import command
from conclave.cluster.process import backup_credentials
from conclave.transport.http1 import Request, Responder

LINE_BYTES_MAX: Final = 1 << 20
LINES_MAX: Final = 500


class DrillRequest(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The drill to run."""

    name: str
    seed: int | None = None


class Drills:
    """The drills of one cluster.

    Args:
        program: the words that run `conclave`. Its modules do not belong into a supervisor.
        root: folder of the reports, with one folder per run.
        directory, folder: where the user's own drills are, as for `DrillList`.
    """

    def __init__(
        self,
        program: Sequence[str],
        boundary: Boundary,
        root: Path,
        directory: str = "/",
        folder: str = "",
    ) -> None:
        self._program = program
        self.list = DrillList(program, directory, folder)
        self._boundary = boundary
        self._root = root
        self._reports = Reports(root)
        self._beginning = asyncio.Lock()
        self._name = ""
        self._lines: deque[str] = deque(maxlen=LINES_MAX)
        self._lines_read = 0
        self._process: asyncio.subprocess.Process | None = None
        self._exit_code: int | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def handle(self, request: Request, response: Responder) -> None:
        """Answer one request."""
        self._spawn(self._answer(request, response))

    def close(self) -> None:
        """Stop the running drill."""
        self._stop_drill()
        self.list.close()

    def _stop_drill(self) -> None:
        """Stop the running drill, which undoes its faults. If it cannot, its guardian process does.

        SIGTERM, not SIGINT: a program that a script started in the background ignores SIGINT.
        """
        if self._process is not None:
            with suppress(ProcessLookupError):
                self._process.terminate()

    async def _answer(self, request: Request, response: Responder) -> None:
        try:
            match request.method, request.path:
                case "GET", "/drills":
                    send_json(response, 200, await self._document())
                case "POST", "/drills":
                    await self._start_drill(request.body)
                    send_json(response, 200, await self._document())
                case "POST", "/drills/stop":
                    self._stop_drill()
                    send_json(response, 200, await self._document())
                case "GET", path if path.startswith("/drills/reports/"):
                    kind, content = self._reports.read(path.removeprefix("/drills/reports/"))
                    response.respond(200, [("content-type", kind)], content)
                case _:
                    raise BadRequest(f"{request.method} {request.path} does not exist")
        except ClusterError as error:
            self._boundary.send_error(response, error)
        except Exception as error:  # a report was modified, or a program deleted
            self._boundary.send_error(response, ClusterError(f"{type(error).__name__}: {error}"))

    async def _document(self) -> dict[str, Any]:
        drills = await self.list.rows()
        running = None
        if self._name:
            running = {
                "name": self._name,
                "lines": list(self._lines),
                "earlier_lines": self._lines_read - len(self._lines),
                "exit_code": self._exit_code,
                "over": self._process is None,
            }
        reports = await asyncio.to_thread(self._reports.newest)
        older = self._reports.older
        return {"drills": drills, "running": running, "reports": reports, "older_reports": older}

    async def _start_drill(self, body: bytes) -> None:
        """Start a drill.

        Raises:
            BadRequest: the list has no such drill.
            Conflict: a drill is running.
        """
        wanted = decode(body, DrillRequest, "the drill request")
        drills = {drill.get("file", drill["name"]): drill for drill in await self.list.rows()}
        if wanted.name not in drills:
            raise BadRequest(f"drill {wanted.name!r} not found", hint=command("drill.ls"))
        if mistake := drills[wanted.name].get("error"):
            raise BadRequest(mistake, hint=command("drill.ls"))
        seed = [] if wanted.seed is None else ["--seed", str(wanted.seed)]
        found = ["--found"] if "file" in drills[wanted.name] else []
        options = [
            "--cluster",
            self._boundary.cluster,
            "--report-dir",
            str(self._root),
            *seed,
            *found,
        ]
        async with self._beginning:
            if self._process is not None:
                raise Conflict(f"drill {self._name} is still running")
            with self.list.directory() as directory:
                self._process = await asyncio.create_subprocess_exec(
                    *[*self._program, "drill", "run", *options, "--", wanted.name],
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=asyncio.subprocess.PIPE,
                    stderr=asyncio.subprocess.STDOUT,
                    cwd=directory,
                    env={**backup_credentials.inheritable(), "NO_COLOR": "1"},
                    limit=LINE_BYTES_MAX,
                )
        self._name, self._exit_code = wanted.name, None
        self._lines.clear()
        self._lines_read = 0
        self._spawn(self._read_output(self._process))

    async def _read_output(self, process: asyncio.subprocess.Process) -> None:
        assert process.stdout is not None
        while True:
            try:
                line = await process.stdout.readline()
            except ValueError:  # longer than any line of a drill
                line = b"(a part of a line of more than 1 MiB is left out)"
            if not line:
                break
            self._lines.append(line.decode(errors="replace").rstrip())
            self._lines_read += 1
        self._exit_code = await process.wait()
        self._process = None

    def _spawn(self, work: Any) -> None:
        task: asyncio.Task[None] = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

"""Runs drills (planned series of faults) for the dashboard's web page, and lists their reports.

    GET  /drills                      the drills, their folder, the last run, and the reports
    POST /drills  {"name", "seed"?}   start a drill of the list, by `file` or `name`; one at a time
    POST /drills/stop                 stop it, which undoes its faults; may be repeated
    GET  /drills/reports/RUN/FILE     report.html, report.json, …

A drill runs as the same program that a user would call. Its output is kept as printed. Errors are
sent to the page and never affect the supervisor.
"""

from __future__ import annotations

import asyncio
import signal
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, Literal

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
START_S: Final = 10.0
"""A stop waits this long for the first line of a drill, before which it cannot leave a report."""
STOP_S: Final = 300.0
"""A stopped drill has this long to undo its faults and to write its report."""
STOPPED: Final = frozenset(
    code
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    for code in (-number, 128 + number)
)
"""The exit codes after a signal that asks a program to end."""


class DrillRequest(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """The drill to run."""

    name: str
    seed: int | None = None


@dataclass
class Run:
    """A drill that the page has started.

    running ──► finished
       └──► stopping ──► stopped
    """

    name: str
    own_cluster: bool
    process: asyncio.subprocess.Process
    state: Literal["running", "stopping", "stopped", "finished"] = "running"
    report: str | None = None
    """The folder of its report; None = it has left none so far."""
    lines: deque[str] = field(default_factory=lambda: deque(maxlen=LINES_MAX))
    lines_read: int = 0
    is_terminated: bool = False

    @property
    def is_over(self) -> bool:
        """Whether the program has exited, and its report is known."""
        return self.state in ("stopped", "finished")

    def stop(self) -> None:
        """Terminate the drill as soon as it can leave a report."""
        if self.state == "running" and self.process.returncode is None:
            self.state = "stopping"
            asyncio.get_running_loop().call_later(0 if self.lines else START_S, self.terminate)

    def terminate(self) -> None:
        """Ask the drill to undo its faults. If it has to be killed, its guardian process does that.

        It gets one signal only, because a second one would make it exit without a report. SIGTERM,
        not SIGINT: a program that a script started in the background ignores SIGINT.
        """
        if not self.is_terminated:
            self.is_terminated = True
            self._send(signal.SIGTERM)
            asyncio.get_running_loop().call_later(STOP_S, self._send, signal.SIGKILL)

    def _send(self, number: int) -> None:
        with suppress(ProcessLookupError):
            self.process.send_signal(number)

    async def read_output(self) -> None:
        """Keep the last lines, until the output ends."""
        assert self.process.stdout is not None
        while True:
            try:
                line = await self.process.stdout.readline()
            except ValueError:  # longer than any line of a drill
                line = b"(a part of a line of more than 1 MiB is left out)"
            if not line:
                return
            self.lines.append(line.decode(errors="replace").rstrip())
            self.lines_read += 1
            if self.state == "stopping":
                self.terminate()

    def document(self) -> dict[str, Any]:
        """The run for the page."""
        return {
            "name": self.name,
            "own_cluster": self.own_cluster,
            "state": self.state,
            "report": self.report,
            "lines": list(self.lines),
            "earlier_lines": self.lines_read - len(self.lines),
        }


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
        self._run: Run | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def handle(self, request: Request, response: Responder) -> None:
        """Answer one request."""
        self._spawn(self._answer(request, response))

    def close(self) -> None:
        """Stop the running drill."""
        if self._run is not None and not self._run.is_over:
            self._run.terminate()
        self.list.close()

    async def _answer(self, request: Request, response: Responder) -> None:
        try:
            match request.method, request.path:
                case "GET", "/drills":
                    send_json(response, 200, await self._document())
                case "POST", "/drills":
                    await self._start_drill(request.body)
                    send_json(response, 200, await self._document())
                case "POST", "/drills/stop":
                    if self._run is not None:
                        self._run.stop()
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
        running = self._run.document() if self._run else None
        reports = await asyncio.to_thread(self._reports.newest)
        return {
            "cluster": self._boundary.cluster,
            "drills": drills,
            "folder": str(self.list.folder) if self.list.folder else None,
            "folder_problem": self.list.problem,
            "running": running,
            "reports": reports,
            "older_reports": self._reports.older,
        }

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
        drill = drills[wanted.name]
        if mistake := drill.get("error"):
            raise BadRequest(mistake, hint=command("drill.ls"))
        seed = [] if wanted.seed is None else ["--seed", str(wanted.seed)]
        found = ["--found"] if "file" in drill else []
        own = ["--own"] if drill.get("own_cluster") else []  # as the page has announced
        options = [
            "--cluster",
            self._boundary.cluster,
            "--report-dir",
            str(self._root),
            *seed,
            *found,
            *own,
        ]
        async with self._beginning:
            if self._run is not None and not self._run.is_over:
                raise Conflict(f"drill {self._run.name} is still running")
            earlier = self._reports.runs()
            with self.list.directory() as directory:
                process = await asyncio.create_subprocess_exec(
                    *[*self._program, "drill", "run", *options, "--", wanted.name],
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=asyncio.subprocess.PIPE,
                    stderr=asyncio.subprocess.STDOUT,
                    cwd=directory,
                    env={**backup_credentials.inheritable(), "NO_COLOR": "1"},
                    limit=LINE_BYTES_MAX,
                )
            self._run = Run(wanted.name, bool(own), process)
            self._spawn(self._follow(self._run, drill["name"], earlier))

    async def _follow(self, run: Run, name: str, earlier: set[str]) -> None:
        """Wait for the end of a run. Its report has the drill's name, and is not an earlier one."""
        await run.read_output()
        code = await run.process.wait()
        try:
            reports = await asyncio.to_thread(self._reports.newest)
            new = (row for row in reports if row["run"] not in earlier and row["name"] == name)
            run.report = next((row["run"] for row in new), None)
        finally:
            run.state = "stopped" if run.state == "stopping" or code in STOPPED else "finished"

    def _spawn(self, work: Any) -> None:
        task: asyncio.Task[None] = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

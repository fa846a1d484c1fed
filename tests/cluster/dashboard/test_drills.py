"""Drills that the dashboard starts. One runs at a time, and its errors do not affect the
supervisor."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.dashboard.drills import Drills
from conclave.cluster.management.boundary import Boundary
from conclave.tools.own_program import conclave_command
from conclave.transport.http1 import Http1Protocol

DEADLINE_S = 60.0
CONCLAVE = conclave_command()
PROGRAM = """
import json, sys, time
if sys.argv[1:3] == ["drill", "ls"]:
    print(json.dumps({"drills": [{"name": "x"}]}))
else:
    print("y" * 2_000_000)
    print("runs", flush=True)
    time.sleep(60)
"""
SLOW_TO_STOP = """
import json, os, pathlib, signal, sys, time
if sys.argv[1:3] == ["drill", "ls"]:
    print(json.dumps({"drills": [{"name": "x"}]}))
    sys.exit()
while not os.path.exists("imported"):
    time.sleep(0.01)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("runs", flush=True)
signal.sigwait([signal.SIGTERM])
signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
print("undoes", flush=True)
while not os.path.exists("undone"):
    time.sleep(0.01)
os.mkdir("1-x")
pathlib.Path("1-x/report.json").write_text('{"name": "x"}')
sys.exit(143)
"""
"""A signal before its first line, or a second one, ends it without a report."""
Ask = Callable[..., Awaitable[tuple[int, Any]]]
"""Verb, path, body."""


def run(
    root: Path,
    scenario: Callable[[Ask], Awaitable[None]],
    folder: str = "",
    program: Sequence[str] = CONCLAVE,
) -> None:
    """Run a scenario against drills behind a port; an exception that escapes fails it."""
    escaped: list[dict[str, Any]] = []

    async def main() -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, context: escaped.append(context))
        behind = Drills(program, Boundary("name"), root, str(root), folder)
        server = await loop.create_server(lambda: Http1Protocol(behind.handle), "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]

        async def ask(method: str, path: str, body: object = None) -> tuple[int, Any]:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            content = json.dumps(body).encode()
            head = f"{method} {path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n"
            writer.write(f"{head}content-length: {len(content)}\r\n\r\n".encode() + content)
            answer = await reader.read()
            writer.close()
            lines, _, document = answer.partition(b"\r\n\r\n")
            return int(lines.split()[1]), json.loads(document)

        try:
            async with asyncio.timeout(DEADLINE_S):
                await scenario(ask)
        finally:
            behind.close()
            await asyncio.gather(*behind._tasks)
            server.close()

    asyncio.run(main())
    assert escaped == []


def test_one_runs_at_a_time(tmp_path: Path) -> None:
    async def scenario(ask: Ask) -> None:
        answers = await asyncio.gather(*(ask("POST", "/drills", {"name": "x"}) for _ in range(4)))
        assert sorted(status for status, _ in answers) == [200, 409, 409, 409]
        while (await ask("GET", "/drills"))[1]["running"]["lines"][-1:] != ["runs"]:
            await asyncio.sleep(0.01)  # the line before it was longer than any may be

    run(tmp_path, scenario, program=(sys.executable, "-c", PROGRAM))


def test_drill_is_stopped_also_where_sigint_is_ignored(tmp_path: Path) -> None:
    """A process that a script starts in the background ignores it."""

    async def scenario(ask: Ask) -> None:
        await ask("POST", "/drills", {"name": "x"})
        await ask("POST", "/drills/stop")
        while (await ask("GET", "/drills"))[1]["running"]["state"] != "stopped":
            await asyncio.sleep(0.01)

    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        run(tmp_path, scenario, program=(sys.executable, "-c", PROGRAM))
    finally:
        signal.signal(signal.SIGINT, before)


def test_early_and_second_stop_let_the_drill_write_its_report(tmp_path: Path) -> None:
    (tmp_path / "2-x").mkdir()
    (tmp_path / "2-x" / "report.json").write_text('{"name": "x"}')

    async def scenario(ask: Ask) -> None:
        async def running(method: str = "GET", path: str = "/drills") -> dict[str, Any]:
            found: dict[str, Any] = (await ask(method, path))[1]["running"]
            return found

        await ask("POST", "/drills", {"name": "x"})
        assert (await running("POST", "/drills/stop"))["state"] == "stopping"
        (tmp_path / "imported").touch()
        while "undoes" not in (await running())["lines"]:
            await asyncio.sleep(0.01)
        assert (await running("POST", "/drills/stop"))["state"] == "stopping"
        assert (await ask("POST", "/drills", {"name": "x"}))[0] == 409
        (tmp_path / "undone").touch()
        while (ended := await running())["state"] == "stopping":
            await asyncio.sleep(0.01)

        assert (ended["state"], ended["report"]) == ("stopped", "1-x")

    run(tmp_path, scenario, program=(sys.executable, "-c", SLOW_TO_STOP))


def test_list_follows_the_folder_and_the_targets_of_its_links(tmp_path: Path) -> None:
    folder, target = tmp_path / "drills", tmp_path / "target.yaml"

    async def scenario(ask: Ask) -> None:
        async def own() -> list[tuple[str, bool]]:
            rows = (await ask("GET", "/drills"))[1]["drills"]
            return [(row["name"], row.get("own_cluster", False)) for row in rows if "file" in row]

        assert await own() == []
        folder.mkdir()
        target.write_text("name: first\nsteps: heal")
        (folder / "link.yaml").symlink_to(target)
        assert await own() == [("first", False)]
        target.write_text("name: second\nsteps: compact")  # which the running cluster is spared
        assert await own() == [("second", True)]

        folder.chmod(0o777)
        assert await own() == []
        assert "world-writable" in (await ask("GET", "/drills"))[1]["folder_problem"]

    run(tmp_path, scenario, "drills")


def test_list_under_way_ends_with_the_cluster(tmp_path: Path) -> None:
    begun = tmp_path / "begun"
    program = f"import time; open({str(begun)!r}, 'w'); time.sleep(3600)"
    asking: list[asyncio.Future[Any]] = []

    async def scenario(ask: Ask) -> None:
        asking.append(asyncio.ensure_future(ask("GET", "/drills")))
        while not begun.exists():
            await asyncio.sleep(0.01)

    run(tmp_path, scenario, program=(sys.executable, "-c", program))

    assert asking


def test_missing_program_is_reported(tmp_path: Path) -> None:
    async def scenario(ask: Ask) -> None:
        status, document = await ask("GET", "/drills")
        assert status == 500
        assert "/no/such/python" in document["error"]["message"]

    run(tmp_path, scenario, program=("/no/such/python",))


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_drill_of_another_account_is_not_run(tmp_path: Path) -> None:
    folder = tmp_path / "drills"
    folder.mkdir()
    for name in ("theirs", "mine"):
        (folder / f"{name}.yaml").write_text("steps: heal")
    os.chown(folder / "theirs.yaml", 4242, 4242)

    async def scenario(ask: Ask) -> None:
        _, document = await ask("GET", "/drills")
        rows = {drill["name"]: drill for drill in document["drills"] if "file" in drill}
        assert rows.keys() == {"mine", "theirs"}
        assert "error" not in rows["mine"]
        assert "it belongs to uid 4242" in rows["theirs"]["error"]
        status, refused = await ask("POST", "/drills", {"name": "drills/theirs.yaml"})
        assert (status, "it belongs to" in refused["error"]["message"]) == (400, True)

        os.chown(folder, 4242, 4242)  # deleted, and made again by another account
        _, document = await ask("GET", "/drills")
        assert document["drills"]
        assert not [drill for drill in document["drills"] if "file" in drill]

    run(tmp_path, scenario, "drills")


def test_invalid_report_is_left_out(tmp_path: Path) -> None:
    for run_name, content in (("1", '{"name": "x"}'), ("2", "[]"), ("3", "{")):
        (tmp_path / run_name).mkdir()
        (tmp_path / run_name / "report.json").write_text(content)

    async def scenario(ask: Ask) -> None:
        for _ in range(2):
            _, document = await ask("GET", "/drills")
            assert [(one["run"], one["name"]) for one in document["reports"]] == [("1", "x")]

    run(tmp_path, scenario)


def test_launcher_that_names_no_program_leaves_no_drills(tmp_path: Path) -> None:
    async def scenario(ask: Ask) -> None:
        assert (await ask("GET", "/drills"))[1]["drills"] == []
        assert (await ask("POST", "/drills", {"name": "leader-kill"}))[0] == 400

    run(tmp_path, scenario, program=())

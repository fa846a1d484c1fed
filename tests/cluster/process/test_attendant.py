"""The attendant of an outside process, with a real zygote and a program that shell commands
control."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec
import psutil
import pytest

from conclave.cluster.process.attendant import ARM, REPLACED, START, Outside, OutsideOrder, enter
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.zygote import Zygote
from tests.support.process_end import end_all

PATIENCE_S = 30.0
Report = dict[str, Any]


@pytest.fixture(scope="module")
def zygote() -> Iterator[Zygote]:
    made = Zygote(["conclave.cluster.process.attendant"])
    made.start()
    yield made
    made.stop()


class Program:
    """A program that a shell has started, not conclave. It has a file with its process ID."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.outside = Outside(
            check="grep -qs '^State:.[^ZX]' /proc/$(cat pid)/status && cat pid",
            start="setsid sleep 300 & echo $! >new; mv new pid; echo started",
            stop="kill $(cat pid)",
            kill="kill -{signal} $(cat pid)",
            pause="kill -STOP $(cat pid)",
            resume="kill -CONT $(cat pid)",
        )
        self.run(self.outside.start)

    def run(self, text: str) -> None:
        assert os.system(f"cd {self.folder}; {text} >>begun 2>&1") == 0

    @property
    def pid(self) -> int:
        return int((self.folder / "pid").read_text())

    @property
    def state(self) -> str:
        """S = runs, T = paused, "" = ended. A signal takes effect shortly after it is sent."""
        with suppress(OSError):
            found = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()[0]
            return {"Z": "", "X": "", "T": "T"}.get(found, "S")
        return ""


@pytest.fixture
def program(tmp_path: Path) -> Iterator[Program]:
    yield Program(tmp_path)
    # A remedy repeats its undo, so it would start the program again.
    while left := [p for p in psutil.process_iter(["cwd"]) if p.info["cwd"] == str(tmp_path)]:
        end_all(left)


class Attended:
    """The supervisor's side."""

    def __init__(self, child: ChildProcess) -> None:
        self.child = child
        self._reports = list[Report]()

    async def order(self, number: int) -> str:
        """Returns the error, "" = obeyed."""
        os.write(self.child._lifeline, bytes([number]))
        return str((await self.report("obeyed", signal=number))["error"])

    async def report(self, event: str, **facts: object) -> Report:
        """The next report of this kind; earlier ones are kept."""
        while True:
            for report in self._reports:
                if {"event": event, **facts}.items() <= report.items():
                    self._reports.remove(report)
                    return report
            await asyncio.wait_for(self.child.report_ready(), PATIENCE_S)
            found = self.child.read_reports()
            assert found is not None, f"ended without {event}"
            self._reports += found


@asynccontextmanager
async def attended(
    zygote: Zygote, program: Program, outside: Outside | None = None
) -> AsyncIterator[Attended]:
    """An attendant. At the end it has left."""
    order = OutsideOrder(
        "shop",
        outside or program.outside,
        str(program.folder),
        dict(os.environ),
        str(program.folder / "log"),
    )
    child = ChildProcess(zygote.fork("shop", enter, msgspec.msgpack.encode(order)))
    try:
        yield Attended(child)
    finally:
        child.close_lifeline()
        await asyncio.wait_for(child.ended(), PATIENCE_S)
        child.close()


async def until(true: Callable[[], bool]) -> None:
    async with asyncio.timeout(PATIENCE_S):
        while not true():
            await asyncio.sleep(0.01)


def test_attendant_finds_a_running_process_and_leaves_it(zygote: Zygote, program: Program) -> None:
    pid = program.pid

    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            assert await shop.order(START) == ""
            assert (await shop.report("spawned"))["pid"] == pid

    asyncio.run(scenario())
    assert (program.pid, program.state) == (pid, "S")


def test_attendant_does_not_start_what_it_has_never_seen(zygote: Zygote, program: Program) -> None:
    os.kill(program.pid, signal.SIGKILL)

    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            assert "is not running" in await shop.order(START)
            assert "is not running" in (await shop.report("ended"))["reason"]

    asyncio.run(scenario())
    assert not program.state


def test_armed_undo_changes_nothing_until_the_signal(zygote: Zygote, program: Program) -> None:
    pid = program.pid

    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            await shop.order(START)
            assert await shop.order(ARM + signal.SIGKILL) == ""
            assert (program.pid, program.state) == (pid, "S")
            assert await shop.order(signal.SIGKILL) == ""

    asyncio.run(scenario())
    assert (program.pid != pid, program.state) == (True, "S")


def test_signal_without_an_undo_is_refused_before_it_is_sent(
    zygote: Zygote, program: Program
) -> None:
    outside = msgspec.structs.replace(program.outside, resume="")

    async def scenario() -> None:
        async with attended(zygote, program, outside) as shop:
            await shop.order(START)
            assert "cannot resume the process" in await shop.order(ARM + signal.SIGSTOP)

    asyncio.run(scenario())
    assert program.state == "S"


def test_attendant_pauses_and_resumes(zygote: Zygote, program: Program) -> None:
    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            await shop.order(START)
            assert await shop.order(signal.SIGSTOP) == ""
            await until(lambda: program.state == "T")
            assert await shop.order(signal.SIGCONT) == ""
            await until(lambda: program.state == "S")

    asyncio.run(scenario())


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGUSR1])
def test_attendant_ends_a_process_and_starts_it(
    zygote: Zygote, program: Program, number: signal.Signals
) -> None:
    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            await shop.order(START)
            await shop.report("spawned")
            assert await shop.order(number) == ""
            assert (await shop.report("ended"))["status"] == -number
            assert await shop.order(START) == ""
            assert (await shop.report("spawned"))["pid"] == program.pid
        await until(lambda: program.state == "S")

    asyncio.run(scenario())


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP])
def test_attendant_undoes_faults_when_it_leaves(
    zygote: Zygote, program: Program, number: signal.Signals
) -> None:
    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            await shop.order(START)
            assert await shop.order(number) == ""
            await until(lambda: program.state != "S")

    asyncio.run(scenario())
    asyncio.run(until(lambda: program.state == "S"))


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_remedy_undoes_faults_of_a_dead_attendant(
    zygote: Zygote, program: Program, number: signal.Signals
) -> None:
    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            await shop.order(START)
            assert await shop.order(number) == ""
            await until(lambda: program.state != "S")
            (attendant,) = psutil.Process(shop.child.pid).children()
            attendant.kill()
            await until(lambda: program.state == "S")

    asyncio.run(scenario())


def test_no_fault_begins_where_its_undo_cannot_wait(zygote: Zygote, program: Program) -> None:
    outside = msgspec.structs.replace(
        program.outside,
        shell=("/bin/sh", "-c", 'timeout() { exit 9; }; command() { false; }; eval "$0"'),
    )

    async def scenario() -> None:
        async with attended(zygote, program, outside) as shop:
            await shop.order(START)
            assert "not found on the host: timeout" in await shop.order(signal.SIGSTOP)

    asyncio.run(scenario())
    assert program.state == "S"


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"shell": ("/bin/sh", "-c", 'exec </dev/null; eval "$0"')}, "input is not forwarded"),
        ({"resume": "if kill -CONT $(cat pid)"}, "yntax error"),
    ],
    ids=["no input, as with ssh -n", "undo is no command"],
)
def test_remedy_is_not_armed_without_proof(
    zygote: Zygote, program: Program, changes: dict[str, Any], reason: str
) -> None:
    outside = msgspec.structs.replace(program.outside, **changes)

    async def scenario() -> None:
        async with attended(zygote, program, outside) as shop:
            await shop.order(START)
            assert reason in await shop.order(signal.SIGSTOP)

    asyncio.run(scenario())
    assert program.state == "S"


def test_process_has_ended_when_the_check_prints_another_one(
    zygote: Zygote, program: Program
) -> None:
    restart = f"old=$(cat pid); {{ {program.outside.start}; }} >/dev/null 2>&1; kill -KILL $old"
    outside = msgspec.structs.replace(program.outside, kill=restart)

    async def scenario() -> None:
        async with attended(zygote, program, outside) as shop:
            await shop.order(START)
            assert await shop.order(signal.SIGKILL) == ""
            assert (await shop.report("ended"))["status"] == -signal.SIGKILL
            await shop.report("returned")

    asyncio.run(scenario())


def test_process_has_ended_when_the_supervisor_has_seen_another_one(
    zygote: Zygote, program: Program
) -> None:
    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            await shop.order(START)
            shop.child.forward(REPLACED)
            await shop.report("ended")
            await shop.report("returned")

    asyncio.run(scenario())


def test_attendant_tells_that_a_process_returns_by_itself(zygote: Zygote, program: Program) -> None:
    async def scenario() -> None:
        async with attended(zygote, program) as shop:
            await shop.order(START)
            os.kill(program.pid, signal.SIGKILL)
            await shop.report("ended")
            program.run(program.outside.start)
            await shop.report("returned")

    asyncio.run(scenario())


def test_attendant_names_the_command_that_fails(zygote: Zygote, program: Program) -> None:
    outside = msgspec.structs.replace(
        program.outside, pause="echo no such cgroup >&2; exit 3", kill="", reason="it is precious"
    )

    async def scenario() -> None:
        async with attended(zygote, program, outside) as shop:
            await shop.order(START)
            error = await shop.order(signal.SIGSTOP)
            assert error == "echo no such cgroup >&2; exit 3: no such cgroup"
            assert await shop.order(signal.SIGKILL) == "cannot kill the process: it is precious"

    asyncio.run(scenario())
    assert program.state == "S"


def test_attendant_refuses_a_fault_that_it_could_not_undo(zygote: Zygote, program: Program) -> None:
    outside = msgspec.structs.replace(program.outside, start="", reason="its engine deletes it")

    async def scenario() -> None:
        async with attended(zygote, program, outside) as shop:
            await shop.order(START)
            assert (
                await shop.order(signal.SIGTERM)
                == "cannot start the process: its engine deletes it"
            )

    asyncio.run(scenario())
    assert program.state == "S"


def test_log_has_what_the_process_prints_from_now_on(zygote: Zygote, program: Program) -> None:
    said = program.folder / "said"
    said.write_text("earlier\n")
    outside = msgspec.structs.replace(
        program.outside, logs="exec tail -n 0 -f said", wait="tail -f /dev/null --pid $(cat pid)"
    )

    async def scenario() -> None:
        async with attended(zygote, program, outside) as shop:
            await shop.order(START)
            log = program.folder / "log"

            def grown() -> bool:
                with said.open("a") as file:
                    file.write("now\n")
                return "now" in log.read_text()

            await until(grown)
            assert "earlier" not in log.read_text()

    asyncio.run(scenario())

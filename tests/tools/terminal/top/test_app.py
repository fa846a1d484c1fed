"""`conclave top` over a real supervisor: what is seen, and what the keys do."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from textual.pilot import Pilot
from textual.widgets import DataTable, RichLog, Static

from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.tools.terminal.top.app import Top
from conclave.tools.terminal.top.dialog import Help, NodeLog, Question
from tests.support.cluster_daemon import Daemon
from tests.support.terminal import Terminal

PATIENCE_S = 20.0
LOOK_S = 0.05


@pytest.fixture(scope="module")
def daemon(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("top"), nodes=3) as running:
        yield running


@asynccontextmanager
async def opened(daemon: Daemon, *, read_only: bool = False) -> AsyncIterator[Pilot[None]]:
    """The screen of a small terminal, once it shows the nodes."""
    app = Top(daemon.client, refresh_ms=250, read_only=read_only)
    async with app.run_test(size=(80, 24)) as pilot:
        await until(pilot, lambda: cell(pilot, 0, 0) == "n1")
        yield pilot


async def until(pilot: Pilot[None], holds: Callable[[], bool]) -> None:
    async with asyncio.timeout(PATIENCE_S):
        while not holds():
            await pilot.pause(LOOK_S)


def cell(pilot: Pilot[None], row: int, column: int, table: str = "#nodes") -> str:
    found = pilot.app.query_one(table, DataTable)
    return str(found.get_row_at(row)[column]) if found.row_count > row else ""


@pytest.mark.parametrize("key", ["q", "ctrl+c"])
def test_either_key_leaves(daemon: Daemon, key: str) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            await pilot.press(key)
            await until(pilot, lambda: not pilot.app.is_running)

    asyncio.run(scenario())


def test_keys_act_on_the_chosen_node(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            await pilot.press("down", "p", "y")
            await until(pilot, lambda: "paused" in cell(pilot, 1, 2))
            await pilot.press("u")
            await until(pilot, lambda: cell(pilot, 1, 2) == "running")
            await pilot.press("x", "y")
            await until(pilot, lambda: "exited" in cell(pilot, 1, 2))
            await pilot.press("s")
            await until(pilot, lambda: cell(pilot, 1, 2) == "running")

    asyncio.run(scenario())


def test_k_and_j_move_and_harmful_keys_ask(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            await pilot.press("j", "j", "k")
            assert pilot.app.query_one("#nodes", DataTable).cursor_row == 1
            for key, answer in zip("xprc", ("n", "escape", "enter", "q"), strict=True):
                await pilot.press(key)
                assert isinstance(pilot.app.screen, Question)
                assert " n2?" in str(pilot.app.screen.query_one(Static).render())
                await pilot.press(answer)
            await pilot.pause()

    daemon.repair()
    asyncio.run(scenario())

    assert [
        event for event in daemon.history() if event["type"].startswith(("node", "fault"))
    ] == []


def test_selected_dead_node_is_red(daemon: Daemon) -> None:
    def colours(pilot: Pilot[None]) -> list[Any]:
        row = pilot.app.query_one("#nodes", DataTable).render_line(1)
        return [part.style.color for part in row if "exited" in part.text and part.style]

    async def scenario() -> None:
        async with opened(daemon) as pilot:
            await until(pilot, lambda: bool(colours(pilot)))
            assert [colour.name for colour in colours(pilot)] == ["red"]
            title = pilot.app.query_one("#headline", Static)
            await until(pilot, lambda: "\n  n1 is down (exited)" in str(title.render()))

    daemon.client.kill(["n1"])
    asyncio.run(scenario())
    daemon.repair()


@pytest.mark.parametrize("read_only", [False, True])
def test_question_mark_lists_the_keys_that_work(daemon: Daemon, read_only: bool) -> None:
    async def scenario() -> None:
        async with opened(daemon, read_only=read_only) as pilot:
            await pilot.press("question_mark")
            assert isinstance(pilot.app.screen, Help)
            text = str(pilot.app.screen.query_one(Static).render())
            assert ("node's log" in text, "kill the node" in text) == (True, not read_only)
            await until(pilot, lambda: pilot.app.screen.query_one(Static).region.x > 0)

    asyncio.run(scenario())


def test_log_of_the_selected_node_is_followed(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            await pilot.press("down", "l")
            assert isinstance(pilot.app.screen, NodeLog)
            log = pilot.app.screen.query_one(RichLog)
            await until(pilot, lambda: any("serves" in line.text for line in log.lines))
            with daemon.paths.log("n2").open("a") as file:
                file.write("\x1b[31m[bold]news\n")
            await until(pilot, lambda: log.lines[-1].text.strip() == "[bold]news")
            await pilot.press("q")
            assert pilot.app.is_running
            assert not isinstance(pilot.app.screen, NodeLog)

    asyncio.run(scenario())


def test_supervisor_that_hangs_is_not_shown_as_healthy(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            daemon.process.send_signal(signal.SIGSTOP)
            try:
                await until(pilot, lambda: cell(pilot, 0, 2) == "unknown")
            finally:
                daemon.process.send_signal(signal.SIGCONT)
            await until(pilot, lambda: cell(pilot, 0, 2) == "running")

    monkeypatch.setattr("conclave.tools.terminal.top.app.SILENCE_S", 0.5)
    asyncio.run(scenario())


def test_services_are_shown(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            services = pilot.app.query_one("#services", Static)
            await until(pilot, lambda: not services.display)
            daemon.client.add_service(ServiceSettings(name="idle", run=("sleep", "1000")))
            await until(pilot, lambda: "idle" in str(services.render()))
            daemon.client.service_rm("idle")
            await until(pilot, lambda: not services.display)

    asyncio.run(scenario())


def test_newest_events_are_in_sight(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            log = pilot.app.query_one("#events", RichLog)
            await until(pilot, lambda: cell(pilot, 2, 0, "#links") == "n3")
            await until(pilot, lambda: 0 < log.max_scroll_y == log.scroll_y)

    asyncio.run(scenario())


def test_figures_beside_the_curves_fit(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            trip = pilot.app.query_one("#trip", Static)
            await until(pilot, lambda: str(trip.render()).endswith(" ms"))
            assert trip.size.width >= len(str(trip.render()))

    asyncio.run(scenario())


def test_chosen_link_is_cut_and_healed(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            await pilot.press("tab", "right", "right", "c", "y")  # from n1 to n2
            await until(pilot, lambda: cell(pilot, 0, 2, "#links") == "cut")
            assert [fault["target"] for fault in daemon.client.faults()["faults"]] == ["n1:n2"]
            await pilot.press("h")
            await until(pilot, lambda: cell(pilot, 0, 2, "#links") != "cut")

    asyncio.run(scenario())


def test_no_key_acts_when_only_reading(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon, read_only=True) as pilot:
            await pilot.press("p", "y", "x", "y", "c", "y")
            await pilot.pause()

    before = daemon.client.status()["nodes"][0]["pid"]
    asyncio.run(scenario())

    assert daemon.client.status()["nodes"][0]["pid"] == before
    assert daemon.client.faults()["faults"] == []


def test_lost_supervisor_is_shown(daemon: Daemon) -> None:
    async def scenario() -> None:
        async with opened(daemon) as pilot:
            daemon.client.down()
            title = pilot.app.query_one("#headline", Static)
            await until(pilot, lambda: "disconnected" in str(title.render()))
            assert [cell(pilot, row, 2) for row in range(3)] == ["unknown"] * 3

    asyncio.run(scenario())


@pytest.mark.e2e
def test_top_runs_on_a_terminal_without_colours(tmp_path_factory: pytest.TempPathFactory) -> None:
    with Daemon(tmp_path_factory.mktemp("top"), nodes=1) as daemon:
        environment = {**os.environ, **daemon.environment, "NO_COLOR": "1"}
        terminal = Terminal("top", environment=environment)

        terminal.read_until("Heal")
        terminal.read_until("n1")
        terminal.answer("q")

        assert terminal.close() == 0

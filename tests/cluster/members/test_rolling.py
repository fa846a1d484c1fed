"""The order of rolling commands, and their end when the client leaves."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from random import Random

import pytest

from conclave.cluster.client.interruption import report_of
from conclave.cluster.model.errors import WaitTimeout
from conclave.tools.api.threads import in_thread
from conclave.tools.scenario.plan.step import Kill
from conclave.tools.scenario.run.perform import Performer, Stopped
from tests.support.cluster_daemon import PATIENCE_S, Daemon

LONG_MS = 600_000


@pytest.fixture(scope="module")
def running(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("shared")) as daemon:
        yield daemon


@pytest.fixture
def daemon(running: Daemon) -> Daemon:
    return running.repair()


def roles(daemon: Daemon) -> list[str]:
    """The two followers, then the leader."""
    return [
        *daemon.client.resolve("followers")["resolved"],
        *daemon.client.resolve("leader")["resolved"],
    ]


def nodes_of(daemon: Daemon, kind: str) -> list[str]:
    return [event["node"] for event in daemon.events(kind)]


def start_command(daemon: Daemon, *words: str) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "conclave.tools.cli", *words]
    pipe = subprocess.PIPE
    return subprocess.Popen(command, env=daemon.environment, stdout=pipe, stderr=pipe, text=True)


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_node_that_does_not_serve_is_first(daemon: Daemon, fault: str) -> None:
    first, away, leader = roles(daemon)
    getattr(daemon.client, fault)([away])

    assert daemon.client.restart(["all"], rolling=True)["done"] == [away, first, leader]
    assert not daemon.events("quorum.lost")


def test_order_of_the_user_is_kept(daemon: Daemon) -> None:
    order = roles(daemon)[::-1]

    assert daemon.client.restart([order[0], ",".join(order[1:])], rolling=True)["done"] == order


def test_node_that_the_quorum_needs_overtakes_the_order_of_the_user(daemon: Daemon) -> None:
    running, down, _ = roles(daemon)
    daemon.client.kill([down])

    assert daemon.client.restart([running, down], rolling=True)["done"] == [down, running]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_signal_stops_the_command_and_it_reports(daemon: Daemon, number: signal.Signals) -> None:
    first, *others = roles(daemon)
    with start_command(daemon, "kill", "all", "--rolling", "--gap", "10m", "--json") as command:
        daemon.until("node.signalled")
        command.send_signal(number)
        output, errors = map(json.loads, command.communicate(timeout=PATIENCE_S))

    assert command.returncode == errors["exit"] == 128 + number
    assert (output["done"], list(output["failed"])) == ([first], others)
    assert [node["state"] for node in daemon.client.status()["nodes"]] == ["running"] * 3


def test_killed_client_ends_the_command_but_not_the_restart(daemon: Daemon) -> None:
    with start_command(daemon, "kill", "all", "--rolling", "--restart-after", "1s") as command:
        first = daemon.until("node.signalled")["node"]
        command.kill()
    killed = nodes_of(daemon, "node.signalled")
    daemon.client.wait(f"node {killed[-1]}=running")

    with pytest.raises(WaitTimeout):
        daemon.client.wait("event node.signalled", timeout_ms=500)
    assert nodes_of(daemon, "node.signalled") == killed
    assert killed[0] == first


def test_restart_is_completed_after_its_deadline(daemon: Daemon) -> None:
    pid = daemon.node("n2")["pid"]
    call = {"method": "restart", "params": {"nodes": ["n2"]}, "deadline_ms": 1}

    assert b"timed out" in post_and_half_close(daemon, call)
    daemon.until("node.serving")
    assert daemon.node("n2")["pid"] != pid


def test_half_close_of_another_client_is_no_interruption(daemon: Daemon) -> None:
    call = {"method": "restart", "params": {"nodes": ["all"], "rolling": True}}

    assert b'"ok":true' in post_and_half_close(daemon, call)


def post_and_half_close(daemon: Daemon, call: object) -> bytes:
    body = json.dumps(call)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(PATIENCE_S)
        connection.connect(os.fspath(daemon.paths.socket))
        head = f"POST /v1/rpc HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n"
        connection.sendall((head + body).encode())
        connection.shutdown(socket.SHUT_WR)
        return b"".join(iter(partial(connection.recv, 65_536), b""))


def slow_kill(daemon: Daemon) -> Callable[[], object]:
    return partial(daemon.client.kill, ["all"], rolling=True, gap_ms=LONG_MS)


def test_cancellation_stops_the_command_and_has_its_report(daemon: Daemon) -> None:
    async def cancel() -> BaseException:
        task = asyncio.create_task(in_thread(slow_kill(daemon)))
        await asyncio.to_thread(daemon.until, "node.signalled")
        task.cancel()
        with pytest.raises(asyncio.CancelledError) as cancelled:
            await task
        return cancelled.value

    report = report_of(asyncio.run(cancel()))

    assert report is not None
    assert report["done"] == nodes_of(daemon, "node.signalled")
    assert len(report["done"]) == 1


def test_stopped_drill_stops_the_command_and_records_it(daemon: Daemon) -> None:
    performer = Performer(daemon.client, lambda: time.monotonic() * 1e3, print, LONG_MS)
    step = Kill(nodes=("all",), rolling=True, gap_ms=LONG_MS)
    with ThreadPoolExecutor() as pool:
        drill = pool.submit(performer.perform, [step], Random(0))
        killed = daemon.until("node.signalled")["node"]
        performer.stop()

        assert isinstance(drill.exception(PATIENCE_S), Stopped)
    assert [done.nodes for done in performer.done_steps] == [(killed,)]

"""The order of a rolling change of settings, and its end after each kind of failure.

A `picky` node starts only with the old settings. A `stubborn` one ignores SIGTERM, so it holds the
change up until it is killed.
"""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    PartlyDone,
    StartFailed,
    Unsafe,
)
from conclave.cluster.model.reconfigured import Reconfigured
from conclave.cluster.settings.config import load
from tests.support.cluster_daemon import Daemon

OLD, NEW = {"max_txn_ops": 128}, {"max_txn_ops": 7}
long = pytest.mark.long


@pytest.fixture(scope="module")
def running(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("shared")) as daemon:
        yield daemon


@pytest.fixture
def daemon(running: Daemon) -> Daemon:
    order(running, "", "n1", "n2", "n3")
    running.repair().client.reconfigure(OLD)
    return running.repair()


def order(daemon: Daemon, what: str, *nodes: str) -> None:
    for node in nodes:
        (daemon.paths.folder(node) / "orders").write_text(what)


def roles(daemon: Daemon) -> list[str]:
    """The followers, then the leader."""
    return [
        *daemon.client.resolve("followers")["resolved"],
        *daemon.client.resolve("leader")["resolved"],
    ]


def started(daemon: Daemon) -> list[str]:
    return [event["node"] for event in daemon.events("node.starting")]


def values(daemon: Daemon) -> set[Any]:
    """The setting in cluster.json and in the status."""
    stored = load(daemon.paths.config)
    assert stored is not None
    return {stored[0].max_txn_ops, daemon.client.status()["settings"]["max-txn-ops"]}


@contextmanager
def held_up_by(daemon: Daemon, node: str) -> Iterator[Future[Reconfigured]]:
    """A change that waits for the exit of a node."""
    order(daemon, "stubborn", node)
    with ThreadPoolExecutor() as pool:
        change = pool.submit(daemon.client.reconfigure, NEW)
        daemon.client.wait(f"node {node}=stopping")
        yield change


def test_nodes_restart_with_the_leader_last(daemon: Daemon) -> None:
    expected = roles(daemon)

    done = daemon.client.reconfigure(NEW)

    assert (done["changed"], done["warnings"]) == (["max_txn_ops"], [])
    assert done["restarted"] == started(daemon) == expected
    assert values(daemon) == {7}
    assert daemon.client.status()["operation"] is None


def test_equal_settings_change_nothing(daemon: Daemon) -> None:
    assert daemon.client.reconfigure(OLD)["changed"] == []
    assert started(daemon) == daemon.events("change.finished") == []


def test_restart_policy_applies_without_a_restart(daemon: Daemon) -> None:
    done = daemon.client.reconfigure({"restart_policy": "always"})
    daemon.client.kill(["any-follower"])
    daemon.until("node.serving")
    daemon.client.reconfigure({"restart_policy": "never"})

    assert done["restarted"] == []


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"max_txn_opz": 7}, BadRequest),
        ({"max_txn_ops": "7"}, BadRequest),
        ({"max_txn_ops": 0}, BadRequest),
        ({"tls": 1}, BadRequest),
        ({**NEW, "backup_to": "relative"}, BadRequest),
        ({**NEW, "host": "127.0.0.2"}, Conflict),
    ],
)
def test_bad_settings_restart_nothing(
    daemon: Daemon, settings: dict[str, Any], error: type[ClusterError]
) -> None:
    with pytest.raises(error):
        daemon.client.reconfigure(settings)

    assert (started(daemon), values(daemon)) == ([], {128})


def test_old_settings_return_if_the_first_node_fails(daemon: Daemon) -> None:
    first, *_ = roles(daemon)
    order(daemon, "picky", first)

    with pytest.raises(StartFailed, match=f"{first} runs with the old settings again") as failed:
        daemon.client.reconfigure(NEW)

    assert "only the usual max_txn_ops" in failed.value.data["log"]
    assert (started(daemon), values(daemon)) == ([first, first], {128})
    daemon.client.wait("healthy")


@long
def test_first_node_that_fails_in_any_case_is_reported(daemon: Daemon) -> None:
    order(daemon, "crash", roles(daemon)[0])

    with pytest.raises(StartFailed, match="fails with the old settings too"):
        daemon.client.reconfigure(NEW)

    assert (daemon.client.status()["operation"], values(daemon)) == (None, {128})


def test_change_waits_for_a_later_node_that_has_failed(daemon: Daemon) -> None:
    first, second, leader = roles(daemon)
    order(daemon, "crash", second)

    with pytest.raises(PartlyDone, match=f"restarts {leader} as soon as") as failed:
        daemon.client.reconfigure(NEW)
    status = daemon.client.status()
    order(daemon, "", second)
    daemon.client.start([second])
    daemon.until("change.finished")

    assert f"conclave start {second}" in failed.value.hint
    assert status["operation"] == "reconfigure"
    assert f"'up --rolling' is unfinished: {second}: exited" in str(status["health"]["reasons"])
    assert (started(daemon), values(daemon)) == ([first, second, second, leader], {7})


@long
def test_unfinished_change_can_be_withdrawn(daemon: Daemon) -> None:
    first, second, _ = roles(daemon)
    order(daemon, "picky", second)
    with pytest.raises(PartlyDone):
        daemon.client.reconfigure(NEW)

    with pytest.raises(PartlyDone, match=f"restarts {first} as soon as"):
        daemon.client.reconfigure(OLD)
    daemon.client.start([second])
    daemon.until("change.finished")

    assert (started(daemon), values(daemon)) == ([first, second, second, first], {128})


def test_stopped_node_that_the_quorum_needs_prevents_the_change(daemon: Daemon) -> None:
    daemon.client.stop([stopped := roles(daemon)[0]])

    with pytest.raises(Unsafe, match=f"settings have not changed.*{stopped}") as refused:
        daemon.client.reconfigure(NEW)

    assert "--force" not in refused.value.hint
    assert (started(daemon), values(daemon)) == ([], {128})
    assert daemon.client.status()["operation"] is None


def test_paused_node_is_first(daemon: Daemon) -> None:
    first, paused, leader = roles(daemon)
    daemon.client.pause([paused])

    assert daemon.client.reconfigure(NEW)["restarted"] == [paused, first, leader]


def test_node_that_restarts_during_the_trial_has_the_old_settings(daemon: Daemon) -> None:
    first, second, _ = roles(daemon)
    order(daemon, "picky", second)
    with held_up_by(daemon, first) as change:
        daemon.client.restart([second])  # fails with the new settings
        assert values(daemon) == {128}
        order(daemon, "", first, second)
        daemon.client.kill([first])

        assert second in change.result()["restarted"]


@long
def test_node_that_restarts_after_the_trial_is_not_restarted_again(daemon: Daemon) -> None:
    first, second, leader = roles(daemon)
    with held_up_by(daemon, second) as change:
        daemon.client.kill([leader], restart_after_ms=0)
        daemon.client.wait(f"node {leader}=running")
        order(daemon, "", second)
        daemon.client.kill([second])

        assert change.result()["restarted"] == [first, second]


@long
def test_change_goes_on_without_its_client(daemon: Daemon) -> None:
    expected = roles(daemon)
    order(daemon, "stubborn", expected[0])
    command = [sys.executable, "-m", "conclave.tools.cli", "up", "--rolling", "--max-txn-ops", "7"]

    with subprocess.Popen(command, env=daemon.environment, stderr=subprocess.PIPE, text=True) as up:
        daemon.until("node.stopping")
        up.send_signal(signal.SIGINT)
        assert "a change that has begun goes on" in up.communicate()[1]
    health = daemon.client.health()
    order(daemon, "", expected[0])
    daemon.client.kill([expected[0]])
    daemon.until("change.finished")

    assert "'up --rolling' is in progress" in str(health["reasons"])
    assert (started(daemon), values(daemon)) == (expected, {7})


@pytest.mark.parametrize("end", ["kill", pytest.param("down", marks=long)])
@pytest.mark.parametrize("place", [0, pytest.param(1, marks=long)])
def test_next_supervisor_completes_the_change(
    clusters: None, tmp_path: Path, end: str, place: int
) -> None:
    with Daemon(tmp_path) as daemon, held_up_by(daemon, node := roles(daemon)[place]) as change:
        daemon.descendants()
        if end == "kill":
            daemon.process.kill()
        else:
            daemon.client.call("down", timeout_ms=100)
        daemon.wait()
        assert isinstance(change.exception(), ClusterError)
    order(daemon, "", node)
    stored = load(daemon.paths.config)
    assert stored is not None

    with Daemon(tmp_path, max_txn_ops=stored[0].max_txn_ops) as daemon:
        daemon.client.wait("healthy")

        assert values(daemon) == {7}


@long
def test_stopped_node_of_five_stays_stopped(clusters: None, tmp_path: Path) -> None:
    with Daemon(tmp_path, nodes=5) as daemon:
        stopped, *others = roles(daemon)
        daemon.client.stop([stopped])

        done = daemon.client.reconfigure(NEW)

        assert done["restarted"] == others
        assert done["warnings"] == [f"{stopped} is down, and gets the settings when it starts"]


@long
@pytest.mark.parametrize("size", [1, 2])
def test_small_cluster_reports_its_outage(clusters: None, tmp_path: Path, size: int) -> None:
    with Daemon(tmp_path, nodes=size) as daemon:
        done = daemon.client.reconfigure(NEW)

        assert len(done["restarted"]) == size
        assert "was unavailable during each restart" in done["warnings"][0]

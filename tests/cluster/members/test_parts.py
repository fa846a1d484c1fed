"""The parts of a service take the commands and options of nodes."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode, PartlyDone
from conclave.tools.api.handle import fault_of
from conclave.tools.kube.control_plane.part import FAKE_NODES, FAKE_NODES_PATTERN
from conclave.tools.settings.service_declaration import build_settings
from tests.support.cluster_daemon import PATIENCE_S, ROOT, Daemon


class Fakes:
    """A cluster with fake nodes, and their changes."""

    def __init__(self, daemon: Daemon, record: Path) -> None:
        self.client = daemon.client
        self.record = record

    def changes(self, count: int = 0) -> list[str]:
        """All changes, as soon as there are `count`."""
        deadline = time.monotonic() + PATIENCE_S
        while len(lines := self.record.read_text().splitlines()) < count:
            assert time.monotonic() < deadline, lines
            time.sleep(0.01)
        return [line.partition(" ")[2] for line in lines]

    def times(self) -> list[float]:
        return [float(line.split()[0]) for line in self.record.read_text().splitlines()]


@pytest.fixture(scope="module")
def running(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fakes]:
    record = tmp_path_factory.mktemp("record") / "changes"
    run = [sys.executable, "-m", "tests.support.fake_machines", str(record)]
    settings = build_settings(
        FAKE_NODES, run, directory=ROOT, ready="tcp://127.0.0.1:{port}", ready_timeout_ms=60_000
    )
    with Daemon(tmp_path_factory.mktemp("shared")) as daemon:
        daemon.client.add_service(replace(settings, parts=FAKE_NODES_PATTERN))
        yield Fakes(daemon, record)


@pytest.fixture
def fakes(running: Fakes) -> Fakes:
    running.client.heal()
    running.client.start(["down", FAKE_NODES_PATTERN])
    running.record.write_text("")
    return running


def test_command_acts_on_parts_and_nodes(fakes: Fakes) -> None:
    fakes.client.kill(["fake-2"])

    answer = fakes.client.kill(["FAKE-1,fake-2", "n3"])

    assert (answer["done"], answer["unchanged"]) == (["fake-1", "n3"], ["fake-2"])
    assert fakes.changes() == ["fake-2 killed", "fake-1 killed"]


@pytest.mark.parametrize(
    ("signal", "changes"),
    [("TERM", ["fake-1 killed"]), ("CONT", ["fake-1 works"]), ("WINCH", [])],
)
def test_signal_has_the_effect_that_it_has_on_a_process(
    fakes: Fakes, signal: str, changes: list[str]
) -> None:
    fakes.client.pause(["fake-1"])

    fakes.client.kill(["fake-1"], signal=signal)

    assert fakes.changes() == ["fake-1 paused", *changes]


@pytest.mark.parametrize(
    ("params", "text"),
    [
        ({"signal": "STOP"}, "only pauses"),
        ({"signal": "NONE"}, "unknown signal"),
        ({"signal": "TERM", "rolling": True}, "require SIGKILL"),
        ({"signal": "CONT", "restart_after_ms": 1}, "nothing to restart"),
        ({"gap_ms": "soon"}, "gap_ms"),
    ],
)
def test_meaningless_kill_is_refused(fakes: Fakes, params: dict[str, Any], text: str) -> None:
    with pytest.raises(BadRequest, match=text):
        fakes.client.kill(["fake-1"], **params)

    assert fakes.changes() == []


def test_gap_separates_two_kills(fakes: Fakes) -> None:
    fakes.client.kill(["fake-2", "fake-1"], gap_ms=200)

    first, second = fakes.times()
    assert fakes.changes() == ["fake-2 killed", "fake-1 killed"]
    assert second - first >= 0.19


def test_rolling_kill_brings_each_part_back(fakes: Fakes) -> None:
    fakes.client.kill(["fake-1", "fake-2"], rolling=True, restart_after_ms=20)

    assert fakes.changes() == ["fake-1 killed", "fake-1 works", "fake-2 killed", "fake-2 works"]


def test_restart_after_no_time_restarts(fakes: Fakes) -> None:
    fakes.client.kill(["fake-1"], restart_after_ms=0)

    assert fakes.changes(2) == ["fake-1 killed", "fake-1 works"]


def test_partition_is_a_fault_that_its_handle_heals(fakes: Fakes) -> None:
    fakes.client.pause(["fake-1"])

    with fault_of(fakes.client, fakes.client.partition([["fake-1"]])):
        (fault,) = fakes.client.faults()["faults"]

    assert (fault["target"], fault["text"]) == ("fake-1:apiserver", "blocked")
    assert fakes.changes() == ["fake-1 paused", "fake-1 cut+paused", "fake-1 paused"]


def test_partition_expires(fakes: Fakes) -> None:
    fakes.client.partition([["fake-1"], ["fake-2"]], one_way=True, for_ms=20)

    assert fakes.changes(2) == ["fake-1 cut", "fake-1 works"]


@pytest.mark.parametrize("parameter", ["nodes", "ways"])
def test_heal_of_one_part_leaves_the_other(fakes: Fakes, parameter: str) -> None:
    fakes.client.partition([["fake-1", "fake-2"]])

    fakes.client.call("heal", **{parameter: ["fake-2"]})

    assert [each["target"] for each in fakes.client.faults()["faults"]] == ["fake-1:apiserver"]
    assert fakes.changes()[2:] == ["fake-2 works"]


def test_partition_takes_parts_alone(fakes: Fakes) -> None:
    with pytest.raises(BadRequest, match="not from n1"):
        fakes.client.partition([["fake-1"], ["n1"]])


def test_unknown_part_and_unsupported_command_are_errors(fakes: Fakes) -> None:
    with pytest.raises(NoSuchNode, match="service fake-nodes has no 'fake-9'"):
        fakes.client.kill(["fake-9"])
    with pytest.raises(NoSuchNode, match="fake-1 is run by service fake-nodes"):
        fakes.client.slow(["fake-1"], cpu=0.5)


def test_heal_resumes_a_paused_service_and_its_parts(fakes: Fakes) -> None:
    fakes.client.pause(["fake-1"])
    fakes.client.pause([FAKE_NODES])
    with pytest.raises(ClusterError, match="is paused"):
        fakes.client.kill(["fake-1"])

    fakes.client.heal()

    assert fakes.changes() == ["fake-1 paused", "fake-1 works"]


def test_heal_and_start_work_while_the_service_is_down(fakes: Fakes) -> None:
    fakes.client.partition([["fake-1"]])
    fakes.client.stop([FAKE_NODES])
    with pytest.raises(PartlyDone, match="is stopped") as refused:
        fakes.client.kill(["fake-1"])

    assert refused.value.hint == f"conclave start fake-nodes -c {fakes.client.name}"
    assert fakes.client.faults()["faults"] == []
    assert fakes.client.heal()["faults"] == fakes.client.heal(nodes=["fake-1"])["faults"] == []
    assert fakes.client.start(["fake-1"])["done"] == ["fake-1"]

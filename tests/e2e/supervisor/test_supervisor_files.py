"""Damaged or missing files of the supervisor cause a clear refusal or are rebuilt. No data is
lost."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.live_cluster import LiveCluster

pytestmark = pytest.mark.e2e

GARBAGE = b"\xff\x00garbage{"


@pytest.fixture(scope="module", autouse=True)
def written(shared: LiveCluster) -> None:
    shared.assert_serves("n1")


def restart_with(cluster: LiveCluster, name: str, content: bytes | None) -> tuple[int, str]:
    """Restart the cluster with a changed file. Returns exit code and error text."""
    path = cluster.data / name
    cluster.down()
    if content is None:
        path.unlink()
    else:
        path.write_bytes(content)
    ran = cluster.home(*cluster.up_command)
    return ran.returncode, ran.stderr


@pytest.mark.long
def test_damaged_file_is_named_and_nothing_starts(shared: LiveCluster) -> None:
    before = shared.contents("n1")
    shared.down()

    for name in ("cluster.json", "ports.json", "started.json"):
        path = shared.data / name
        kept = path.read_bytes()
        for content in (GARBAGE, b"", b"[1, 2]"):
            path.write_bytes(content)
            ran = shared.home(*shared.up_command)
            assert ran.returncode == Exit.CONFLICT, (name, content)
            assert f"{path} is corrupt" in ran.stderr, content
            assert shared.processes() == [], (name, content)
        path.write_bytes(kept)

    shared.up()
    assert shared.contents("n1") == before


@pytest.mark.parametrize("name", ["ports.json", "started.json", "events.jsonl"])
def test_file_that_is_gone_is_written_anew(shared: LiveCluster, name: str) -> None:
    before, endpoints = shared.contents("n1"), shared.endpoints

    code, complaint = restart_with(shared, name, None)

    assert code == Exit.DONE, complaint
    assert (shared.data / name).exists()
    assert (shared.endpoints, shared.contents("n1")) == (endpoints, before)


def test_torn_events_are_passed_over(shared: LiveCluster) -> None:
    before = shared.contents("n1")
    seq = shared.last_event()
    whole = (shared.data / "events.jsonl").read_bytes()

    code, complaint = restart_with(shared, "events.jsonl", whole + b'{"seq": 999999999, "ty')

    assert code == Exit.DONE, complaint
    assert shared.contents("n1") == before
    numbers = [event["seq"] for event in shared.client.events()]
    assert numbers == sorted(numbers)
    assert seq < numbers[0] < 999_999_999


def test_identity_that_is_gone_is_not_drawn_again(
    fresh: Callable[..., LiveCluster],
) -> None:
    cluster = fresh(1)
    cluster.assert_serves("n1")
    kept = (cluster.data / "cluster.json").read_bytes()
    before = cluster.contents("n1")

    code, complaint = restart_with(cluster, "cluster.json", None)

    assert code == Exit.FAILED
    assert "is missing, but the nodes have data" in complaint
    (cluster.data / "cluster.json").write_bytes(kept)
    cluster.up()
    assert cluster.contents("n1") == before

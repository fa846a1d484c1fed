"""The status page can be read whatever the state of its node."""

from __future__ import annotations

import math
import os
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.node.faults.schema import FAULTS_MAX
from conclave.node.metrics.status_page import (
    PEERS_MAX,
    PERIOD_NS,
    PUBLISH_NS,
    SHAPE,
    LinkFigures,
    NodeStatus,
    StatusPage,
    StatusPageReader,
    create_page,
)
from conclave.node.metrics.totals import METHODS, Totals
from conclave.node.raft.ready import Role

MS = 1_000_000
SECOND = 1_000 * MS

WRITE_AND_HANG = """
import sys, time
from conclave.node.metrics.status_page import NodeStatus, StatusPage
page = StatusPage(sys.argv[1])
status = NodeStatus(pid=1, member_id=2, incarnation=3, started_at_ns=4, updated_at_ns=5, term=6)
page.publish(status)
page.answered(9, 1_000_000_000, 2_000_000)
print("written", flush=True)
sys.stdin.read()
"""
WINDOW_NS = PERIOD_NS // 2


@pytest.fixture
def path(tmp_path: Path) -> str:
    path = str(tmp_path / "page")
    create_page(path)
    return path


def status(**changes: int) -> NodeStatus:
    plain = {"pid": 1, "member_id": 2, "incarnation": 3, "started_at_ns": 4, "updated_at_ns": 5}
    return NodeStatus(**(plain | changes))


def only_link(path: str, now_ns: int) -> LinkFigures:
    (figures,) = StatusPageReader(path).links(now_ns)
    return figures


def test_page_of_a_node_that_never_started_is_empty(path: str) -> None:
    reader = StatusPageReader(path)

    assert reader.status() is None
    assert reader.links(SECOND) == []


def test_page_size_is_fixed_and_modest(path: str) -> None:
    assert Path(path).stat().st_size == SHAPE.size() <= 96 * 1024


def test_newest_status_is_read_whole(path: str) -> None:
    page, reader = StatusPage(path), StatusPageReader(path)
    page.publish(status(term=1))
    newest = status(term=2, role=Role.LEADER, leader=2**64 - 1, commit=10, corrupt=1)
    page.publish(newest)

    assert reader.status() == newest


def test_restart_clears_the_page(path: str) -> None:
    former = StatusPage(path)
    former.publish(status(term=1))
    former.answered(7, SECOND, MS)
    StatusPage(path)
    reader = StatusPageReader(path)

    assert reader.status() is None
    assert reader.links(SECOND) == []


def test_last_status_of_a_killed_node_stays_readable(path: str) -> None:
    node = subprocess.Popen(
        [sys.executable, "-c", WRITE_AND_HANG, path],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        cwd=Path(__file__).parents[3],
    )
    assert node.stdout is not None
    assert node.stdout.readline() == b"written\n"
    node.kill()
    node.communicate()

    assert StatusPageReader(path).status() == status(term=6)
    figures = only_link(path, 2 * SECOND)
    assert (figures.peer, figures.count, figures.max_ms, figures.age_ms) == (9, 1, 2.0, 1_000.0)


def test_link_without_answer_has_ages_and_no_round_trip(path: str) -> None:
    page = StatusPage(path)
    page.sent(7, SECOND)

    figures = only_link(path, SECOND + 30 * MS)

    assert figures == LinkFigures(
        peer=7, p50_ms=None, p99_ms=None, max_ms=None, age_ms=None, sent_age_ms=30.0, count=0
    )


def test_age_counts_from_the_last_heartbeat_or_answer(path: str) -> None:
    page = StatusPage(path)
    page.answered(7, SECOND, MS)
    page.heard(7, SECOND + 40 * MS)

    assert only_link(path, SECOND + 50 * MS).age_ms == 10.0


def test_links_are_listed_by_member(path: str) -> None:
    page = StatusPage(path)
    for peer in (30, 10, 20):
        page.answered(peer, SECOND, peer * MS)

    links = StatusPageReader(path).links(SECOND)

    assert [(link.peer, link.max_ms) for link in links] == [(10, 10), (20, 20), (30, 30)]


def test_section_of_a_removed_member_is_used_again(path: str) -> None:
    page = StatusPage(path)
    for peer in range(1, PEERS_MAX + 1):
        page.sent(peer, SECOND)
    page.sent(100, SECOND)  # there is no room for it; it once ended the member
    page.drop_link(5)
    page.sent(100, SECOND)

    peers = [link.peer for link in StatusPageReader(path).links(SECOND)]
    assert peers == [*range(1, 5), *range(6, PEERS_MAX + 1), 100]


def test_old_round_trips_leave_the_percentiles_but_not_the_count(path: str) -> None:
    page = StatusPage(path)
    page.answered(7, WINDOW_NS, 900 * MS)
    page.answered(7, 2 * WINDOW_NS, MS)
    both = only_link(path, 2 * WINDOW_NS)
    page.answered(7, 3 * WINDOW_NS, MS)
    later = only_link(path, 3 * WINDOW_NS)

    assert (both.max_ms, both.count) == (900.0, 2)
    assert (later.max_ms, later.count) == (1.0, 3)
    assert later.p99_ms is not None
    assert later.p99_ms <= 1.0


def test_silence_of_two_windows_clears_the_figures_at_the_next_answer(path: str) -> None:
    page = StatusPage(path)
    page.answered(7, WINDOW_NS, 900 * MS)
    page.answered(7, 4 * WINDOW_NS, 2 * MS)

    assert only_link(path, 4 * WINDOW_NS).max_ms == 2.0


@pytest.mark.parametrize("heartbeat_ms", [1, 50, 200, 500])
@pytest.mark.parametrize(("before_ms", "after_ms"), [(1, 160), (160, 1)])
def test_figures_follow_a_change_within_their_period(
    path: str, heartbeat_ms: int, before_ms: int, after_ms: int
) -> None:
    page, change_ms = StatusPage(path), 10_300
    for at_ms in range(5_000, 16_000, heartbeat_ms):
        page.answered(7, at_ms * MS, (before_ms if at_ms < change_ms else after_ms) * MS)
        if at_ms * MS >= change_ms * MS + PERIOD_NS and at_ms % 100 == 0:
            figures = only_link(path, (at_ms + heartbeat_ms) * MS)
            found = [figures.p50_ms, figures.p99_ms, figures.max_ms]
            assert found == pytest.approx([after_ms] * 3, rel=0.1)


def test_rare_probes_say_their_longer_period(path: str) -> None:
    StatusPage(path).link(7).record_probe(100 * SECOND, MS, 60 * SECOND)

    figures = only_link(path, 150 * SECOND)

    assert (figures.max_ms, figures.period_ms) == (1.0, 60_000.0)


def test_figures_of_a_former_leader_end(path: str) -> None:
    page = StatusPage(path)
    page.answered(7, WINDOW_NS, 900 * MS)
    page.heard(7, 3 * WINDOW_NS)

    figures = only_link(path, 3 * WINDOW_NS)

    assert (figures.p50_ms, figures.p99_ms, figures.max_ms) == (None, None, None)
    assert (figures.count, figures.age_ms) == (1, 0)


def test_round_trip_beyond_the_last_bucket_is_reported_by_the_maximum(path: str) -> None:
    page = StatusPage(path)
    page.answered(7, SECOND, 60 * SECOND)

    figures = only_link(path, SECOND)

    assert (figures.p50_ms, figures.p99_ms, figures.max_ms) == (60_000.0, 60_000.0, 60_000.0)


@settings(deadline=None, max_examples=60)
@given(st.lists(st.integers(50_000, 5_000_000_000), min_size=1, max_size=200))
def test_percentiles_are_right_within_a_bucket(
    tmp_path_factory: pytest.TempPathFactory, round_trips: list[int]
) -> None:
    path = str(tmp_path_factory.mktemp("telemetry") / "page")
    create_page(path)
    page = StatusPage(path)
    for round_trip in round_trips:
        page.link(7).record_probe(WINDOW_NS, round_trip)
    figures = only_link(path, WINDOW_NS)
    ordered = sorted(round_trips)

    assert figures.max_ms == ordered[-1] / 1e6
    for share, measured in ((0.5, figures.p50_ms), (0.99, figures.p99_ms)):
        exact = ordered[math.ceil(len(ordered) * share) - 1] / 1e6
        assert measured is not None
        assert exact / 1.2 <= measured <= exact * 1.2


def test_heartbeats_of_reads_update_the_page_together(path: str) -> None:
    page = StatusPage(path)
    for number in range(100):
        page.answered(7, SECOND + number, MS)
    before = only_link(path, SECOND).count
    page.answered(7, SECOND + PUBLISH_NS, MS)

    assert (before, only_link(path, SECOND).count) == (1, 101)


def test_answer_is_shown_at_once_after_its_heartbeat(path: str) -> None:
    page = StatusPage(path)
    page.sent(7, SECOND)
    page.answered(7, SECOND + MS, MS)

    assert only_link(path, SECOND + 2 * MS).age_ms == 1.0


def test_recent_round_trip_ignores_a_single_delay(path: str) -> None:
    page, recent = StatusPage(path), []
    for at, trip_ms in enumerate((1, 900, 800, 2), 1):
        page.answered(7, at * SECOND, trip_ms * MS)
        recent.append(only_link(path, at * SECOND).recent_ms)

    assert recent == [None, 1.0, 800.0, 2.0]


def test_private_page_leaves_nothing_open() -> None:
    """A member without a supervisor writes a page that ends with the process."""
    open_before = len(os.listdir("/proc/self/fd"))

    page = StatusPage.private()
    page.publish(status(term=3))
    page.sent(7, 1_000)
    page.close()

    assert len(os.listdir("/proc/self/fd")) == open_before


def test_hits_of_the_newest_faults_survive_a_restart(path: str) -> None:
    first = StatusPage(path)
    assert first.hits == {}
    first.publish_hits({fault: 2 * fault for fault in range(1, FAULTS_MAX + 3)})
    first.close()

    newest = {fault: 2 * fault for fault in range(3, FAULTS_MAX + 3)}
    assert StatusPageReader(path).hits() == newest
    assert StatusPage(path).hits == newest


def test_totals_last_until_the_next_process(path: str) -> None:
    totals = Totals(process=7, syncs=3, requests=tuple(range(len(METHODS))))
    StatusPage(path).publish_totals(totals)
    assert StatusPageReader(path).totals() == totals

    StatusPage(path)

    assert StatusPageReader(path).totals() is None

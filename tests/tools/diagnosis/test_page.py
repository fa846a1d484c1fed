"""The page of a diagnosis, and its plots."""

from __future__ import annotations

import re
from typing import Any

from conclave.cluster.diagnosis.sample import Durations, MemberSample
from conclave.tools.diagnosis.page import INCIDENTS_MAX, TIMELINES_MAX, html_page
from conclave.tools.diagnosis.timeline import LANES, SIGNALS, Timeline
from conclave.tools.report.drawing import Bar
from conclave.tools.version import version_document
from tests.support.diagnosis_document import (
    HOSTILE,
    IDLE_DISK,
    cause,
    diagnosis,
    hostile_cause,
    incident,
    sample,
)


def page_of(**facts: Any) -> str:
    return html_page(diagnosis(**facts), version_document())


def lines_of(timeline: Timeline, title: str) -> object:
    return timeline.lines(next(each for each in SIGNALS if each.title.startswith(title)))


def test_page_has_causes_versions_and_settings() -> None:
    page = page_of(causes=[cause()], not_seen=["the network of n3"])

    words = set(re.split(r"<[^>]*>", page))

    assert {"n2: its disk is slow", "move n2 to a faster disk", "sync_ms", "183"} <= words
    assert {"the network of n3", "3.5.1", "election-timeout", "500"} <= words
    assert f"conclave {version_document()['conclave']}" in page


def test_heading_is_green_only_if_all_was_seen() -> None:
    clear, incomplete = (
        re.findall("<h1>.*?</h1>", page_of(gaps=gaps))[0] for gaps in ([], [IDLE_DISK])
    )

    assert ("green" in clear, "green" in incomplete) == (True, False)
    assert "Not seen: the disk of n2" in incomplete
    assert "Next: write a key" in page_of(gaps=[IDLE_DISK])


def test_page_does_not_say_where_the_key_of_tokens_is() -> None:
    page = page_of(settings={"auth-token": "jwt,sign-method=HS256,priv-key=/etc/signing.key"})

    assert ">jwt<" in page
    assert "signing.key" not in page


def test_page_loads_nothing() -> None:
    page = page_of()

    assert "default-src 'none'" in page
    assert not re.search(r'src=|href="(?!#)|url\(|@import', page)


def test_foreign_text_stays_text() -> None:
    odd = [{"at": 1.0, "seconds": 1.0, "leader": HOSTILE, "members": {HOSTILE: {"cpu_ms": 1.0}}}]
    page = page_of(
        cluster=HOSTILE,
        causes=[hostile_cause()],
        not_seen=[HOSTILE],
        samples=odd,
        incidents=[incident(summary=HOSTILE, causes=[hostile_cause()])],
        members=[{"name": HOSTILE, "role": HOSTILE, "version": HOSTILE}],
        settings={HOSTILE: HOSTILE},
    )

    assert page.count("<script") == 1
    assert not set("\x1b\u202e") & set(page)


def test_only_measured_signals_have_a_plot() -> None:
    titles = re.findall(r"<h3>(.*?)</h3>", page_of())

    assert titles == [LANES, "Response time of pings, mean", "Disk syncs, mean"]


def test_missing_measurement_is_a_gap_and_no_request_is_zero() -> None:
    busy = MemberSample(syncs=Durations(2, 6.0), requests={"Put": 2, "Range": 3})
    members = [busy, MemberSample(), MemberSample(presence="down")]
    timeline = Timeline([sample(at, n1=each, n2=MemberSample()) for at, each in enumerate(members)])

    assert lines_of(timeline, "Disk syncs") == {"n1": [3.0, None, None]}
    assert lines_of(timeline, "Requests") == {"n1": [5.0, 0.0, None]}


def test_round_trips_are_drawn_for_the_member_that_responds() -> None:
    leader = MemberSample(round_trips={"n2": Durations(2, 2.0), "n3": Durations(1, 90.0)})
    timeline = Timeline([sample(0, n1=leader, n2=MemberSample(), n3=MemberSample())])

    assert lines_of(timeline, "Round trips") == {"n2": [1.0], "n3": [90.0]}


def test_lanes_show_the_leaders_and_the_members_that_are_down() -> None:
    up, down = MemberSample(), MemberSample(presence="down")
    course = [("n1", up), ("n1", up), (None, down), ("n2", down)]
    timeline = Timeline(
        [sample(at, leader, n1=n1, n2=up) for at, (leader, n1) in enumerate(course)]
    )

    assert {row.name: row.bars for row in timeline.lanes()} == {
        "leader": [Bar(0, 2_000, "n1, term 2"), Bar(3_000, 1_000, "n2, term 2")],
        "n1": [Bar(2_000, 2_000, "down")],
    }


def test_many_incidents_make_a_bounded_page() -> None:
    incidents = [incident(summary=f"incident {number}.") for number in range(INCIDENTS_MAX + 5)]

    page = page_of(incidents=incidents, samples=[])

    assert page.count(f"<h3>{LANES}") == TIMELINES_MAX
    assert "incident 5." in page
    assert "incident 4." not in page
    assert "5 more are in" in page


def test_samples_of_another_version_cost_only_the_plots() -> None:
    page = page_of(causes=[cause()], samples=[{"at": "noon"}])

    assert "n2: its disk is slow" in page
    assert "another version" in page

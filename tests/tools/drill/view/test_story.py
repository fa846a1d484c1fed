"""The wording and data that all views of a drill's report share.

`course` combines the run's slices (short intervals) into at most a given number of intervals.
`bars` draws one character for each value, and `marks` is the line of fault numbers below the bars.

`leader_kill()`, `against_etcd()` and `void()` return sample reports. `void()` is a run with too
little traffic for a verdict; some tests fill it with their own slices.
"""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from conclave.tools.drill.report.document import Slice
from conclave.tools.drill.view.content import fault_blocks, fault_row
from conclave.tools.drill.view.event import thinned
from conclave.tools.drill.view.story import bars, course, faults, leaderships, marks
from conclave.tools.report.word import short
from conclave.wording import format_measured
from tests.support.drill_report import against_etcd, leader_kill, void


@pytest.mark.parametrize(
    ("milliseconds", "text"),
    [
        (None, "-"),
        (-2_500.0, "-2.50 s"),
        (0.0, "0 ms"),
        (4.24, "4.2 ms"),
        (9.96, "10 ms"),
        (231.4, "231 ms"),
        (999.6, "1.00 s"),
        (9_996.0, "10.0 s"),
        (99_960.0, "1m40s"),
        (312_000.0, "5m12s"),
    ],
)
def test_span_has_three_digits(milliseconds: float | None, text: str) -> None:
    assert format_measured(milliseconds) == text


def test_moment_before_its_fault_has_one_sign() -> None:
    fault = faults(leader_kill())[0]._replace(detect_ms=-20.2, elect_ms=20.2)

    assert fault_row("1", fault).cells[3:5] == ("-20 ms", "+20 ms")


def test_outage_that_ended_before_a_fault_does_not_tell_when_its_client_was_served() -> None:
    report = leader_kill()
    late = [replace(each, at_ms=report.duration_ms) for each in report.injections]
    no_election = [replace(each, client_ms=None) for each in report.failovers]

    found = faults(replace(report, injections=tuple(late), failovers=tuple(no_election)))

    assert {fault.client_ms for fault in found} == {None}


def test_tab_in_the_output_of_a_program_becomes_a_space() -> None:
    assert short("ERROR\tno port\n\tat main", 80) == "ERROR no port; at main"


def test_faults_count_their_moments_from_the_fault() -> None:
    report = leader_kill()
    fault, found = faults(report)[0], report.failovers[0]

    assert found.detect_ms is not None
    assert found.elect_ms is not None
    assert fault.detect_ms == found.detect_ms
    assert fault.elect_ms == found.detect_ms + found.elect_ms
    assert fault.leader == "n2, term 5"


def test_row_explains_a_missing_time() -> None:
    known = leader_kill()
    late = replace(known.failovers[0], note="the election was seen late")

    blocks = fault_blocks(replace(known, failovers=(late, *known.failovers[1:])))

    assert blocks[1].text == "Fault 1: the election was seen late."


def test_faults_without_events_still_tell_when_the_client_was_back() -> None:
    report = against_etcd()
    window = report.windows[0]
    fault = faults(report)[0]

    assert (fault.detect_ms, fault.elect_ms, fault.leader) == (None, None, "")
    assert fault.client_ms == window.ended_ms - fault.injection.at_ms


def test_client_does_not_wait_from_a_fault_to_a_later_outage() -> None:
    report = against_etcd()
    first = report.windows[0]
    later = replace(first, began_ms=first.began_ms + 900, ended_ms=first.ended_ms + 900)

    assert faults(replace(report, windows=(later,)))[0].client_ms is None


def test_first_lost_leader_had_led_from_the_beginning() -> None:
    report = leader_kill(faults=1)
    (first, second) = leaderships(report)

    assert (first.node, first.began_ms) == ("n1", 0.0)
    assert (second.node, second.term, second.ended_ms) == ("n2", 5, report.duration_ms)
    assert leaderships(void()) == []


def test_course_keeps_every_answer_and_the_worst_latency() -> None:
    report = leader_kill()
    found = course(report, 10)

    assert len(found) == 10
    assert sum(one.acked for one in found) == sum(one.acked for one in report.slices)
    worst = max(one.p99_ms or 0 for one in report.slices)
    assert max(one.p99_ms or 0 for one in found) == worst


def test_course_does_not_take_a_last_slice_that_was_cut_for_a_gap() -> None:
    slices = [Slice(at_ms=at, acked=50, failed=0, p50_ms=1, p99_ms=1) for at in (0.0, 100.0)]
    last = Slice(at_ms=200.0, acked=10, failed=0, p50_ms=1, p99_ms=1)
    report = msgspec.structs.replace(void(), duration_ms=220.0, slices=(*slices, last))

    assert [one.per_second(one.acked) for one in course(report, 10)] == [500.0, 500.0, 500.0]


def test_course_has_no_rate_of_a_scrap_of_time() -> None:
    """One operation in the last 0.3 ms is no rate of 3333 per second."""
    slices = [Slice(at_ms=at, acked=50, failed=0, p50_ms=1, p99_ms=1) for at in (0.0, 100.0)]
    last = Slice(at_ms=200.0, acked=1, failed=0, p50_ms=1, p99_ms=1)
    report = msgspec.structs.replace(void(), duration_ms=200.3, slices=(*slices, last))

    found = course(report, 10)

    assert [round(one.per_second(one.acked)) for one in found] == [500, 508]
    assert sum(one.acked for one in found) == 101


def test_bars_show_nothing_the_most_and_the_unknown() -> None:
    assert bars([0.0, 50.0, 100.0, None]) == "▁▅█·"
    assert bars([0.0, 0.0]) == "▁▁"
    assert bars([]) == ""


def test_marks_that_do_not_fit_are_left_out() -> None:
    text = marks(leader_kill(faults=30), 40)

    assert len(text) <= 40
    assert text.split()[:2] == ["1", "3"]


def test_short_text_is_one_line_and_says_that_something_is_missing() -> None:
    assert short("kill\nleader", 20) == "kill; leader"
    assert short("a" * 30, 5) == "aaaa…"


def test_thinned_events_keep_the_rare_ones_and_their_order() -> None:
    beats = [{"type": "fault.hit", "at_ms": at} for at in range(1_000)]
    events = [*beats[:500], {"type": "leader.elected", "at_ms": 500}, *beats[500:]]
    found = thinned(events, 100)

    assert len(found) == 100
    assert {"type": "leader.elected", "at_ms": 500} in found
    assert [one["at_ms"] for one in found] == sorted(one["at_ms"] for one in found)
    assert thinned(beats, 1_000) == beats

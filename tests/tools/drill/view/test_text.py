"""The summary in the terminal."""

from __future__ import annotations

import re
from collections.abc import Callable

import msgspec
import pytest
from msgspec.structs import replace

from conclave.tools.drill.report.document import Report
from conclave.tools.drill.view.markdown import markdown_text
from conclave.tools.drill.view.page import html_page
from conclave.tools.drill.view.text import WIDTH, report_lines
from conclave.tools.report.word import short
from conclave.tools.terminal.view.colour import Paint
from conclave.tools.terminal.view.table import width
from tests.support import drill_report

REPORTS = (
    drill_report.leader_kill,
    drill_report.over_budget,
    drill_report.violated,
    drill_report.void,
    drill_report.aborted,
    drill_report.against_etcd,
    drill_report.hostile,
)
PASSED = """\
leader-kill  ✓ PASSED  seed 42  5 faults  3 nodes  32.0 s
  leader failover: faster than etcd, which takes 1 to 2 s (--leader-loss fast)
over all faults     min     p50     max  budget
unavailable      223 ms  281 ms  318 ms  max ≤ 1.5s ✓
  detect         183 ms  246 ms  271 ms
  elect          8.8 ms   24 ms   37 ms
  commit         2.1 ms  3.4 ms  4.9 ms
  client         8.9 ms   11 ms   25 ms
recover           61 ms  177 ms  232 ms
elections             1       1       1  max ≤ 2 ✓
operations  11\N{NARROW NO-BREAK SPACE}904 acked · 61 failed · 9 unknown (7 applied)
  failed and unknown operations were never acked, so they violate no guarantee
guarantees  0 lost · 0 duplicated · 0 stale
checks      linearizability ✓ · revisions ✓ · watch ✓ · leases ✓ · agreement ✓
fault                 detect    elect   commit   client  outage  recover
1  kill leader → n1  +246 ms  +255 ms  +258 ms  +269 ms  273 ms   193 ms
2  kill leader → n2  +252 ms  +288 ms  +290 ms  +306 ms  310 ms    65 ms
3  kill leader → n3  +183 ms  +207 ms  +209 ms  +219 ms  223 ms   177 ms
4  kill leader → n1  +232 ms  +247 ms  +252 ms  +277 ms  281 ms    61 ms
5  kill leader → n2  +271 ms  +301 ms  +305 ms  +314 ms  318 ms   232 ms
acked/s      548  ████▄██████████▄██████████▅██████████▆▇██████████▄██████████
failed/s      30  ▁▁▁▁▇▁▁▁▁▁▁▁▁▁▁█▁▁▁▁▁▁▁▁▁▁▆▁▁▁▁▁▁▁▁▁▁▅▂▁▁▁▁▁▁▁▁▁▁█▁▁▁▁▁▁▁▁▁▁
p99       223 ms  ▁▁▁▁▂▁▁▁▁▁▁▁▁▁▁▃▁▁▁▁▁▁▁▁▁▁█▁▁▁▂▁▁▁▁▁▂▁▂▁▁▁▁▁▁▁▁▁▁▃▁▁▁▁▁▁▁▁▁▁
faults               1 kill n1   2 kill n2  3 kill n3  4 kill n1  5 kill n2"""


def test_report_lines_of_a_pass() -> None:
    assert "\n".join(report_lines(drill_report.leader_kill())) == PASSED


@pytest.mark.parametrize("make", REPORTS)
def test_report_lines_below_the_headline_fit_a_terminal(make: Callable[[], Report]) -> None:
    assert max(map(width, report_lines(make())[1:])) <= WIDTH


@pytest.mark.parametrize("make", REPORTS)
def test_report_lines_have_the_same_text_in_colour(make: Callable[[], Report]) -> None:
    painted = "\n".join(report_lines(make(), Paint(on=True)))

    assert "\x1b[" in painted
    assert re.sub(r"\x1b\[[0-9;]*m", "", painted) == "\n".join(report_lines(make()))


@pytest.mark.parametrize(
    ("make", "said"),
    [
        (
            drill_report.over_budget,
            ["✗ OVER BUDGET", "max 2218ms > 1.5s ✗ exceeded", "is more than 1.5s"],
        ),
        (drill_report.violated, ["✗ VIOLATED", "1 lost ✗", "1 stale ✗", "linearizability ✗"]),
        (drill_report.void, ["? INCONCLUSIVE", "0 faults", "? inconclusive", "100 are needed"]),
        (drill_report.aborted, ["✗ ABORTED", "1 fault ", "step 2, wait"]),
        (drill_report.against_etcd, ["3 nodes (etcd)", " - - - +271 ms "]),
    ],
)
def test_report_lines_name_the_result(make: Callable[[], Report], said: list[str]) -> None:
    text = " ".join(" ".join(report_lines(make())).split())

    assert [words for words in said if words not in text] == []


def test_report_lines_of_one_node_count_it_in_the_singular() -> None:
    alone = msgspec.structs.replace(drill_report.against_etcd(), nodes=1)

    assert "  1 node (etcd)  " in "\n".join(report_lines(alone))


def test_report_lines_of_many_faults_choose_the_longest_gaps() -> None:
    report = drill_report.leader_kill(faults=30)
    worst = max(report.failovers, key=lambda found: found.unavailable_ms)
    text = "\n".join(report_lines(report))

    assert "20 more rows in the report" in text
    assert re.search(rf"^ *{(worst.injection + 1) // 2} +kill leader", text, re.M)


def test_report_lines_split_no_outage_of_zero() -> None:
    report = drill_report.leader_kill()
    served = [msgspec.structs.replace(each, unavailable_ms=0.0) for each in report.failovers]

    text = "\n".join(report_lines(msgspec.structs.replace(report, failovers=tuple(served))))

    assert re.search("unavailable +0 ms", text)
    assert not re.search(r"^ +detect +\d", text, re.MULTILINE)


def test_views_of_a_slow_cluster_say_what_counts_as_an_outage() -> None:
    slow = msgspec.structs.replace(drill_report.leader_kill(), stall_ms=759.0)

    for text in ("\n".join(report_lines(slow)), markdown_text(slow), html_page(slow)):
        assert "ith a leader, only responses slower than 759 ms count as an outage" in text


def test_report_lines_show_a_bound_of_no_figure() -> None:
    report = drill_report.leader_kill()
    slow = msgspec.structs.replace(report.budget[0], name="write_p99_max", found="3.1s", kept=False)
    lines = report_lines(msgspec.structs.replace(report, budget=(slow,)))

    assert "budget      write_p99_max 3.1s > 1.5s ✗ exceeded" in lines


def test_unknown_figure_is_neither_kept_nor_exceeded() -> None:
    report = drill_report.leader_kill()
    unknown = msgspec.structs.replace(report.budget[1], found="unknown", kept=False)
    text = "\n".join(report_lines(msgspec.structs.replace(report, budget=(unknown,))))

    assert "max ≤ 2 ? inconclusive" in text


def test_lines_of_a_failed_command_are_joined() -> None:
    said = "exec: ./check.sh: exit code 1: orders in etcd: 10\r\norders served: 9\n"

    assert short(said, 100).endswith("orders in etcd: 10; orders served: 9")


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        ("link a-b count 1 answer lost → rate", "link a-b --count 1 --answer lost → rate"),
        ("link n1-n2 blocked", "link n1-n2 --block"),
        ("link all duplicate 5% for 2s", "link all --dup 5% --for 2s"),
    ],
)
def test_link_fault_is_shown_with_the_options_of_the_command(stored: str, shown: str) -> None:
    report = drill_report.leader_kill()
    link = replace(report.injections[0], verb="link", text=stored)

    assert shown in markdown_text(replace(report, injections=(link,))).replace("\\", "")

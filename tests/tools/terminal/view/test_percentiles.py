"""Percentiles keep their order in each view, and all views of a status show the same digits."""

import re

from hypothesis import example, given
from hypothesis import strategies as st

from conclave.percentile import percentile
from conclave.tools.bench.plan import Plan
from conclave.tools.bench.report import make_report
from conclave.tools.terminal.top.cell import link_rows
from conclave.tools.terminal.view.colour import PLAIN
from conclave.tools.terminal.view.status_view import link_lines, rtt_cell
from tests.support.status_document import node_document, status_document

EDGES_MS = st.sampled_from([0.05, 9.95, 10, 55.83, 999.5, 9_995])
NEAR_EDGE_MS = st.builds(lambda edge, by: edge * by, EDGES_MS, st.floats(0.999, 1.001))
DURATIONS_MS = st.lists(st.floats(0.001, 90_000) | NEAR_EDGE_MS, min_size=1, max_size=5).map(sorted)


def shown_ms(text):
    """The durations in a text. A number without a unit is in milliseconds."""
    found = re.findall(r"(?<![\w.])(\d+(?:\.\d+)?) ?(s\b)?", text)
    return [float(number) * (1e3 if unit else 1) for number, unit in found]


@given(DURATIONS_MS)
@example([55.83])
def test_views_of_a_round_trip_agree_and_keep_the_order(durations_ms):
    shares = {"p50_ms": 0.5, "p99_ms": 0.99, "max_ms": 1.0}
    trip = {name: percentile(durations_ms, share) for name, share in shares.items()}
    trip |= {"period_ms": 2_000.0, "unanswered_ratio": None}
    link = {"from": "n1", "to": "n2", "age_ms": None, "count": None, **trip}

    in_nodes = shown_ms(rtt_cell(node_document("n2", hb_rtt=trip), PLAIN))
    in_links = shown_ms(link_lines([link], "", PLAIN)[-1])
    in_top = shown_ms(link_rows(status_document(links=[link]))[0][2].plain)

    p50, p99, longest = in_links
    assert p50 <= p99 <= longest
    assert in_nodes == in_top == [p50, p99]


@given(DURATIONS_MS)
def test_benchmark_keeps_the_order(durations_ms):
    report = make_report(
        Plan(workload="put", endpoints=("127.0.0.1:1",)), [ms / 1e3 for ms in durations_ms], {}, 1.0
    )

    p50, p99, longest = shown_ms(report.line().partition("/s")[2])

    assert p50 <= p99 <= longest

"""Each form of a report shows the requests around a finding, and the built-in workload last."""

from __future__ import annotations

import re
from xml.etree import ElementTree

import msgspec
import pytest
from msgspec.structs import replace

from conclave.tools.drill.report.document import Report, ServiceTrace, decode_report, encode_report
from conclave.tools.drill.view.junit import junit_xml
from conclave.tools.drill.view.markdown import markdown_text
from conclave.tools.drill.view.page import html_page
from conclave.tools.drill.view.text import WIDTH, report_lines
from tests.support.traced_run import REPLICAS, expired_lock, reads, record, report_of, two_leaders
from tests.tools.drill.view.test_claim import views_of
from tests.tools.drill.view.test_page import Page

LOAD = "etcd under the built-in workload"


@pytest.fixture(scope="module")
def report() -> Report:
    return report_of(two_leaders(), [*expired_lock(), *reads(500)])


def test_every_view_has_the_cause_and_names_the_whole_trace(report: Report) -> None:
    for text in views_of(report).texts:
        assert "lease aa → error: expired or revoked" in text
        assert "trace.jsonl" in text
        assert re.search(r"\d+ rows omitted", text)


def test_terminal_is_short(report: Report) -> None:
    lines = report_lines(report)

    assert len(lines) < 50
    assert max(map(len, lines[1:])) <= WIDTH
    assert lines[-1].startswith(LOAD)
    assert not any("linearizability" in line for line in lines)


def test_page_has_a_lane_for_each_replica(report: Report) -> None:
    (markup, *_) = re.findall(r'class="scroll lanes".*?(<table>.*?</table>)', html_page(report))
    rows = ElementTree.fromstring(markup).iter("tr")
    head, *body = (["".join(cell.itertext()) for cell in row][1:] for row in rows)

    assert head == [*REPLICAS]
    assert ["n1 grant → lease aa, ttl 3s", ""] in body
    assert ["", "n1 grant → lease bb, ttl 3s"] in body
    assert ["fault 1: pause app-1"] in body


@pytest.mark.parametrize("write", [markdown_text, html_page])
def test_own_load_is_folded_at_the_end(report: Report, write) -> None:
    before, _, after = write(report).partition(f"<details><summary>{LOAD}")

    assert "trace.jsonl" in before
    assert ("linearizability" in before, "linearizability" in after) == (False, True)


def test_violation_by_the_cluster_is_not_folded(report: Report) -> None:
    broken = replace(report, operations=replace(report.operations, lost=1))

    for text in views_of(broken).texts:
        assert "1 lost" in text
        assert LOAD not in text


@pytest.mark.parametrize(
    ("trace", "said"),
    [
        (ServiceTrace(traced=REPLICAS), "empty. The service probably does not read its endpoints"),
        (ServiceTrace(untraced=REPLICAS, hint="add --trace"), "To trace them: add --trace"),
    ],
)
def test_finding_without_requests_says_why(trace: ServiceTrace, said: str) -> None:
    for text in views_of(report_of(two_leaders(trace=trace), [])).texts:
        assert said in text


def test_keys_and_values_stay_text() -> None:
    bad = "</td><script>x</script> | `a` [b](c) \x1b[2J\x00\n::error::x ]]>"
    report = report_of(
        two_leaders(), [record(17, 1, "put", bad, request=bad * 50, outcome="error")]
    )

    terminal, markdown, page = (
        "\n".join(report_lines(report)),
        markdown_text(report),
        html_page(report),
    )

    assert page.count("<script") == 1
    assert "<script>x</script>" in " ".join(Page(page).words)
    assert r"\</td\>\<script\>x\</script\> \| \`a\` \[b\](c)" in markdown
    assert not re.search("[\x00\x1b]|^ *::error", terminal + markdown + page, re.MULTILINE)
    assert "<script>" in "".join(ElementTree.fromstring(junit_xml([report])).itertext())


def test_report_without_the_new_keys_still_opens(report: Report) -> None:
    assert decode_report(encode_report(report)) == report
    old = msgspec.to_builtins(report)
    del old["services"][0]["trace"], old["services"][0]["findings"]

    lines = report_lines(decode_report(msgspec.json.encode(old)))

    assert "two leaders" in " ".join(lines)
    assert "trace" not in " ".join(lines)

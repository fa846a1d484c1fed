"""report.md and the summary for GitHub, read by a Markdown parser."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from markdown_it import MarkdownIt

from conclave.tools.drill.report.document import Report
from conclave.tools.drill.view.markdown import github_summary, markdown_text
from conclave.tools.report.markdown import fenced
from tests.support import drill_report

READER = MarkdownIt("commonmark").enable("table")


@pytest.mark.parametrize(
    ("make", "heading"),
    [
        (drill_report.leader_kill, "✓ leader-kill: passed"),
        (drill_report.over_budget, "✗ leader-kill: over budget"),
        (drill_report.violated, "✗ leader-kill: violated"),
        (drill_report.void, "? leader-kill: inconclusive"),
        (drill_report.aborted, "✗ leader-kill: aborted"),
        (drill_report.against_etcd, "✓ leader-kill: passed"),
    ],
)
def test_markdown_text_begins_with_the_outcome(make: Callable[[], Report], heading: str) -> None:
    html = READER.render(markdown_text(make()))

    assert html.startswith(f"<h2>{heading}</h2>")


def test_markdown_text_of_hostile_values_has_no_markup_of_theirs() -> None:
    text = markdown_text(drill_report.hostile())
    html = READER.render(text)

    assert "<img" not in html
    assert "<script" not in html
    assert html.count("<h2>") == 1
    assert html.count("<details>") == html.count("</details>") > 1
    text.encode()


def test_fenced_text_cannot_end_its_block() -> None:
    html = READER.render(fenced("a\n````\n<b>", "yaml"))

    assert html == '<pre><code class="language-yaml">a\n````\n&lt;b&gt;\n</code></pre>\n'


def test_github_summary_brings_faults_and_plan_only_when_something_is_wrong() -> None:
    assert "kill leader" not in github_summary(drill_report.leader_kill())
    assert "kill leader" in github_summary(drill_report.over_budget())

"""A partial search looks partial in each report."""

import pytest

from conclave.tools.explore.report.view.github import job_summary
from conclave.tools.explore.report.view.junit import junit_xml
from conclave.tools.explore.report.view.page import html_page
from conclave.tools.explore.report.view.text import count_line

pytestmark = pytest.mark.parametrize("view", [count_line, junit_xml, html_page, job_summary])


def test_search_without_time_names_what_it_lacks(scripted, view):
    report = scripted(faults=(), for_s=0)

    assert report.exit_code == 0
    assert (
        "partial search, 1 of 12 runs; not covered: step 2, delay, down, lost, reject;"
        " partly covered: step 1, crash"
    ) in view(report)


def test_shard_counts_the_runs_of_all_shards(scripted, view):
    report = scripted(faults=(), shard=(1, 2))

    assert f"partial search, {len(scripted.performed)} of 12 runs" in view(report)


def test_whole_search_is_not_partial(scripted, view):
    assert "partial" not in view(scripted(faults=())).lower()

"""report.html is valid and loads no other file, whatever the report contains."""

from __future__ import annotations

import re
from collections.abc import Callable
from html.parser import HTMLParser

import msgspec
import pytest

from conclave.tools.drill.report.document import FAILOVER, Report
from conclave.tools.drill.view.page import html_page
from conclave.wording import format_measured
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
EMPTY = {"meta", "input", "br"}
"""Elements without an end tag."""
LOADING = {"src", "srcset", "data", "poster", "action", "background", "cite", "formaction"}


class Page(HTMLParser):
    """Parses a page strictly: elements are closed in order, and IDs are unique."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.open: list[str] = []
        self.ids: list[str] = []
        self.links: list[str] = []
        self.tags: set[str] = set()
        self.handlers: list[str] = []
        self.words: list[str] = []
        self.feed(text)
        self.close()
        assert self.open == []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.add(tag)
        for name, value in attrs:
            self.ids += [value or ""] if name == "id" else []
            self.links += [value or ""] if name in {"href", "xlink:href"} | LOADING else []
            self.handlers += [name] if name.startswith("on") else []
        if tag not in EMPTY:
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.handle_starttag(tag, attrs)
        if tag not in EMPTY:
            self.open.pop()

    def handle_endtag(self, tag: str) -> None:
        if tag not in EMPTY:
            assert self.open.pop() == tag

    def handle_data(self, data: str) -> None:
        self.words.append(data)


@pytest.mark.parametrize("make", REPORTS)
def test_html_page_is_valid_and_loads_no_file(make: Callable[[], Report]) -> None:
    report = make()
    text = html_page(report)
    page = Page(text)

    assert len(page.ids) == len(set(page.ids))
    assert {link for link in page.links if link[1:] not in page.ids} == set()
    assert page.handlers == []
    assert not page.tags & {"img", "link", "iframe", "object", "base", "embed"}
    assert not re.search(r"url\((?!#)|@import", text)
    text.encode()


def test_html_page_begins_with_the_outcome() -> None:
    page = Page(html_page(drill_report.violated()))
    words = " ".join(page.words)

    assert words.index("VIOLATED") < words.index("1 read was stale") < words.index("Timeline")
    assert "key k17: read 1203 saw revision 88" in words


def test_html_page_shows_hostile_text_as_text() -> None:
    page = Page(html_page(drill_report.hostile()))

    assert any("</script><img src=" in word for word in page.words)
    assert not re.search("[\x00\x1b\ud800-\udfff\u202e]", "".join(page.words))


def test_html_page_draws_the_run_in_the_colours_of_the_page() -> None:
    text = html_page(drill_report.leader_kill())

    assert text.count("<svg") == 4  # each for a wide and a narrow screen
    assert "fill:var(--load)" in text


@pytest.mark.slow
def test_html_page_of_a_hundred_thousand_events_stays_small_and_says_so() -> None:
    report = drill_report.hostile(events=100_000)
    text = html_page(report)

    assert len(text.encode()) < 4_000_000
    assert "more are in events.jsonl" in text
    assert text.count("leader.elected") >= len(report.failovers)


def test_html_page_of_five_minutes_takes_a_few_hundred_kilobytes() -> None:
    report = drill_report.leader_kill(faults=50)
    assert report.duration_ms > 300_000

    assert len(html_page(report).encode()) < 400_000


def test_html_page_of_an_outcome_that_a_later_version_adds() -> None:
    report = msgspec.structs.replace(drill_report.leader_kill(), outcome="puzzled", exit_code=14)

    assert "PUZZLED" in html_page(report)


def test_html_page_shows_an_outage_without_a_fault() -> None:
    report = msgspec.structs.replace(drill_report.leader_kill(), failovers=(), injections=())
    longest = max(one.ended_ms - one.began_ms for one in report.windows if one.client == FAILOVER)
    words = " ".join(Page(html_page(report)).words)

    assert f"longest outage {format_measured(longest)} not caused by" in words

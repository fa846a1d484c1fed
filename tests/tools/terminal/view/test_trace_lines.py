"""The lines of a trace, and folding while it is followed."""

from __future__ import annotations

from collections.abc import Iterable

from conclave.cluster.host.trace_file import dropped
from conclave.tools.terminal.view.colour import Paint
from conclave.tools.terminal.view.trace_lines import Item, LiveFolding, TraceLines
from conclave.tools.terminal.view.trace_marks import Mark
from conclave.tools.terminal.view.trace_view import Repeated
from tests.tools.terminal.view.test_trace_view import record, renewal

RENEWED = "app  n1  keep-alive  lease 694d → ttl 10s"


def texts(items: Iterable[Item]) -> list[str]:
    """The lines without the times, which are local."""
    lines = map(TraceLines(["app"]).line, items)
    return [line.partition("  ")[2].partition(" since ")[0] for line in lines]


def test_followed_run_has_a_line_at_its_start_and_one_at_its_end() -> None:
    folding = LiveFolding()

    lines = [texts(folding.add([renewal(at)], [])) for at in range(3)]

    assert lines == [[f"{RENEWED}  1.0 ms"], [], []]
    assert folding.end(before_ms=3000) == []
    assert texts(folding.end(before_ms=9000)) == [f"{RENEWED} (3 times"]
    assert folding.end() == []


def test_end_of_a_followed_run_has_the_last_revision() -> None:
    folding = LiveFolding()
    records = [record(at, "progress", response=f"rev {at}") for at in (1, 2, 3)]

    first, last = texts([*folding.add(records, []), *folding.end()])

    assert "rev 1" in first
    assert last.endswith("rev 3 (3 times")


def test_mark_ends_a_followed_run() -> None:
    items = LiveFolding().add([*map(renewal, range(3))], [Mark(1500, "fault: pause n2")])

    assert texts(items)[1:] == [f"{RENEWED} (2 times", "── fault: pause n2", f"{RENEWED}  1.0 ms"]


def test_failed_keep_alive_follows_the_end_of_its_run() -> None:
    failed = renewal(2, outcome="error", response="expired", ttl_s=0)

    _, ended, last = texts(LiveFolding().add([renewal(0), renewal(1), failed], []))

    assert ended == f"{RENEWED} (2 times"
    assert last.endswith("→ error: expired  1.0 ms")


def test_dropped_records_look_like_a_mark() -> None:
    row = Repeated.once(dropped("app", 0, "7 records"))

    assert texts([row]) == ["── dropped: app: missing from the trace: 7 records"]


def test_keys_and_values_have_no_control_characters_in_a_coloured_line() -> None:
    text = "a\x1b[35m\n\x9b\u202eb"
    row = Repeated.once(record(1e300, "put", key=text, request=text, response=text))

    line = TraceLines(["app"], Paint(on=True)).line(row)

    assert line.count("a�[35m\\n��b") == 3

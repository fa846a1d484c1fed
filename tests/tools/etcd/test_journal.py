"""The log in etcd's format, and when it reports that clients are served."""

from __future__ import annotations

import fcntl
import json
import os
import select
import threading
from collections.abc import Iterator

import pytest

from conclave.tools.etcd.journal import Journal, console_line, json_line, stamp


class Written:
    """A journal, and the lines that it wrote."""

    def __init__(self, level: str = "info", form: str = "json") -> None:
        self._reader, self.writer = os.pipe()
        os.set_blocking(self._reader, False)
        self.journal = Journal([self.writer], level, form, clock=lambda: 0.0)

    def text(self) -> str:
        try:
            return os.read(self._reader, 1 << 16).decode()
        except BlockingIOError:
            return ""

    def messages(self) -> list[str]:
        return [json.loads(line)["msg"] for line in self.text().splitlines()]

    def close(self) -> None:
        for descriptor in (self._reader, self.writer):
            os.close(descriptor)


@pytest.fixture
def written() -> Iterator[Written]:
    written = Written()
    yield written
    written.close()


@pytest.mark.parametrize("order", [["serving", "published"], ["published", "serving"]])
def test_ready_needs_port_and_name(written: Written, order: list[str]) -> None:
    calls: list[str] = []
    written.journal.ready = lambda: calls.append("ready")

    written.journal.report(order[0])
    after_one = list(calls)
    written.journal.report(order[1])
    written.journal.report(order[0])

    assert (after_one, calls) == ([], ["ready"])


def test_lines_below_the_level_are_not_written() -> None:
    written = Written("warn")
    written.journal.write("info", "no")
    written.journal.write("warn", "yes")
    written.journal.write("fatal", "last")

    assert written.messages() == ["yes", "last"]
    written.close()


def test_fatal_line_has_its_reason(written: Written) -> None:
    written.journal.report("quarantined", reason="the disk lost its tail")

    [line] = [json.loads(line) for line in written.text().splitlines()]
    assert (line["level"], line["error"]) == ("fatal", "the disk lost its tail")


def test_signal_and_removal_have_etcds_text(written: Written) -> None:
    written.journal.report("stopping", signal="SIGINT")
    written.journal.report("removed", reason="x")

    messages = written.messages()
    assert "received signal; shutting down" in messages
    assert "the member has been permanently removed from the cluster" in messages


def test_line_names_the_place_that_logs(written: Written) -> None:
    written.journal.report("node.cleared")

    place, _, number = json.loads(written.text())["caller"].partition(":")
    assert (place, number.isdigit()) == ("etcd/test_journal.py", True)


def test_refused_client_is_a_warning_with_etcds_text(written: Written) -> None:
    written.journal.log("client.refused", cause="not tls")

    line = json.loads(written.text())
    assert (line["level"], line["cause"]) == ("warn", "not tls")
    assert line["msg"] == "rejected connection on client endpoint"


def test_closed_log_target_does_not_block() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    journal = Journal([writer], "info", "json")

    journal.write("info", "dropped")

    assert journal.dropped == 1
    os.close(writer)


@pytest.mark.parametrize("size", [10, 3 * select.PIPE_BUF])
def test_blocked_log_target_does_not_block(size: int) -> None:
    """A fixture that never reads its member's log must not stop the member."""
    reader, writer = os.pipe()
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 2 * select.PIPE_BUF)
    journal = Journal([writer], "info", "json")

    def write_more_than_fits() -> None:
        while not journal.dropped:
            journal.write("info", "x" * size)

    writing = threading.Thread(target=write_more_than_fits, daemon=True)
    writing.start()
    writing.join(30)

    assert not writing.is_alive()
    assert os.get_blocking(writer)  # other processes may use the same terminal
    assert len(os.read(reader, 4 * select.PIPE_BUF)) > select.PIPE_BUF
    os.close(reader)
    os.close(writer)


def test_forms() -> None:
    moment = stamp(1_000_000_000.000001)

    assert moment == "2001-09-09T01:46:40.000001Z"
    assert json_line(moment, "info", "d/f.py:1", "m", {"a": 1}) == (
        '{"level":"info","ts":"2001-09-09T01:46:40.000001Z","caller":"d/f.py:1","msg":"m","a":1}\n'
    )
    assert (
        console_line(moment, "info", "d/f.py:1", "m", {"a": 1})
        == f'{moment}\tinfo\td/f.py:1\tm\t{{"a": 1}}\n'
    )
    assert console_line(moment, "info", "d/f.py:1", "m", {}) == f"{moment}\tinfo\td/f.py:1\tm\n"

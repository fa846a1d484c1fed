"""The log of a service: times without times in the text, and a new beginning."""

from __future__ import annotations

import os
from datetime import UTC, datetime, timedelta
from pathlib import Path

from conclave.cluster.process import service_log
from conclave.cluster.process.service_log import LogFile
from conclave.tools.terminal.view.log_view import merged


def lines_of(log: Path) -> list[str]:
    return [line.text for line in merged({"app": log})]


def test_lines_without_a_time_have_the_time_of_their_writing(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("old\n")
    os.utime(log, (1_000, 1_000))
    file = LogFile(str(log))
    with log.open("a") as program:
        program.write("1999-01-01 00:00:00 new\n")
    file.look()

    old, new = merged({"app": log})

    assert old.moment == datetime.fromtimestamp(1_000, UTC)
    assert datetime.now(UTC) - new.moment < timedelta(minutes=1)


def test_log_that_begins_anew_keeps_its_last_lines(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(service_log, "LOG_BYTES_MAX", 20)
    monkeypatch.setattr(service_log, "LOG_BYTES_KEPT", 8)
    log = tmp_path / "log"
    file = LogFile(str(log))
    log.write_text("a long first line\nlast one\n"[:27])
    file.look()
    assert log.stat().st_size == 0
    with log.open("a") as program:
        program.write("next\n")
    file.look()

    assert lines_of(log) == ["ast one", "next"]


def test_colours_are_left_out(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("\x1b[31merror\x1b[0m: \x1b]0;title\x07no disk\n")

    assert lines_of(log) == ["error: no disk"]

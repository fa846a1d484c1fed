"""The event log: numbering across runs, the file, followers."""

from __future__ import annotations

import json
import resource
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.host import event as module
from conclave.cluster.host.event import EventLog, predecessor, read_events
from conclave.cluster.model.document import Event
from tests.support.descriptors import descriptors_reused


class Clock:
    """Seconds that move only when told."""

    def __init__(self, now: float) -> None:
        self.now = now

    def __call__(self) -> float:
        return self.now


def make(path: Path, monotonic: Clock | None = None) -> EventLog:
    return EventLog(path / "events.jsonl", Clock(1_800_000_000.25), monotonic or Clock(50.0))


def test_event_carries_numbers_and_times(tmp_path: Path) -> None:
    clock = Clock(50.0)
    events = make(tmp_path, clock)
    clock.now = 51.5

    event = events.append("node.exited", "n2", signal="SIGKILL")

    assert event == {
        "seq": 1,
        "ts": "2027-01-15T08:00:00.250Z",
        "t_ms": 1500.0,
        "type": "node.exited",
        "node": "n2",
        "signal": "SIGKILL",
    }


def test_event_file_has_one_line_each(tmp_path: Path) -> None:
    events = make(tmp_path)
    kept = [events.append("a"), events.append("b", text="two\nlines")]

    lines = (tmp_path / "events.jsonl").read_text().splitlines()

    assert [json.loads(line) for line in lines] == kept


def test_event_numbers_go_on_across_runs(tmp_path: Path) -> None:
    first = make(tmp_path)
    first.append("a")
    first.append("b")
    first.close()

    assert make(tmp_path).append("c")["seq"] == 3


def test_torn_last_line_is_skipped(tmp_path: Path) -> None:
    first = make(tmp_path)
    first.append("a")
    first.close()
    path = tmp_path / "events.jsonl"
    path.write_bytes(path.read_bytes() + b'{"seq": 2, "ty')

    assert make(tmp_path).seq == 1
    assert [event["type"] for event in read_events(path)] == ["a"]


def test_event_after_a_torn_line_is_kept(tmp_path: Path) -> None:
    path = tmp_path / "events.jsonl"
    path.write_bytes(b'{"seq": 2, "ty')

    make(tmp_path).append("cluster.starting")

    assert [event["type"] for event in read_events(path)] == ["cluster.starting"]


def test_event_after_a_full_disk_is_kept(tmp_path: Path) -> None:
    """The disk takes a part of one line, nothing of the next, and then has room again."""
    events, path = make(tmp_path), tmp_path / "events.jsonl"
    events.append("a")
    unlimited = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (path.stat().st_size + 10, unlimited[1]))
    try:
        events.append("b")
        events.append("c")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, unlimited)
    events.append("d")

    assert [(event["seq"], event["type"]) for event in read_events(path)] == [(1, "a"), (4, "d")]
    assert make(tmp_path).seq == 4


def test_event_since_gives_what_was_missed(tmp_path: Path) -> None:
    events = make(tmp_path)
    for kind in "abc":
        events.append(kind)

    assert [event["type"] for event in events.since(1)] == ["b", "c"]


def test_follower_gets_events_until_it_stops(tmp_path: Path) -> None:
    events = make(tmp_path)
    heard: list[Event] = []
    unfollow = events.follow(heard.append)
    events.append("a")
    unfollow()
    events.append("b")

    assert [event["type"] for event in heard] == ["a"]


def test_event_file_starts_over_at_its_bound(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "FILE_BYTES_MAX", 300)
    events = make(tmp_path)
    for number in range(8):
        events.append("filler", number=number)
    path = tmp_path / "events.jsonl"

    assert path.stat().st_size <= 300
    assert predecessor(path).exists()
    assert list(read_events(path))[-1]["number"] == 7
    events.close()
    assert make(tmp_path).seq == 8


def test_event_file_starts_over_later_when_no_file_can_be_opened(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "FILE_BYTES_MAX", 1)
    events = make(tmp_path)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, hard))
    try:
        events.append("a")
        events.append("b")
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    path = tmp_path / "events.jsonl"
    assert [event["type"] for event in read_events(path)] == ["a", "b"]

    events.append("c")

    assert [event["type"] for event in read_events(path)] == ["a", "b", "c"]
    assert path.stat().st_size == 0


def test_event_unwritable_file_keeps_events_in_memory(tmp_path: Path) -> None:
    events = make(tmp_path)
    descriptor: Any = events._file
    with open("/dev/full", "wb") as full:
        import os

        os.dup2(full.fileno(), descriptor)
    events.append("a")

    assert [event["type"] for event in events.since(0)] == ["a"]


@pytest.mark.parametrize("deed", ["delete", "rotate", "truncate"])
def test_event_file_continues_after_outside_changes(tmp_path: Path, deed: str) -> None:
    events, path = make(tmp_path), tmp_path / "events.jsonl"
    events.append("a")
    match deed:
        case "delete":
            path.unlink()
        case "rotate":
            path.rename(tmp_path / "events.jsonl.1")
            path.touch()
        case "truncate":
            path.write_bytes(b"")

    events.append("b")

    assert [event["type"] for event in read_events(path)] == ["a", "b"]


def test_event_file_in_a_deleted_directory_is_no_failure(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    directory.mkdir()
    events = make(directory)
    (directory / "events.jsonl").unlink()
    directory.rmdir()

    events.append("a")

    assert [event["type"] for event in events.since(0)] == ["a"]
    assert not directory.exists()


def test_closed_log_leaves_other_files_alone(tmp_path: Path) -> None:
    log = make(tmp_path)

    with descriptors_reused(log.close):
        log.append("late")
        log.close()

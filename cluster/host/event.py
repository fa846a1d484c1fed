"""The event log: numbers events, writes them to `events.jsonl` and passes them to subscribers.

    {"seq": 812, "ts": "2026-01-31T09:21:07.123Z", "t_ms": 252113.4, "type": "leader.elected", …}

`seq` continues across runs, so that a reader notices a gap. `t_ms` counts from the start of this
supervisor. Status and history are computed from the same events, so they agree.

The file is written at once but not synced. When it reaches its size limit, a new file begins and
one predecessor is kept. A file that was deleted, rotated by another program or truncated is written
again from memory.
"""

from __future__ import annotations

import json
import os
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, TypeGuard

from conclave.cluster.host.places import parse_json
from conclave.cluster.model.document import Event
from conclave.cluster.model.request_id import current_request_id

KEPT = 10_000
"""Events in memory, for clients that reconnect with the last `seq` they saw."""
FILE_BYTES_MAX = 64 << 20
TAIL_BYTES = 64 * 1024
SEQ_MAX = 2**53
"""The largest integer that every JSON parser reads exactly."""
MOMENT_MS_MAX = 1e15
Follower = Callable[[Event], None]
"""A subscriber to events. It is not a Raft follower."""


class EventLog:
    """Appends events. Only the supervisor's event loop uses it.

    Args:
        wall: seconds since the epoch, for `ts`.
        monotonic: seconds of a monotonic clock, for `t_ms`.
    """

    def __init__(
        self, path: Path, wall: Callable[[], float], monotonic: Callable[[], float]
    ) -> None:
        self._path = path
        self._wall = wall
        self._monotonic = monotonic
        self.began_s = monotonic()
        """The monotonic clock at `t_ms` 0."""
        self._file = _open(path)
        self._size = os.fstat(self._file).st_size
        """Size of the file after our last write."""
        self._recent: deque[Event] = deque(maxlen=KEPT)
        self._followers: set[Follower] = set()
        self.seq = _last_seq(path)

    def now_ms(self) -> float:
        """Milliseconds since this supervisor started."""
        return (self._monotonic() - self.began_s) * 1e3

    def append(self, kind: str, /, node: str | None = None, **facts: Any) -> Event:
        """Number an event, write it and pass it to the followers."""
        self.seq += 1
        event: Event = {
            "seq": self.seq,
            "ts": rfc3339(datetime.fromtimestamp(self._wall(), UTC)),
            "t_ms": round(self.now_ms(), 3),
            "type": kind,
        }
        if node is not None:
            event["node"] = node
        if request := current_request_id():
            event["request"] = request
        event.update(facts)
        self.keep()
        self._write(_line(event))
        self._recent.append(event)
        for follower in tuple(self._followers):
            follower(event)
        return event

    def since(self, seq: int) -> list[Event]:
        """Events after `seq` that are still in memory, oldest first."""
        return [event for event in self._recent if event["seq"] > seq]

    def follow(self, follower: Follower) -> Callable[[], None]:
        """Call `follower` with every new event; returns a function that ends this."""
        self._followers.add(follower)
        return lambda: self._followers.discard(follower)

    def keep(self) -> None:
        """Write the events of this run again if the file was deleted, moved or truncated."""
        with suppress(OSError):  # a later event tries again
            if not self._in_place():
                self._switch_to(_open(self._path))
                self._write(b"".join(map(_line, self._recent)))

    def close(self) -> None:
        """Close the file. Idempotent. Later events stay in memory."""
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    def _in_place(self) -> bool:
        held = os.fstat(self._file)
        try:
            found = os.stat(self._path)
        except FileNotFoundError:
            return False
        return os.path.samestat(held, found) and held.st_size >= self._size

    def _write(self, line: bytes) -> None:
        try:
            os.write(self._file, line if self._ends_with_newline() else b"\n" + line)
            self._size = os.fstat(self._file).st_size
            if self._size > FILE_BYTES_MAX:
                self._rotate()
        except OSError:
            # A full disk must not end the supervisor and all nodes. Events stay in memory, and
            # `seq` shows the gap in the file.
            return

    def _ends_with_newline(self) -> bool:
        """Whether the last line ends with a newline. On a full disk it may not, and the next event
        would be appended to it."""
        size = os.fstat(self._file).st_size
        return size == 0 or os.pread(self._file, 1, size - 1) == b"\n"

    def _rotate(self) -> None:
        # Opened first: without a free descriptor, the old file stays in use.
        place = self._path.with_suffix(".new")
        successor = _open(place)
        os.replace(self._path, predecessor(self._path))
        os.replace(place, self._path)
        self._switch_to(successor)

    def _switch_to(self, successor: int) -> None:
        os.close(self._file)
        self._file, self._size = successor, os.fstat(successor).st_size


def _line(event: Event) -> bytes:
    return json.dumps(event, separators=(",", ":")).encode() + b"\n"


def _open(path: Path) -> int:
    return os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)


def rfc3339(moment: datetime) -> str:
    """A moment in UTC, with milliseconds."""
    return moment.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def predecessor(path: Path) -> Path:
    """The previous event file."""
    return path.with_suffix(".1.jsonl")


def read_events(path: Path) -> Iterator[Event]:
    """All events on disk, oldest first. Lines that are no events are skipped."""
    for file in (predecessor(path), path):
        try:
            with open(file, "rb") as stream:
                yield from _events(stream.readlines())
        except FileNotFoundError:
            continue


def _events(lines: list[bytes]) -> Iterator[Event]:
    for line in lines:
        try:
            event = parse_json(line)
        except ValueError:
            continue
        if is_event(event):
            yield event


def is_event(found: Any) -> TypeGuard[Event]:
    """Whether a JSON value has the fields of an event, with valid types."""
    if not isinstance(found, dict):
        return False
    seq, moment = found.get("seq"), found.get("t_ms")
    return (
        type(seq) is int
        and 0 <= seq <= SEQ_MAX
        and isinstance(moment, int | float)
        and abs(moment) <= MOMENT_MS_MAX
        and isinstance(found.get("ts"), str)
        and isinstance(found.get("type"), str)
    )


def last_events(path: Path) -> list[Event]:
    """The events at the end of a file, oldest first."""
    with open(path, "rb") as stream:
        stream.seek(0, os.SEEK_END)
        stream.seek(max(0, stream.tell() - TAIL_BYTES))
        return list(_events(stream.readlines()))


def _last_seq(path: Path) -> int:
    found = [int(event["seq"]) for event in last_events(path)]
    if not found and predecessor(path).exists():
        return _last_seq(predecessor(path))
    return max(found, default=0)

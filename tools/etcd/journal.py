"""Writes the log of `conclave-etcd` in etcd's format: JSON lines, or zap's console format.

Most lines are conclave's own events. Lines that other programs wait for have etcd's text: clients
are served, a signal was received, or why the start failed.

    {"level":"info","ts":"2026-11-23T06:20:22.268114Z","caller":"etcd/program.py:9","msg":"…"}

As in etcd, "ready" means that the client port is open, there is a leader, and the cluster knows the
name of this member. If an output cannot take a line without blocking, the line is dropped.

Source: etcd server/embed/serve.go, etcd.go; client/pkg/logutil/zap.go (DefaultZapLoggerConfig).
"""

from __future__ import annotations

import json
import os
import select
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence

from conclave.node.flags.values import LEVELS
from conclave.node.metrics.event_log import EVENT_NOTES, QUIET_NOTES
from conclave.node.raft.ready import Note

STDERR = 2
STDOUT = 1
TARGETS = {"default": STDERR, "stderr": STDERR, "systemd/journal": STDERR, "stdout": STDOUT}
ERRORS = {"refused", "quarantined", "storage_failed", "invariant"}
SIGNALS = {"SIGTERM": "terminated", "SIGINT": "interrupt"}
OTHER_DATA = "rejected a peer that began with other data, or is of another cluster"
SAME_DATA = (
    "stop all members, and keep their directories. Then start all on the directories of one run of "
    "conclave-etcd convert, or restore all from one snapshot"
)


class Journal:
    """Writes log lines of a minimum level. It receives the events of the member."""

    def __init__(
        self,
        descriptors: Sequence[int],
        level: str,
        form: str,
        clock: Callable[[], float] = time.time,
    ) -> None:
        """`descriptors` are the outputs; `form` is json or console."""
        self._descriptors = descriptors
        self._least = LEVELS.index(level)
        self._line = LINES[form]
        self._clock = clock
        self._waiting_for = {"serving", "published"}
        self.on_serving: Callable[[], None] = _nothing
        """Called when the client port is open."""
        self.ready: Callable[[], None] = _nothing
        """Called when clients are served."""
        self.dropped = 0

    def write(self, level: str, message: str, facts: Mapping[str, object] | None = None) -> None:
        """Write one line."""
        if LEVELS.index(level) < self._least:
            return
        line = self._line(stamp(self._clock()), level, _caller(), message, facts or {}).encode()
        for descriptor in self._descriptors:
            if not _try_write(descriptor, line):
                self.dropped += 1

    def report(self, event: str, **facts: object) -> None:
        """Handle an event of the member."""
        if event == "stopping":
            signal = SIGNALS.get(str(facts.get("signal")), "")
            self.write("info", "received signal; shutting down", {"signal": signal})
            self.write("info", "closing etcd server")
        elif event == "removed":
            self.write("warn", "the member has been permanently removed from the cluster")
            self.write("warn", "data-dir used by this member must be removed")
        elif event in ERRORS:
            self.write("fatal", "etcd failed", {"kind": event, "error": facts.get("reason", "")})
        else:
            self.write("debug" if event in self._waiting_for else "info", event, facts)
        if event == "serving":
            self.on_serving()
        if event in self._waiting_for:
            self._waiting_for.discard(event)
            if not self._waiting_for:
                self.ready()

    def log(self, event: str, **facts: object) -> None:
        """Write an event that is only of interest in the log."""
        if event == "client.refused":
            self.write("warn", "rejected connection on client endpoint", facts)
        elif event == "transport.other_cluster":
            self.write("error", OTHER_DATA, {**facts, "hint": SAME_DATA})
        else:
            self.write("info", event, facts)

    def notes(self, notes: Iterable[Note]) -> None:
        """Write the notes of the Raft core."""
        for note in notes:
            if note.kind not in QUIET_NOTES:
                event = EVENT_NOTES.get(note.kind, f"raft.{note.kind.name.lower()}")
                facts: dict[str, object] = {"peer": f"{note.member:x}"} if note.member else {}
                self.write("info", event, {**facts, "detail": note.detail})


def open_targets(outputs: Sequence[str]) -> list[int]:
    """Open the targets of --log-outputs. Files are appended to.

    Raises:
        OSError: a file cannot be opened.
    """
    flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC
    return [
        TARGETS[output] if output in TARGETS else os.open(output, flags, 0o600)
        for output in outputs
    ]


def _try_write(descriptor: int, line: bytes) -> bool:
    """Write a line if the target takes it at once; return whether it did.

    Other processes share the descriptor, so it stays in blocking mode. A pipe that is ready for
    writing takes at least `PIPE_BUF` bytes. A pipe whose reader has stopped is never ready.
    """
    target = select.poll()
    target.register(descriptor, select.POLLOUT)
    try:
        for start in range(0, len(line), select.PIPE_BUF):
            if not target.poll(0):
                return False
            os.write(descriptor, line[start : start + select.PIPE_BUF])
    except OSError:
        return False
    return True


def _caller() -> str:
    """Return the place that logs, as zap names it: the directory, the file and the line."""
    frame = sys._getframe(1)
    while frame.f_code.co_filename == __file__ and frame.f_back is not None:
        frame = frame.f_back
    return "/".join(frame.f_code.co_filename.split("/")[-2:]) + f":{frame.f_lineno}"


def stamp(wall: float) -> str:
    """Return a time as etcd writes it, in UTC."""
    micros = int(wall * 1e6)
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(micros // 10**6)) + (
        f".{micros % 10**6:06}Z"
    )


def json_line(
    moment: str, level: str, caller: str, message: str, facts: Mapping[str, object]
) -> str:
    document = {"level": level, "ts": moment, "caller": caller, "msg": message, **facts}
    return json.dumps(document, separators=(",", ":"), default=str) + "\n"


def console_line(
    moment: str, level: str, caller: str, message: str, facts: Mapping[str, object]
) -> str:
    """Return a line in zap's console format."""
    rest = f"\t{json.dumps(dict(facts), default=str)}" if facts else ""
    return f"{moment}\t{level}\t{caller}\t{message}{rest}\n"


LINES = {"json": json_line, "console": console_line}


def _nothing() -> None:
    """The default of the callbacks."""

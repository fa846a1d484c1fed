"""Detects a fault command that succeeds, but has no effect on the member. Pure.

The user's *target file* gives the shell commands that pause, cut off, kill and stop the members of
an etcd that others run. A wrong command does nothing, or hits another process than the one at the
member's endpoint. The signs:

    pause        the member still answers
    cut          it still learns of new commits
    kill, stop   the same process answers after the restart
"""

from __future__ import annotations

from typing import Final

SIGNS: Final = 4
"""The number of answers that prove a missing effect. The first ones may have been in flight."""
DRAIN_S: Final = 1.0
"""Time in which a member that is cut off may still work on what it has received."""


class Effect:
    """Compares the answers of one member with its faults, across its restarts."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._paused_answers: int | None = None
        """Answers since the command `pause` has returned; None = no pause is in force."""
        self._cut_s: float | None = None
        """When the command `cut` has returned; None = no cut is in force."""
        self._commits = set[int]()
        """The commit indexes in its answers during the cut."""
        self._process_start: float | None = None
        self._ended = False
        """Whether a command has ended the process that `_process_start` belongs to."""
        self.missing = ""
        """The first effect that was missing; "" = none."""

    def paused(self) -> None:
        """Note that the command `pause` has returned."""
        self._paused_answers = 0

    def resumed(self) -> None:
        """Note that it may answer again."""
        self._paused_answers = None

    def cut(self, now_s: float) -> None:
        """Note that the command `cut` has returned."""
        if self._cut_s is None:
            self._cut_s, self._commits = now_s, set()

    def restored(self) -> None:
        """Note that it may reach the others again."""
        self._cut_s = None

    def ended(self) -> None:
        """Note that its `check` shows the end of its process after a command."""
        self._ended = True

    def answered(self, commit: int, now_s: float) -> None:
        """Take an answer to a request for its status."""
        if self._paused_answers is not None:
            self._paused_answers += 1
            if self._paused_answers >= SIGNS:
                self._miss("still responds after its 'pause' command")
        if self._cut_s is not None and now_s - self._cut_s > DRAIN_S:
            self._commits.add(commit)
            if len(self._commits) > SIGNS:
                self._miss("still receives new entries after its 'cut' command")

    def started_at(self, process_start: float) -> None:
        """Take the start time of the first process that answers after each start of the member."""
        if self._ended and process_start == self._process_start:
            self._miss("is still the same process, although its kill or stop command succeeded")
        self._process_start, self._ended = process_start, False

    def _miss(self, text: str) -> None:
        advice = "check that its commands in the target file act on the member at its endpoint"
        self.missing = self.missing or f"{self._name} {text}: {advice}"

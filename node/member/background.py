"""Work on the whole state that no request drives. The loop gives it a part of each tick.

    the state check  ──►  the checksum of a compaction  ──►  purges and defragmentations
    the count of all keys, while no entries are applied

The checksums read snapshots, for which LevelDB keeps deleted records. So a rewrite of the database
begins after them, and they get more time while it waits. A defragmentation ends the state check
instead: both follow a compaction, and the leader repeats the check.
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.node.machine.key_count import KeyCount
from conclave.node.member.parts import Parts

SECONDS = 0.001
STEPS_MAX = 16
"""Limits of the work in one tick."""
URGENT_SECONDS = 0.006
URGENT_STEPS_MAX = 96
"""The same if anything waits for the work, or nothing else is to do."""


class BackgroundWork:
    """The background work of one member."""

    def __init__(self, parts: Parts, clock: Callable[[], float]) -> None:
        self._parts = parts
        self._clock = clock
        self._count: KeyCount | None = None

    @property
    def pending(self) -> bool:
        """Whether `tick` should be called at every tick."""
        parts = self._parts
        return (
            parts.state_checker.computing
            or parts.machine.compaction_hashes.computing
            or self._wants_rewrite()
            or parts.machine.key_counts.incomplete
        )

    def tick(self, *, idle: bool, unchanged: bool) -> None:
        """Continue the first work that is left.

        Args:
            idle: this member has had little work since the last tick.
            unchanged: it has applied no entry for a while.
        """
        parts, count, self._count = self._parts, self._count, None
        checker, hashes = parts.state_checker, parts.machine.compaction_hashes
        checker.hasten()
        if checker.hashing and parts.defragmentation.pending:
            checker.abstain()
        if checker.hashing:
            self._run(checker.step, urgent=checker.is_awaited(idle=idle) or self._wants_rewrite())
        elif hashes.computing:
            self._run(hashes.step, urgent=self._wants_rewrite())
        elif self._wants_rewrite():
            parts.defragmentation.advance()
            parts.purge.advance()
        elif unchanged and parts.machine.key_counts.incomplete:
            # So that a client's first count finds the cache filled. Writes end this count, but the
            # cache keeps what it has learned.
            self._count = count = count or parts.machine.key_count()
            if self._run(count.step, urgent=idle):
                self._count = None
                parts.machine.key_counts.note_complete()

    def _wants_rewrite(self) -> bool:
        return self._parts.purge.busy or self._parts.defragmentation.pending

    def _run(self, step: Callable[[], bool], *, urgent: bool) -> bool:
        """Returns True after the last step."""
        until = self._clock() + (URGENT_SECONDS if urgent else SECONDS)
        for _ in range(URGENT_STEPS_MAX if urgent else STEPS_MAX):
            if step():
                return True
            if self._clock() >= until:
                break
        return False

"""Snapshot isolation for a read that takes several steps: all steps see the records of the first
one.

A `Reading` runs the steps (`node.machine.steps`). They read through a `Moment`, which at first
shows the live records. Before an entry can be applied between two steps, the caller calls `keep`,
which takes the snapshot. That costs some microseconds, so a read that ends in one step takes none.
"""

from __future__ import annotations

from collections.abc import Iterator

from conclave.node.machine.answer import Answer, Outcome
from conclave.node.machine.body import Part
from conclave.node.machine.errors import Refusal
from conclave.node.machine.key_count import KeyCountCache
from conclave.node.machine.steps import Steps
from conclave.node.machine.view import LiveView, View

Found = list[Part] | Refusal


class Moment:
    """A `View` that shows the present records until `keep`, and those of that moment afterwards."""

    __slots__ = ("_live", "_view", "key_counts")

    def __init__(self, view: LiveView, key_counts: KeyCountCache | None = None) -> None:
        """`key_counts` belongs to `view`."""
        self._view: View = view
        self._live: LiveView | None = view
        self.key_counts = key_counts
        """The cache of key counts; None = there is none, or it may no longer match this view."""

    def get(self, key: bytes) -> bytes | None:
        """See `View.get`."""
        return self._view.get(key)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """See `View.scan`."""
        return self._view.scan(lo, hi, reverse=reverse)

    def keep(self) -> None:
        """Take a snapshot of the records. It is freed with the last reference to this object."""
        if self._live is not None:
            self._view = self._live.kept()
            self._live = self.key_counts = None


class Reading:
    """An answer that is read in steps."""

    __slots__ = ("_found", "_moment", "_revision", "_steps")

    def __init__(self, moment: Moment, revision: int, steps: Steps[Found]) -> None:
        """`steps` reads `moment`, whose newest revision is `revision`."""
        self._moment: Moment | None = moment
        self._revision = revision
        self._steps: Steps[Found] | None = steps
        self._found: Found = []

    def step(self) -> bool:
        """Do one step, which takes less than a millisecond. Returns True after the last one."""
        if self._steps is None:
            return True
        try:
            next(self._steps)
        except StopIteration as end:
            self._found = end.value
            self._steps = self._moment = None  # the kept records use disk space
            return True
        return False

    def keep(self) -> None:
        """Call this before the state can change between two steps."""
        if self._moment is not None:
            self._moment.keep()

    def outcome(self) -> Outcome:
        """The answer, after the last step. Call it once."""
        found, self._found = self._found, []
        if isinstance(found, Refusal):
            return found
        return answer_of(self._revision, found)


def answer_of(revision: int, parts: list[Part]) -> Answer:
    """Return an answer whose body is `parts`. The first one is not nested."""
    first, *rest = parts
    assert isinstance(first, bytes)
    return Answer(revision, first, tuple(rest))

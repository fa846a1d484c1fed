"""Records what the simulated users of kubectl saw during a drill, and compares the records at its
end. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator

import msgspec

from conclave.tools.kube.client import Document
from conclave.tools.kube.informer import Change, Changed, Deleted, Listed, key_of

SHOWN_MAX = 3
"""Limit of object names in one finding."""


class Record(msgspec.Struct):
    """The results of one service since its first answer."""

    answered: int = 0
    failed: int = 0
    longest_ms: float = 0.0
    """Longest time without an answer; for a watch, without an event."""
    names: set[str] = set()
    """Objects whose creation was acknowledged; for a watch, those in its events and lists."""
    repeated: list[str] = []
    """Objects in more than one event of the watch, although they never change."""
    lists: int = 0
    """How often the watch began again with a list, because its revision was compacted."""
    last_s: float = 0.0

    def succeed(self, now_s: float) -> None:
        """Count an answer."""
        if self.answered:
            self.longest_ms = max(self.longest_ms, round((now_s - self.last_s) * 1e3, 1))
        self.answered += 1
        self.last_s = now_s

    def take(self, change: Change, now_s: float) -> None:
        """Record a list or an event of a watch. Each object is written once and never changed."""
        match change:
            case Listed(objects):
                self.lists += 1
                self.names |= {_name(each) for each in objects}
            case Changed(thing) | Deleted(thing):
                self.succeed(now_s)
                if _name(thing) in self.names:
                    self.repeated.append(_name(thing))
                self.names.add(_name(thing))


def findings(written: Record, watched: Record, existing: Collection[str]) -> Iterator[str]:
    """Yield what was lost, missed or repeated.

    Args:
        existing: the names of all objects, from a list that is older than `watched`.
    """
    if lost := written.names.difference(existing):
        yield f"{len(lost)} acknowledged writes were lost: {_some(lost)}"
    if missed := set(existing) - watched.names:
        yield f"the watch missed {len(missed)} events: {_some(missed)}"
    if watched.repeated:
        yield f"the watch duplicated {len(watched.repeated)} events: {_some(watched.repeated)}"


def _some(names: Collection[str]) -> str:
    shown = sorted(names)[:SHOWN_MAX]
    return ", ".join(shown) + (" …" if len(names) > SHOWN_MAX else "")


def _name(thing: Document) -> str:
    return key_of(thing).rpartition("/")[2]

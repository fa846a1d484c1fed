"""Reads from the trace whether the services have received the changes of objects. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from conclave.cluster.model.trace import CONNECT, EVENT, HTTP, WATCH, Record
from conclave.tools.explore.model.records import is_routine


class Version(NamedTuple):
    """An object after one write."""

    key: str
    """As in a trace, such as `queues/default/mine`."""
    revision: int


def is_in_flight(versions: Iterable[Version], records: Sequence[Record]) -> bool:
    """Whether a request lacks its response, or a watch has yet to deliver one of these versions."""
    if any(it.outcome == "pending" and it.verb != WATCH and not is_routine(it) for it in records):
        return True
    return any(awaits_event(each, records) for each in versions)


def busy_until_ms(records: Iterable[Record]) -> float:
    """Return the end of the services' last work. A call into a pod counts, with its connection."""
    work = (each for each in records if each.verb in (CONNECT, HTTP) or not is_routine(each))
    return max((each.ended_ms for each in work), default=0.0)


def awaits_event(version: Version, records: Sequence[Record]) -> bool:
    """Whether the watches have delivered an object, but only its earlier versions."""
    revisions = [it.revision for it in records if it.key == version.key and it.verb == EVENT]
    return bool(revisions) and max(revisions) < version.revision


def has_received(version: Version, records: Iterable[Record]) -> bool:
    """Whether an event or a response has given a service this version, or a later one.

    The trace may lack the revision of a response. So the records have to follow the write.
    """
    for each in records:
        if each.outcome == "ok" and not 0 < each.revision < version.revision:
            is_listed = each.verb in ("list", WATCH) and version.key.startswith(f"{each.key}/")
            if is_listed or each.key.removesuffix("/status") == version.key:
                return True
    return False

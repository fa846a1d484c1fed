"""The supervisor's events in a report. Pure.

A long run has too many for a page, so the frequent kinds are thinned out.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Final

from conclave.tools.drill.report.document import Report
from conclave.tools.drill.view.block import Column, Depth, Row, Table
from conclave.tools.drill.view.story import moment
from conclave.tools.report.word import clipped
from conclave.tools.terminal.view.event_view import facts_of

EVENTS_MAX: Final = 1_500
FACTS_MAX: Final = 240
NAME_MAX: Final = 80
OWN_COLUMNS: Final = frozenset({"at_ms"})
"""Facts that have their own column."""


def event_table(report: Report) -> Table:
    """Return the events that fit on a page."""
    chosen = thinned(report.events, EVENTS_MAX)
    rows = [
        Row(
            (
                f"{moment(event) / 1e3:.3f} s",
                clipped(str(event.get("type", "")), NAME_MAX),
                clipped(str(event.get("node", "")), NAME_MAX),
                clipped(facts(event), FACTS_MAX),
            )
        )
        for event in chosen
    ]
    return Table(
        "events",
        [Column("at", number=True), Column("event"), Column("node"), Column("details")],
        rows,
        Depth.EVIDENCE,
        whole="events.jsonl",
        left_out=len(report.events) - len(chosen),
    )


def facts(event: Mapping[str, Any]) -> str:
    """Return the facts of an event that have no column."""
    return facts_of({key: value for key, value in event.items() if key not in OWN_COLUMNS})


def thinned(events: Sequence[dict[str, Any]], count_max: int) -> Sequence[dict[str, Any]]:
    """Return at most `count_max` events, in order. Rare kinds are kept, frequent ones are thinned
    out.

    So an election is not lost among thousands of events of a flapping link.
    """
    if len(events) <= count_max:
        return events
    places: defaultdict[str, list[int]] = defaultdict(list)
    for place, event in enumerate(events):
        places[str(event.get("type"))].append(place)
    kept: list[int] = []
    for index, kind in enumerate(sorted(places, key=lambda kind: len(places[kind]))):
        share = (count_max - len(kept)) // (len(places) - index)
        indices = places[kind]
        count = min(share, len(indices))
        kept += [indices[step * len(indices) // count] for step in range(count)]
    return [events[place] for place in sorted(kept)]

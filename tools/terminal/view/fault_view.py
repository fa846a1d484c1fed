"""Faults as text: the result of a command, the table of `conclave faults`, and the status column.

A partition is a fault for each link. Faults with the same text share a line.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import printable
from conclave.tools.terminal.view.titled_table import titled_table
from conclave.wording import format_duration

if TYPE_CHECKING:
    from conclave.cluster.model.document import FaultDocument, FaultsChanged, StatusDocument

WORDS_SHOWN = 8


def changed_lines(verb: str, changed: FaultsChanged) -> list[str]:
    """`partition minority → n3 (1 ms)`, then the faults that were injected or ended."""
    nodes = " ".join(changed["resolved"]) or "no node"
    lines = [f"{verb} {changed['selector']} → {nodes} ({format_duration(changed['ms'])})"]
    removed = "removed " if verb == "heal" else ""
    for text, faults in by_text(changed["faults"]).items():
        lines.append(f"  {removed}{text}: {targets_of(faults)} ({ids_of(faults)})")
    if not changed["faults"]:
        lines.append("  no faults")
    return [printable(line) for line in lines]


def fault_lines(faults: Sequence[FaultDocument], now_ms: float, paint: Paint = PLAIN) -> list[str]:
    """The table of active faults."""
    if not faults:
        return ["no active faults"]
    titles = ("ID", "KIND", "TARGET", "EFFECT", "AGE", "REMAINING", "HITS")
    rows = [
        [
            str(fault["id"]),
            fault["kind"],
            printable(fault["target"]),
            paint(printable(fault["text"]), "yellow"),
            format_duration(now_ms - fault["since_ms"]),
            time_left(fault, now_ms) or "until healed",
            str(fault["hits"]),
        ]
        for fault in faults
    ]
    return titled_table(titles, rows, paint)


def faults_by_node(status: StatusDocument) -> dict[str, list[str]]:
    """The faults of each node for the status column, with the time that is left.

    Faults of a link belong to the sender. Clients have no links of their own, so faults on the way
    from a client or service belong to the node.
    """
    now_ms = status["uptime_ms"]
    nodes = [node["name"] for node in status["nodes"]]
    found: dict[str, dict[str, list[str]]] = {name: {} for name in nodes}
    for fault in status["faults"]:
        sender, _, to = fault["target"].partition(":")
        owner, where = sender, f"→{to}" if to else ""
        if to and sender not in nodes:
            owner, where = to, f"{sender}→"
        left = time_left(fault, now_ms)
        text = f"{fault['text']} ({left} left)" if left else fault["text"]
        found.setdefault(owner, {}).setdefault(text, []).append(where)
    return {
        node: [" ".join(filter(None, (*places, text))) for text, places in texts.items()]
        for node, texts in found.items()
    }


def time_left(fault: FaultDocument, now_ms: float) -> str:
    """The time until the fault ends; "" = it has no time limit."""
    ends_ms = fault["ends_ms"]
    return "" if ends_ms is None else format_duration(max(0.0, ends_ms - now_ms))


def by_text(faults: Iterable[FaultDocument]) -> dict[str, list[FaultDocument]]:
    """Faults by their text."""
    found: dict[str, list[FaultDocument]] = {}
    for fault in faults:
        found.setdefault(fault["text"], []).append(fault)
    return found


def targets_of(faults: Sequence[FaultDocument]) -> str:
    """The first targets of some faults."""
    return first_of([fault["target"] for fault in faults])


def ids_of(faults: Sequence[FaultDocument]) -> str:
    """`#3`, `#3 #7`, or `#3 to #8` for ids in a row."""
    numbers = [fault["id"] for fault in faults]
    if len(numbers) > 2 and numbers == list(range(numbers[0], numbers[-1] + 1)):
        return f"#{numbers[0]} to #{numbers[-1]}"
    return first_of([f"#{number}" for number in numbers])


def first_of(words: Sequence[str]) -> str:
    """The first words, and the number of the others."""
    more = len(words) - WORDS_SHOWN
    return " ".join(words[:WORDS_SHOWN]) + (f" and {more} more" if more > 0 else "")

"""A *selector* names runs by their fault, step and key. It still applies after a fix has changed
the program's requests.

    crash during step 1
    lost on bank/*
    crash on secrets during step 2
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final, TypeAlias

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.table import FaultName, read_fault
from conclave.tools.explore.plan.planned_run import PlannedRun, RunType, read_name

SELECTOR: Final = re.compile(
    r"(?P<fault>\S+)(?: on (?P<key>\S+))?(?: during step (?P<step>[0-9]{1,4}))?"
)
OPERATION: Final = re.compile(r'\b(?:put|delete|range) ([^\s";,]+)')
"""In the text of a transaction."""
Name: TypeAlias = tuple[RunType | None, Point]
"""A run, or a point with all its faults."""


@dataclass(frozen=True)
class Selector:
    """All runs with a fault, on some keys or during a step."""

    fault: FaultName
    key: str | None = None
    """As in a point. It also selects the keys below; None = all."""
    step: int | None = None
    """0 = the start of the services."""

    def __str__(self) -> str:
        on = "" if self.key is None else f" on {self.key}"
        during = "" if self.step is None else f" during step {self.step}"
        return f"{self.fault}{on}{during}"

    def fits_key(self, record: Record | None) -> bool:
        """Whether a request has a selected key. The point of a step has no request."""
        if self.key is None:
            return True
        if record is None:
            return False
        keys = [record.key]
        if record.verb == "txn":
            keys += OPERATION.findall(record.request)
        pattern = Point(record.service, record.verb, self.key.removesuffix("/"))
        depth = pattern.key.count("/") + 1
        return any(pattern.fits(record.verb, "/".join(it.split("/")[:depth])) for it in keys)


def has_unknown_keys(record: Record | None) -> bool:
    """Whether a transaction has more operations than its record shows."""
    return bool(record and record.verb == "txn" and re.search(r"\d more\b", record.request))


def selection_text(selection: Selector | Name) -> str:
    """Return a value of `--only`."""
    if isinstance(selection, Selector):
        return str(selection)
    fault, point = selection
    return str(PlannedRun(fault, point) if fault else point)


def read_selection(text: str) -> Selector | Name:
    """Read a selector, the name of a run, or that of a point.

    Raises:
        BadRequest: it is none of these.
    """
    words = text.split()
    if words[1:2] not in (["on"], ["during"]):
        return read_name(text)
    if (found := SELECTOR.fullmatch(" ".join(words))) is None:
        raise BadRequest(
            f"{text!r} is not a valid selector",
            hint="write 'crash during step 1', 'lost on jobs/*' or 'lost on jobs/* during step 1'",
        )
    step = int(found["step"]) if found["step"] else None
    return Selector(read_fault(found["fault"]), found["key"], step)

"""All faults by name, in the order in which a search tries them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.point import Point
from conclave.spelling import meant
from conclave.tools.explore.faults.crash import Crash
from conclave.tools.explore.faults.delay import Delay
from conclave.tools.explore.faults.down import Down
from conclave.tools.explore.faults.fault import Fault, FaultName
from conclave.tools.explore.faults.gap import Gap
from conclave.tools.explore.faults.lost import Lost
from conclave.tools.explore.faults.pause import Pause
from conclave.tools.explore.faults.reject import Reject

FAULTS: Final[Mapping[FaultName, Fault]] = {
    each.name: each for each in (Crash(), Lost(), Reject(), Delay(), Gap(), Pause(), Down())
}


def faults_at(point: Point) -> list[FaultName]:
    """Return the faults that can be injected at a point."""
    return [name for name, fault in FAULTS.items() if fault.fits(point)]


def read_fault(word: str) -> FaultName:
    """Return the fault of this name.

    Raises:
        BadRequest: there is none.
    """
    for fault in FAULTS:
        if fault == word:
            return fault
    similar = meant(word, FAULTS)
    question = f"; did you mean {similar!r}?" if similar else ""
    raise BadRequest(
        f"unknown fault {word!r}{question}",
        hint=f"choose from {', '.join(FAULTS)}",
    )

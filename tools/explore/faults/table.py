"""All faults by name, in the order in which a search tries them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, Literal, TypeAlias, cast

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.point import Point
from conclave.spelling import meant
from conclave.tools.explore.faults.conflict import Conflict
from conclave.tools.explore.faults.crash import Crash
from conclave.tools.explore.faults.cut import Cut
from conclave.tools.explore.faults.delay import Delay
from conclave.tools.explore.faults.down import Down
from conclave.tools.explore.faults.fault import Fault
from conclave.tools.explore.faults.gap import Gap
from conclave.tools.explore.faults.late import Late
from conclave.tools.explore.faults.lost import Lost
from conclave.tools.explore.faults.pause import Pause
from conclave.tools.explore.faults.race import Race
from conclave.tools.explore.faults.reject import Reject
from conclave.tools.explore.faults.stale import Stale
from conclave.tools.explore.model.properties import ALL, NONE, names_in
from conclave.tools.explore.model.scenario import Scenario

FaultName: TypeAlias = Literal[
    "crash", "lost", "reject", "delay", "gap", "pause", "down",
    "race", "stale", "conflict", "late", "cut",
]  # fmt: skip
FAULTS: Final[Mapping[FaultName, type[Fault]]] = {
    cast(FaultName, each.name): each
    for each in (Crash, Lost, Reject, Delay, Gap, Pause, Down, Race, Stale, Conflict, Late, Cut)
}
RARE_FAULTS: Final = tuple(name for name, fault in FAULTS.items() if fault.is_rare)
DEFAULT_FAULTS: Final = tuple(name for name, fault in FAULTS.items() if fault.is_default)


def faults_for(scenario: Scenario) -> list[FaultName]:
    """Return the faults that a scenario can have."""
    return [name for name, fault in FAULTS.items() if not fault.obstacle(scenario)]


def faults_at(point: Point) -> list[FaultName]:
    """Return the faults that can be injected at a point."""
    return [name for name, fault in FAULTS.items() if fault.fits(point)]


def read_faults(texts: Iterable[str]) -> tuple[list[FaultName], bool]:
    """Return the faults in texts such as `crash,lost`, and whether one of them says `all`.

    Raises:
        BadRequest: a name is unknown.
    """
    words = names_in(texts)
    return [read_fault(word) for word in words if word not in (ALL, NONE)], ALL in words


def selects_none(texts: Iterable[str]) -> bool:
    """Whether `none` is the only word in such texts."""
    return set(names_in(texts)) == {NONE}


def read_fault(word: str) -> FaultName:
    """Return the fault of this name.

    Raises:
        BadRequest: there is none.
    """
    if word in FAULTS:
        return cast(FaultName, word)
    similar = meant(word, FAULTS)
    question = f"; did you mean {similar!r}?" if similar else ""
    raise BadRequest(f"unknown fault {word!r}{question}", hint=f"choose from {', '.join(FAULTS)}")

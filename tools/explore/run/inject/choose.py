"""Selects the injector of a run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from conclave.tools.explore.faults.fault import FaultName
from conclave.tools.explore.run.inject.conflict import ConflictInjector
from conclave.tools.explore.run.inject.late import LateInjector
from conclave.tools.explore.run.inject.race import RaceInjector, ReferenceInjector
from conclave.tools.explore.run.inject.stale import StaleInjector
from conclave.tools.explore.run.injector import FaultInjector

INJECTORS: Final[Mapping[FaultName, type[FaultInjector]]] = {
    "race": RaceInjector,
    "stale": StaleInjector,
    "conflict": ConflictInjector,
    "late": LateInjector,
}


def injector_for(fault: FaultName, *, is_reference: bool) -> type[FaultInjector]:
    """Return the class. `is_reference` is that of `RunSpec`."""
    return ReferenceInjector if is_reference else INJECTORS.get(fault, FaultInjector)

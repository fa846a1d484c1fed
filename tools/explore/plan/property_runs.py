"""Names and orders the runs of the properties.

    alive in all steps
    quiet after step 1
    cleanup of Database default/mine
    updates of Database default/mine spec.size
    repair of ConfigMap default/mine              it is deleted
    repair of ConfigMap default/mine data.size    that field is edited

Such a run has the property instead of a fault. The rest of its name is a point without a service.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from conclave.cluster.model.point import Point, pastable
from conclave.tools.explore.model.properties import PropertyName
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.properties.cases import Case, CleanObjects
from conclave.tools.explore.properties.repair import Repair
from conclave.tools.explore.properties.table import BY_NAME


def property_runs(
    clean: CleanResult,
    objects: CleanObjects,
    names: Collection[PropertyName],
    hide: Callable[[str], str],
) -> dict[PlannedRun, Case]:
    """Return the runs of some properties, in their order. `updates` finds more than `repair`."""
    cases = (case for it in BY_NAME.values() if it.name in names for case in it.cases(objects))
    runs = dict[PlannedRun, Case]()
    for case in sorted(cases, key=_rank):
        word, subject = BY_NAME[case.name].point(case, clean)
        key = pastable(hide(subject)) if case.title else subject
        runs.setdefault(PlannedRun(case.name, Point("", word, key)), case)
    return runs


def _rank(case: Case) -> tuple[object, ...]:
    return case.is_late, case.name == Repair.name, case.field.rank if case.field else ()

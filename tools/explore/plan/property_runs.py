"""Names and orders the runs of the properties.

    alive in all steps
    quiet after step 1
    cleanup of Database default/mine
    repair of ConfigMap default/mine              it is deleted
    repair of ConfigMap default/mine data.size    that field is edited
    updates of Database default/mine spec.size

Such a run has the property instead of a fault. The rest of its name is a point without a service.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import chain

from conclave.cluster.model.point import Point, pastable
from conclave.tools.explore.model.properties import PropertyName
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.properties.cases import Case, Cases


def alive_run(scenario: Scenario) -> dict[PlannedRun, Case]:
    """Return the only run that needs nothing from the clean runs."""
    case = Case(name="alive", after=len(scenario.drill.steps))
    return {PlannedRun("alive", Point("", "in", "all steps")): case}


def property_runs(
    scenario: Scenario,
    clean: RunResult,
    cases: Cases,
    names: Collection[PropertyName],
    hide: Callable[[str], str],
) -> dict[PlannedRun, Case]:
    """Return the runs of some properties. The few short ones come before the many of `updates`."""
    runs = alive_run(scenario) if "alive" in names else {}
    for case in _in_order(cases, names):
        point = Point("", "of", pastable(hide(case.subject)))
        if case.name == "quiet":
            point = Point("", "after", f"step {clean.action_of(case.after)}")
        runs.setdefault(PlannedRun(case.name, point), case)
    return runs


def _in_order(cases: Cases, names: Collection[PropertyName]) -> Iterator[Case]:
    quiet = list(cases.of_quiet()) if "quiet" in names else []
    return chain(
        quiet[:1],
        cases.of_cleanup() if "cleanup" in names else (),
        cases.of_repair() if "repair" in names else (),
        cases.of_updates() if "updates" in names else (),
        quiet[1:],
    )

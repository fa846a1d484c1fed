"""Measures what a clean run of `conclave explore` on Kubernetes costs beside the controller.

A run restores the control plane, starts a controller, and creates, changes and deletes an object
with kubectl. The objects are compared after the start and after each step. conclave's *own share*
leaves out the time until the controller's first request, and that of kubectl. It includes the time
in which the controller and Kubernetes react.
"""

from __future__ import annotations

import shlex
import sys
from contextlib import closing
from pathlib import Path
from typing import Final

from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.plan.scenario import from_program
from conclave.tools.explore.run.kinds import CleanRun, FirstRun
from conclave.tools.kube.control_plane.programs import folders, require
from conclave.tools.scenario.plan.drill import KubernetesPlan
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.plan.step import Exec, Step
from tests.bench.explore.timing import Result, result_of, timed

RUN_MS_MAX: Final = 1_500.0
CONTROLLER: Final = Path(__file__).with_name("controller.py")
STEPS: Final = (
    "create configmap mine --from-literal size=1",
    """patch configmap mine --patch '{"data":{"size":"2"}}'""",
    "delete configmap mine",
)


def measure_kubernetes(rounds: int) -> list[Result]:
    """Measure the first run of a search, and then later clean runs.

    Raises:
        NoProgram: Kubernetes is not installed.
        BenchFailed: as `timed`.
    """
    kubectl = shlex.quote(str(require("kubectl", folders())))
    steps: dict[str, Step] = {each: Exec(command=f"{kubectl} {each}") for each in STEPS}
    plan = ServicePlan(run=shlex.join([sys.executable, str(CONTROLLER)]))
    scenario = from_program(plan, steps, {}, kubernetes=KubernetesPlan())
    with open_workspace() as workspace, closing(backend_for(scenario, workspace)) as backend:
        clean, first = timed(backend, FirstRun(), without_steps=True)
        later = [
            timed(backend, CleanRun(clean=clean), without_steps=True)[1] for _ in range(rounds)
        ]
    return [
        result_of("Kubernetes: first run", [first], None),
        result_of("Kubernetes: clean run", later, RUN_MS_MAX),
    ]

"""Scenarios, and the results of runs, for tests without a cluster."""

from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.table import FAULTS
from conclave.tools.explore.model.result import CleanResult, StepBegin, Symptom
from conclave.tools.explore.plan.planned_run import PlannedRun, read_name
from conclave.tools.explore.plan.scenario import from_drill
from conclave.tools.explore.run.kinds import Target
from conclave.tools.scenario.plan.file import read_drill

SECRET = "tok-12345-secret"
APP = "services: {app: {run: ./app}}\n"
LOST_A, LOST_B = "lost at app put a/1", "lost at app put b"


def scenario_of(text, **settings):
    return from_drill(read_drill(text, "a.yaml", {"TOKEN": SECRET}), settings)


def record(time_ms, verb, key="", **more):
    usual = {"service": "app", "member": "n1", "outcome": "ok", "took_ms": 0.5}
    return Record(time_ms=time_ms, verb=verb, key=key, **(usual | more))


def run_of(records, steps_ms=(0.0,), running=("app",), kind=CleanResult, **more):
    """Return a run whose steps began at these times."""
    steps = [StepBegin(each, frozenset(running)) for each in steps_ms]
    return kind(records=list(records), steps=steps, **{"ended_ms": 1e9, **more})


def fails(output="total is 90"):
    return Symptom("fails", "step 2 fails", output=output)


def target_of(name, **more):
    planned = PlannedRun(*read_name(name))
    return Target(planned, FAULTS[planned.fault], **more)

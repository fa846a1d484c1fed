"""Names the likely cause of a clean run's failure."""

from __future__ import annotations

from typing import Final

from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.model.records import missing_rules
from conclave.tools.explore.model.result import CleanResult, Symptom

CLEAN_HINT: Final = "make the scenario pass without a fault"
SETUP_HINT: Final = "make 'setup' succeed; it runs before any service has started"
TEST_HINT: Final = "make the test pass without a fault"
TWICE_HINT: Final = (
    "the program runs twice, even without a fault, so it must be idempotent; for a test, use --test"
)
READY_HINT: Final = (
    "check the service's 'ready'; for a slow start, raise its timeout: 'ready: {…, timeout: 2m}'"
    " in a file, --ready-timeout, or ready_timeout in pytest"
)


def clean_run_hint(backend: Backend, symptom: Symptom, run: CleanResult) -> str:
    """Return what the user should try."""
    scenario = backend.scenario
    if denied := missing_rules(run.records):
        return f"check the manifests' roles: {denied[0]}"
    if symptom.kind == "not-ready":
        return "; ".join(filter(None, (backend.hint_for(run.log), READY_HINT)))
    if hint := backend.hint_for([*symptom.detail, *run.log]):
        return hint
    if symptom.step == 0:
        return SETUP_HINT
    if symptom.kind == "unknown":  # a missing 'ready' check does not explain it
        return CLEAN_HINT
    if scenario.is_one_shot and scenario.has_test:
        return TEST_HINT if run.records else f"{TEST_HINT}; {scenario.server.test_hint}"
    if scenario.is_one_shot:
        return TWICE_HINT if len(run.steps) > 1 else CLEAN_HINT
    if symptom.kind == "exits" and not run.records:
        return "check the service's command: it exited before its first request"
    if symptom.kind == "exits":
        return f"{CLEAN_HINT}; a service that may exit needs 'restart: on-failure'"
    plans = scenario.drill.services.items()
    unready = [name for name, plan in plans if plan.run and not (plan.ready or plan.deployment)]
    return f"{CLEAN_HINT}; {unready[0]} may need a 'ready' check" if unready else CLEAN_HINT

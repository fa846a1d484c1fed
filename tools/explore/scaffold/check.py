"""Performs a clean run of a draft, as a search would, and fixes what keeps the operator stuck."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Final

from conclave.cluster.model.errors import ClusterError
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.model.result import CleanResult, Symptom
from conclave.tools.explore.plan.scenario import from_drill
from conclave.tools.explore.run.hidden import hidden_run
from conclave.tools.explore.run.run import perform_run
from conclave.tools.explore.scaffold.draft import Draft
from conclave.tools.explore.verdict.baseline import first_runs
from conclave.tools.explore.verdict.rule import follow
from conclave.tools.scenario.plan.file import read_drill
from conclave.tools.scenario.run.secret import secrets_of

ROUNDS_MAX: Final = 3
"""A fix may uncover the next trouble: first the namespace, then the storage class."""


def checked(draft: Draft, say: Callable[[str], None]) -> tuple[Draft, CleanResult]:
    """Return a draft with the fixes that it needs, and its clean run. If that run fails, the draft
    gets a note, because the user can still correct the file."""
    say(f"checking how far the operator gets; each of {len(draft.steps)} steps takes 2 to 30 s")
    run = _clean_run(draft)
    for _ in range(ROUNDS_MAX):
        earlier = draft.text()
        for fix in filter(None, dict.fromkeys(each.fix for each in run.stuck)):
            with suppress(ClusterError):  # the samples may name their namespace
                draft = draft.with_fix(fix)
        if draft.text() == earlier:
            break
        say("checking again with a fix")
        run = _clean_run(draft)
    if run.symptom:
        draft.notes.append(f"a search would be inconclusive: {run.symptom.text}")
    return draft, run


def _clean_run(draft: Draft) -> CleanResult:
    try:
        with open_workspace() as workspace:
            scenario = from_drill(read_drill(draft.text(), "draft", workspace.file_variables()), {})
            with closing(backend_for(scenario, workspace)) as backend:
                first = follow(first_runs(scenario), partial(perform_run, backend)).runs[0]
                return hidden_run(first, secrets_of(scenario.drill))
    except ClusterError as error:
        return CleanResult(symptom=Symptom("unknown", error.message))

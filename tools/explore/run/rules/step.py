"""Decides what the failed retries of a step mean.

Some steps cannot be repeated even without a fault, as `kubectl create`. A retry that fails in that
way is no evidence, so the objects and the later steps decide.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from conclave.cluster.model.trace import Record
from conclave.tools.drill.plan.step import Sleep
from conclave.tools.explore.model.records import is_routine, without_numbers
from conclave.tools.explore.model.result import Failed, FailedRetry, Retry
from conclave.tools.explore.model.scenario import Scenario


def failed_retry(retry: Retry, records: Iterable[Record]) -> FailedRetry:
    """Return a failed attempt, with the requests during it. `curl -fs` has the same output for all
    errors, but a server that waits for a lock sends other requests than one that finds its key."""
    output = retry.identity[1]
    requests = (_sign_of(each) for each in records if not is_routine(each))
    signs = frozenset({output, *re.findall(r"\w+", output), *requests})
    return FailedRetry(retry.step, retry.output, signs)


def require_later_check(scenario: Scenario, step: int) -> None:
    """Raise `Failed` if nothing would check the result of a step that is given up."""
    is_last = all(isinstance(each, Sleep) for each in scenario.drill.steps[step:])
    if is_last and not scenario.server.has_controllers:
        raise unrepeatable(scenario, step, "no later step checks its result")


def unrepeatable(scenario: Scenario, step: int, reason: str) -> Failed:
    """Return the end of a run that tests nothing because of its own step."""
    title = scenario.title_of(step)
    hint = f"make {title} repeatable: {scenario.server.repeat_hint}"
    return Failed("unknown", f"not tested, because {title} cannot be repeated", reason, hint=hint)


def _sign_of(record: Record) -> str:
    branch = re.split(r"\W", record.response)[0] if record.verb == "txn" else ""
    return f"{record.verb} {without_numbers(record.key)} {record.outcome} {branch}"

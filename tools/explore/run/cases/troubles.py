"""Collects the trouble that a controller has with an action. Pure.

A made-up value may name a Secret that does not exist, and a change may need the application, which
is fake. The children are then wrong without any bug.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.explore.guesses.errors import CONFLICT, STALE_CACHE, is_of_network
from conclave.tools.explore.guesses.status import DECLINES, reports_success, reports_trouble
from conclave.tools.explore.model.observation import Trouble
from conclave.tools.explore.model.progress import Sign
from conclave.tools.explore.model.records import is_event_object, is_routine, without_numbers
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.objects.health import HEALTHY, Health
from conclave.tools.explore.run.stuck.connections import connection_signs
from conclave.tools.explore.run.stuck.facts import LoggedError, StepEnd
from conclave.tools.explore.run.stuck.pods import pod_signs

REFUSALS: Final = ("400", "403", "422")
OF_EVENT: Final = re.compile(r'\b(?:reason|message|note)="([^"]*)')
OF_WORK: Final = ("pod", "connection", "error", "condition")
"""The signs that a controller cannot go on. No reaction at all may be the bug itself."""


class Troubles:
    """The troubles of one run.

    Args:
        after: the step that its actions follow.
        before: the facts of the steps up to that one.
        of_clean: the objects of the first clean run after that step.
    """

    def __init__(self, clean: CleanResult, after: int, before: StepEnd, of_clean: Health) -> None:
        stuck = (it.text for it in clean.stuck if 0 < it.step <= after and it.kind in OF_WORK)
        self._usual = next(chain(stuck, _connections(before), _activities(of_clean)), "")
        known = [_logged(each) if each.kind == "error" else each.text for each in clean.stuck]
        known += (*_refusals(clean.records), *_warnings([*clean.records, *before.records]))
        known += (*_pods(before), *_connections(before), *_errors(before))
        for health in (before.health, of_clean):
            known += (*_conditions(health), *_reports(health))
        self._known = set(map(without_numbers, known))

    def of(self, end: StepEnd) -> Trouble:
        """Return the trouble since the last action."""
        pod = end.health.finished_pod()
        return Trouble(
            pods=next(self._new(_pods(end)), ""),
            condition=next(self._new(_conditions(end.health)), ""),
            connection=next(self._new(_connections(end)), ""),
            refusal=next(self._new(_refusals(end.records)), ""),
            complaints=tuple(
                self._new(chain(_errors(end), _reports(end.health), _warnings(end.records)))
            ),
            usual=self._usual or next(_failed_calls(end), ""),
            finished=f"the job has finished, because {pod} has exited" if pod else "",
        )

    def _new(self, texts: Iterable[str]) -> Iterator[str]:
        return (each for each in texts if without_numbers(each) not in self._known)


def updates_before_calls(ends: Iterable[StepEnd]) -> Iterator[Record]:
    """Yield the updates with which the controller has followed a change of a sample, in a step in
    which a call to its application fails. So these children do not depend on that call."""
    for end in filter(lambda it: any(_failed_calls(it)), ends):
        changed = (it for it in end.health.changed_resources() if not end.health.is_new_in_step(it))
        if any("deletionTimestamp" not in each.document["metadata"] for each in changed):
            yield from (each for each in end.writes if each.verb in ("update", "patch"))


def _failed_calls(end: StepEnd) -> Iterator[str]:
    return chain(_connections(end), filter(is_of_network, _errors(end)))


# Evidence.


def _pods(end: StepEnd) -> Iterator[str]:
    yield from (each.text for each in pod_signs(end))
    yield from (f"{title} has pods that are not ready" for title in end.health.unready_workloads())


def _conditions(health: Health) -> Iterator[str]:
    for resource in health.resources:
        for each in resource.false_conditions():
            yield f"{resource.title} stays {each['type']}={each.get('status')}"


def _connections(end: StepEnd) -> Iterator[str]:
    is_unready = any(_conditions(end.health))
    return (each.text for each in connection_signs(end, has_other_sign=is_unready))


def _refusals(records: Iterable[Record]) -> Iterator[str]:
    writes = (each for each in records if each.verb in KUBERNETES_WRITES and not is_routine(each))
    for each in {(it.group, it.key): it for it in writes}.values():
        if each.outcome == "error" and each.response.startswith(REFUSALS):
            yield f"the API server refuses its {each.verb} of {each.key}: {each.response}"


def _warnings(records: Iterable[Record]) -> Iterator[str]:
    for each in filter(is_event_object, records):
        if 'type="Warning"' in each.changes:
            yield f"{each.service} records a warning: {' '.join(OF_EVENT.findall(each.changes))}"


# Guesses.


def _errors(end: StepEnd) -> Iterator[str]:
    for error in end.errors:
        is_passing = STALE_CACHE.search(error.message) and not error.is_unresolved
        if not (is_passing or CONFLICT.search(error.message)):
            yield _logged(error)


def _logged(error: LoggedError | Sign) -> str:
    return f"{error.replica} logs {error.message}"


def _reports(health: Health) -> Iterator[str]:
    for resource in health.resources:
        for each in resource.conditions():
            name, status = str(each.get("type")), str(each.get("status"))
            if reports_trouble(name, status):
                message = each.get("message") if name in HEALTHY else None
                yield f"{resource.title} has {name}={status}" + (f": {message}" if message else "")
        if resource.phase and not reports_success(resource.phase):
            yield f"{resource.title} is {resource.phase}"
        for key, text in resource.status.items():
            if isinstance(text, str) and DECLINES.search(text):
                yield f"{resource.title} has status.{key}: {text}"


def _activities(health: Health) -> Iterator[str]:
    return (f"{it.title} is still {it.activity()}" for it in health.resources if it.activity())

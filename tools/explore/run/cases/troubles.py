"""Decides whether a controller has had trouble with an action. Pure.

A made-up value may name a Secret that does not exist, and a change may need the application, which
is fake. The children are then wrong without any bug. Only trouble that is new counts.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.explore.model.progress import Sign
from conclave.tools.explore.model.records import is_routine, without_numbers
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.run.stuck.facts import StepEnd
from conclave.tools.explore.run.stuck.signs import CONFLICT, STALE_CACHE, signs_of

REFUSALS: Final = ("400", "403", "422")
BAD_IF_TRUE: Final = re.compile(
    r"(?<!No)(?:Progress|Reconciling|Degraded|Stalled|Fail|Error|Pending|Blocked|Invalid|Warning)"
)
"""Any other condition reports trouble if it is not true."""
OF_WORK: Final = ("pod", "connection", "error", "condition")
"""The signs that a controller cannot go on. No reaction at all may be the bug itself."""


class Trouble(NamedTuple):
    """The fields are those of `Observation`."""

    sign: str = ""
    complaint: str = ""
    refusal: str = ""


class Troubles:
    """The troubles of one run.

    Args:
        after: the step that its actions follow.
        usual: the facts of the steps up to that one.
    """

    def __init__(self, clean: RunResult, after: int, usual: StepEnd) -> None:
        stuck = [it for it in clean.stuck if 0 < it.step <= after and it.kind in OF_WORK]
        self.usual_sign = stuck[0].text if stuck else ""
        """The controller is stuck before any action."""
        texts = *_texts(clean.stuck), *_signs(usual), *_complaints(usual), *_refusals(clean.records)
        self._usual = set(map(without_numbers, texts))

    def of(self, end: StepEnd) -> Trouble:
        """Return the trouble since the last action."""
        kinds = _signs(end), _complaints(end), _refusals(end.records)
        new = ((it for it in texts if without_numbers(it) not in self._usual) for texts in kinds)
        return Trouble(*(next(each, "") for each in new))


def _texts(signs: Iterable[Sign]) -> list[str]:
    return [each.text for each in signs if each.kind != "no-reaction"]


def _signs(end: StepEnd) -> list[str]:
    unready = (f"{title} has pods that are not ready" for title in end.health.unready_workloads())
    return [*_texts(signs_of([end], ())), *unready]


def _complaints(end: StepEnd) -> Iterator[str]:
    for error in end.errors:
        is_passing = STALE_CACHE.search(error.message) and not error.is_unresolved
        if not (is_passing or CONFLICT.search(error.message)):
            yield f"{error.replica} logs {error.message}"
    for resource in end.health.resources:
        for each in resource.conditions():
            name, status = str(each.get("type")), str(each.get("status"))
            if (status.lower() == "true") == bool(BAD_IF_TRUE.search(name)):
                yield f"{resource.title} has {name}={status}"
        if resource.phase:
            yield f"{resource.title} is {resource.phase}"


def _refusals(records: Iterable[Record]) -> Iterator[str]:
    writes = (each for each in records if each.verb in KUBERNETES_WRITES and not is_routine(each))
    for each in {(it.group, it.key): it for it in writes}.values():
        if each.outcome == "error" and each.response.startswith(REFUSALS):
            yield f"the API server refuses its {each.verb} of {each.key}: {each.response}"

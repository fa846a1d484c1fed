"""Finds the requests that RBAC has denied. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from conclave.cluster.model.trace import FORBIDDEN, KUBERNETES_WRITES, LACKS_RULE, Record
from conclave.tools.explore.model.records import is_event_object
from conclave.tools.explore.model.scenario import Scenario, is_check

RULES_MAX: Final = 5
BLOCKED_HINT: Final = (
    "add the rule to the manifests; if the denial is intended, add an `expect` for the result"
)


def missing_rules(records: Iterable[Record], clean: Iterable[Record] = ()) -> list[str]:
    """Return a sentence for each rule that a service lacks, unless `clean` shows that too."""
    known = {each.response for each in clean}
    responses = dict.fromkeys(it.response for it in records if it.response not in known)
    denied = (it for it in responses if it.startswith(FORBIDDEN) and LACKS_RULE in it)
    return [each.removeprefix(FORBIDDEN) for each in denied][:RULES_MAX]


def blocking_rules(scenario: Scenario, clean: Iterable[Record]) -> list[str]:
    """Return the missing rules of the writes that a stand-in never completes in a clean run.

    All runs of such an operator would match and pass. Only a check can show that it does its work.
    """
    if any(map(is_check, scenario.drill.steps)):
        return []
    writes = [it for it in clean if it.verb in KUBERNETES_WRITES and not is_event_object(it)]
    done = {(each.group, each.key, each.verb) for each in writes if each.outcome == "ok"}
    undone = (each for each in writes if (each.group, each.key, each.verb) not in done)
    return missing_rules(each for each in undone if scenario.plan_of(each.service).deployment)

"""Doubts the result for a condition that is false in one run, and absent in the other.

                       by evidence      unclear if its words suggest
it was withdrawn       equal            a failure that the clean runs do not have
it was never true      a difference     that there is no trouble, or no work
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from conclave.tools.explore.guesses.conditions import FalseCondition
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.fields import CONDITION, FALSE


def perhaps_harmless(differences: Iterable[Difference]) -> list[Difference]:
    """Return the differences in conditions that may mean the same as their absence."""
    return [each for each, words in _one_sided(differences) if words.may_equal_absence]


def perhaps_failures(withdrawn: Iterable[Difference]) -> list[Difference]:
    """Return the fields of a run's own withdrawn conditions that may report a failure."""
    return [it for it, words in _one_sided(withdrawn) if it.found and words.may_report_failure]


def _one_sided(differences: Iterable[Difference]) -> Iterator[tuple[Difference, FalseCondition]]:
    conditions = defaultdict[tuple[str, str], dict[str, Difference]](dict)
    for each in differences:
        if found := CONDITION.match(each.field):
            conditions[each.object, found["type"]][each.field[found.end() + 1 :]] = each
    for (_, name), fields in conditions.items():
        if (status := fields.get("status")) and {status.found, status.clean} == {FALSE, None}:
            texts = {key: (it.found or it.clean or "").strip('"') for key, it in fields.items()}
            words = FalseCondition(name, texts.get("reason", ""), texts.get("message", ""))
            yield from ((each, words) for each in fields.values())

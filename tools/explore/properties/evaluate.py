"""Turns the observations of a case into a symptom, or into a remark on why there is none.

Only evidence counts here. `verdict.doubts` may then make a symptom unclear. A symptom has the lines
for a bug report: the command, the child's field, and both values.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark, Selection
from conclave.tools.explore.model.result import Symptom
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.importance import by_importance
from conclave.tools.explore.objects.whole import whole_text
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.scenario.secret.hiding import Hide, hidden_texts
from conclave.wording import counted


def checked(case: Case, seen: Observation, selection: Selection) -> Observation:
    """Return an observation with only the differences that would be a finding."""
    rules = BY_NAME[case.name]
    seen = rules.check(case, seen)
    if case.name in selection.with_choices:
        choices = {it: text for it in seen.wrong if (text := rules.choice(case, seen, it))}
        if choices:
            first = by_importance(list(choices))[0]
            kind, child = choices[first], first.object
            remark = Remark("choice", f"{kind}: {child}", kind, child, round(1e3 * seen.waited_s))
            wrong = [each for each in seen.wrong if each not in choices]
            seen = replace(seen, wrong=wrong, remark=remark)
    return seen


def evaluate(
    case: Case, seen: Sequence[Observation], selection: Selection, hide: Hide
) -> tuple[Symptom | Remark | None, Observation]:
    """Return the result of a case, and the observation that has decided it; None = a plain pass.

    Args:
        seen: from `checked`.
    """
    results = ((_result(case, each, selection, hide), each) for each in seen)
    result, observation = min(results, key=lambda each: _rank(*each))
    return hidden_texts(result, hide) if isinstance(result, Remark) else result, observation


def _rank(result: Symptom | Remark | None, seen: Observation) -> int:
    """Of equal ranks, the earliest counts: a failure after a skipped action may follow from it."""
    if seen.panic:
        return 0
    if result is None:
        return 4
    if isinstance(result, Symptom) or result.skips:
        return 1
    return 2 if result.kind == "choice" else 3


def _result(
    case: Case, seen: Observation, selection: Selection, hide: Hide
) -> Symptom | Remark | None:
    if seen.endless and seen.trouble.pods and not seen.panic:
        return Remark("stuck", seen.trouble.pods)
    for rules in BY_NAME.values():
        if symptom := rules.check_any(seen, hide):
            if rules.name in (case.name, *selection.names):
                return symptom
            return Remark("stuck", ": ".join(filter(None, (symptom.text, symptom.facts))))
    return _symptom(case, seen, hide) if seen.wrong else seen.remark


def _symptom(case: Case, seen: Observation, hide: Hide) -> Symptom:
    wrong = [hidden_texts(each, hide) for each in by_importance(seen.wrong)]
    words = BY_NAME[case.name].words(case, seen, wrong[0])
    lines = [*map(hide, seen.commands), *words.lines]
    if others := list(dict.fromkeys(f"{it.object} {it.field}".strip() for it in wrong[1:])):
        lines.append(
            f"{counted(len(others), 'more difference')}: {', '.join(first_few(others, 3))}"
        )
    explanations = filter(None, (seen.trouble.refusal, *seen.trouble.complaints))
    lines += map(hide, list(explanations)[:1])
    text = f"{wrong[0].object} {words.state}"
    return Symptom(
        case.name,
        f"{text} {hide(seen.when)}",
        tuple(lines),
        facts="; ".join(map(_fact, wrong)),
        group=words.group or text,
    )


def _fact(difference: Difference) -> str:
    """The text that `accept` compares."""
    if not difference.field or difference.is_of_history:
        return difference.summary
    return whole_text(difference).replace(" in the clean runs", " is wanted")

"""Turns the observations of a case into a symptom, or into a remark on why there is none.

A symptom has the lines for a bug report: the command, the child's field, and both values.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from typing import Final

from conclave.tools.drill.plan.hiding import Hide, hidden_texts
from conclave.tools.explore.model.observation import UNDO, Observation
from conclave.tools.explore.model.properties import PropertyName, Remark
from conclave.tools.explore.model.result import Symptom, panic_symptom
from conclave.tools.explore.model.words import counted, first_few
from conclave.tools.explore.objects.compare import UID, Difference, shown
from conclave.tools.explore.objects.importance import by_importance
from conclave.tools.explore.objects.whole import whole_text
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.masked import is_partial
from conclave.tools.explore.properties.updates import is_immutable

IMMUTABLE: Final = re.compile(r"is immutable|Forbidden: (?:pod )?updates|may not (?:be )?change")
"""In the API server's response to an update."""
NETWORK: Final = re.compile(
    r"(?i)\bdial\b|connect|no such host|unreachable|timed? ?out|deadline exceeded|\bexec\b"
)
"""An error with these words may only show that the application is fake."""


def evaluate(
    case: Case, seen: Sequence[Observation], chosen: Collection[PropertyName], hide: Hide
) -> tuple[Symptom | Remark | None, Observation]:
    """Return the result of a case, and the observation that has decided it; None = a plain pass.

    Args:
        chosen: `alive` and `quiet` can also fail in the cases of other properties.
    """
    results = [(_result(case, each, {case.name, *chosen}, hide), each) for each in seen]
    panics = (each for each in results if each[1].panic)
    decided = (each for each in results if each[0] is not None)
    result, observation = next(panics, None) or next(decided, results[-1])
    if isinstance(result, Remark):
        result = hidden_texts(result, hide)
    return result, observation


def _result(
    case: Case, seen: Observation, chosen: Collection[PropertyName], hide: Hide
) -> Symptom | Remark | None:
    commands = tuple(map(hide, seen.commands))
    when = hide(seen.when)
    if seen.panic:
        symptom = panic_symptom(hidden_texts(seen.panic, hide))
        symptom = symptom._replace(text=f"{symptom.text} {when}", detail=commands)
        return symptom if "alive" in chosen else Remark("stuck", f"{symptom.text}: {symptom.facts}")
    if seen.endless:
        text = hide(f"{seen.endless.service} keeps writing {seen.endless.key}")
        if "quiet" not in chosen or seen.usual_sign or seen.sign:
            return Remark("stuck", seen.usual_sign or seen.sign or text)
        last = hide(f"{seen.endless.verb} {seen.endless.changes or seen.endless.request}")
        detail = (
            *commands,
            f"the last write: {last}",
            f"the writes did not end in {seen.waited_s:.0f} s",
        )
        return Symptom("quiet", f"{text} {when}", detail, group=text)
    if not seen.wrong:
        return seen.remark
    if excuse := _excuse(case, seen):
        return excuse
    blocked = {each.object for each in seen.wrong if is_immutable(each)}
    wrong = [it for it in seen.wrong if case.name != "updates" or it.object not in blocked]
    return _symptom(case, seen, [hidden_texts(each, hide) for each in by_importance(wrong)], hide)


def _excuse(case: Case, seen: Observation) -> Remark | None:
    """Return why wrong objects are not the controller's fault."""
    if case.name == "quiet":  # being stuck is no reason to replace an object
        return None
    if case.name == "updates":
        blocked = {each.object for each in seen.wrong if is_immutable(each)}
        if blocked and all(each.object in blocked for each in seen.wrong):
            first = next(each for each in seen.wrong if is_immutable(each))
            return Remark("immutable", f"{first.object} {first.field}")
        if IMMUTABLE.search(seen.refusal):
            return Remark("immutable", f"a field: {seen.refusal}")
    if seen.remark and seen.remark.skips:
        return seen.remark
    if seen.refusal and not seen.usual_sign:  # only its own request keeps the controller stuck
        return None
    # An error may be the controller's way to decline a change. It cannot decline a deletion.
    sign = seen.sign if case.name != "cleanup" or NETWORK.search(seen.sign) else ""
    complaint = seen.complaint if case.name == "updates" or NETWORK.search(seen.complaint) else ""
    return Remark("stuck", text) if (text := seen.usual_sign or sign or complaint) else None


def _symptom(case: Case, seen: Observation, wrong: Sequence[Difference], hide: Hide) -> Symptom:
    first = wrong[0]
    state, group = _state(case, seen, first)
    lines = [*map(hide, seen.commands), *_value_lines(case, seen, first)]
    if others := list(dict.fromkeys(f"{it.object} {it.field}".strip() for it in wrong[1:])):
        lines.append(
            f"{counted(len(others), 'more difference')}: {', '.join(first_few(others, 3))}"
        )
    lines += map(hide, filter(None, [seen.refusal or seen.complaint]))
    return Symptom(
        case.name,
        f"{first.object} {state} {hide(seen.when)}",
        tuple(lines),
        facts="; ".join(_fact(each) for each in wrong),
        group=group,
    )


def _state(case: Case, seen: Observation, first: Difference) -> tuple[str, str]:
    """Return what is wrong with an object, and the group of the failures with the same cause."""
    match case.name:
        case "quiet":
            state = "is replaced" if first.field == UID else "gets a new value"
            return state, f"a restart replaces a {first.object.partition(' ')[0]}"
        case "cleanup":
            state = "stays terminating" if first.object == case.title else "remains"
        case "repair":
            return "is not restored", f"{'an edited' if case.edit else 'a deleted'} child"
        case _:
            state = "is not restored" if seen.edit == UNDO else "is not updated"
            state = {"extra": "is not removed", "missing": "is missing"}.get(first.kind, state)
    return state, f"{first.object} {state}"


def _value_lines(case: Case, seen: Observation, first: Difference) -> list[str]:
    if case.name == "quiet":
        return [f"{first.object}: {first.field} changes, although the desired state is the same"]
    if case.name == "cleanup":
        return [f"{first.object} still exists"]
    kind = case.title.partition(" ")[0]
    is_created = case.name == "updates" and seen.edit != UNDO
    other = f"if the {kind} is created that way" if is_created else "before"
    if not first.field:
        found, wanted = ("absent", "present") if first.kind == "missing" else ("present", "absent")
        if first.found and first.clean:
            found, wanted = f"there {first.found} times", f"{first.clean} times"
        return [first.object, f"  is {found}, but {wanted} {other}"]
    if is_partial(first.clean):
        return [f"{first.object}: {first.field}", f"  lacks the new text, but has it {other}"]
    if is_partial(first.found):
        return [f"{first.object}: {first.field}", f"  has the old text, but lacks it {other}"]
    found, wanted = shown([first.found, first.clean])
    return [f"{first.object}: {first.field}", f"  is {found}, but {wanted} {other}"]


def _fact(difference: Difference) -> str:
    """The text that `accept` compares."""
    if not difference.field or difference.is_of_history:
        return difference.summary
    return whole_text(difference).replace(" in the clean runs", " is wanted")

"""Decides whether a property's failure is *unclear*: something other than a bug may explain it.

    the controller reacts to nothing                       unclear
    the API server refuses the controller's own write      a finding
    the action brings new trouble                          unclear
    the clean runs have trouble too,                       unclear, unless the controller has
    or the sample is a job that has finished               got past the wrong child

A doubt may be a guess. So it never makes a case pass.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from conclave.tools.explore.guesses import errors, names
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.objects.children import Place, kind_in
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.fields import fields_of
from conclave.tools.explore.objects.kinds import CLAIM, SECRET
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.differences import is_metadata
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.verdict.reasons import Doubt

MEMBER_KINDS: Final = frozenset({"Pod", "StatefulSet"})


def with_certain_differences(seen: Observation) -> Observation:
    """Return only the differences that the usual trouble cannot explain, if there are any.

    Many operators write all children first, and get stuck only at their application. But they may
    have to call it before they remove a member, and go on with the other children meanwhile.
    """
    certain = [it for it in seen.wrong if it.object in seen.reached and not _is_scale_down(it)]
    if not (certain and (seen.trouble.usual or seen.trouble.finished)):
        return seen
    return replace(seen, wrong=certain, trouble=seen.trouble._replace(usual="", finished=""))


def doubt_about(case: Case, seen: Observation) -> Doubt | None:
    """Return the doubt about an observation that has failed."""
    rules, trouble = BY_NAME[case.name], seen.trouble
    if seen.panic or not (rules.needs_reaction or seen.endless):
        return None
    if trouble.is_silent:
        return Doubt(
            "the controller is stuck: it does not react to a new sample either", "obstacle"
        )
    if trouble.refusal and not trouble.usual:
        return None
    if trouble.finished:
        return Doubt(trouble.finished, "finished")
    calls = filter(errors.is_of_network, trouble.complaints)
    if obstacle := trouble.connection or trouble.pods or next(calls, ""):
        return Doubt(obstacle, "obstacle")
    if rules.may_be_declined and (report := next(iter(trouble.complaints), trouble.condition)):
        return Doubt(report, "purpose")
    if trouble.usual:
        return Doubt(trouble.usual, "obstacle")
    purposes = [_possible_purpose(case, seen, each) for each in seen.wrong]
    return Doubt(purposes[0], "purpose") if purposes and all(purposes) else None


def _is_scale_down(difference: Difference) -> bool:
    if not difference.field:
        return difference.kind == "extra" and kind_in(difference.object) in MEMBER_KINDS
    found, wanted = ((each or "").strip('"') for each in (difference.found, difference.clean))
    return found.isdecimal() and wanted.isdecimal() and int(wanted) < int(found)


def _possible_purpose(case: Case, seen: Observation, difference: Difference) -> str:
    """Return why a difference may be intended."""
    if difference.field == "spec.replicas" and case.field and names.is_autoscaler(case.field.name):
        return "the replicas may be left to an autoscaler"
    if difference.kind != "extra" or difference.object == case.title:
        return ""
    kind = kind_in(difference.object)
    if names.may_hold_data(kind):
        return f"a {kind} may hold data, or an earlier version"
    if kind == SECRET.kind and any(map(_is_of_claim, seen.children)):
        return "the data in a claim may need this Secret"
    settings = _settings(case, seen, difference.object)
    wishes = (
        f"{it} has {key}={value}" for it, key, value in settings if names.asks_to_keep(key, value)
    )
    return next(wishes, "")


def _is_of_claim(place: Place) -> bool:
    return kind_in(place[0]) == CLAIM.kind or place[1].startswith("spec.volumeClaimTemplates")


def _settings(case: Case, seen: Observation, child: str) -> Iterator[tuple[str, str, str]]:
    """Yield the object, field and value of a child's labels, and of a deleted sample's fields."""
    for place, value in seen.children.items():
        if place[0] == child and is_metadata(place):
            yield *place, value
    if case.sample and not case.field:
        fields = fields_of(case.sample.first.kind, case.sample.first.text)
        yield from ((case.title, *each) for each in fields.items())

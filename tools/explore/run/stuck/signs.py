"""Decides which facts of a clean run show that a service is stuck. Pure.

A correct operator also logs errors and reports `Ready=False`, on its way. So each rule asks whether
the trouble was still there when the objects had come to rest.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, get_args

from conclave.cluster.model.trace import KUBERNETES_WRITES
from conclave.tools.explore.guesses.errors import CONFLICT, SERIOUS_ERROR, STALE_CACHE
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.progress import KEEP_RUNNING, Fix, Sign, SignKind
from conclave.tools.explore.model.records import resource_of, without_numbers
from conclave.tools.explore.objects.health import Resource
from conclave.tools.explore.run.stuck.connections import LATE_HINT, connection_signs
from conclave.tools.explore.run.stuck.facts import LoggedError, StepEnd
from conclave.tools.explore.run.stuck.pods import images_hint, pod_signs

REPEATED_MIN: Final = 3
ERRORS_MAX: Final = 2


def signs_of(ends: Sequence[StepEnd], panics: Sequence[tuple[Panic, str]]) -> list[Sign]:
    """Return the signs of a run, each once. The likely cause comes first.

    Args:
        panics: each with its message.
    """
    by_step = [_signs_at(end) for end in ends]
    found = dict[str, Sign]()
    for number, signs in enumerate(by_step):
        for sign in signs:
            if not _is_resolved(sign, ends[number + 1 :], by_step[number + 1 :]):
                found.setdefault(_identity(sign), sign)
    signs = [*found.values(), *_without_any_reaction(ends, list(found.values()))]
    for panic, message in panics:
        text = f"{panic.replica} {panic.text}" + (f": {message}" if message else "")
        step = next((it.step for it in ends if any(message in e.message for e in it.errors)), 0)
        signs.append(Sign("panic", step, text, "fix that first, or use a sample that avoids it"))
    return sorted(signs, key=lambda each: (get_args(SignKind).index(each.kind), each.step))


def _identity(sign: Sign) -> str:
    return without_numbers(sign.text)


def _is_resolved(sign: Sign, ends: Sequence[StepEnd], signs: Sequence[Sequence[Sign]]) -> bool:
    """A later step may supply what was missing, such as a Secret. One that changes or deletes the
    custom resource only hides the sign."""
    if sign.kind == "no-reaction":
        return False
    for end, later in zip(ends, signs, strict=True):
        if not end.is_resync and _identity(sign) not in map(_identity, later):
            if sign.kind in ("error", "connection"):  # a backoff may only have delayed the next one
                has_other_cause = not end.writes or end.health.changed_resources()
                return not (has_other_cause or end.health.has_new_desired_state)
            return not end.health.has_new_desired_state
    return False


def _signs_at(end: StepEnd) -> list[Sign]:
    if not (end.has_passed or end.is_checked):  # the objects may still be on their way
        return []
    of_objects = [*pod_signs(end), *_false_conditions(end)]
    of_connections = list(connection_signs(end, has_other_sign=bool(of_objects)))
    of_log = _lasting_errors(end, has_other_sign=bool(of_objects or of_connections))
    signs = [*of_objects, *of_connections, *of_log]
    if end.is_resync:
        return signs or list(_late_writes(end))
    # A resource is not ready while its controller is at work. Only another sign makes that stuck.
    if all(each.kind == "condition" for each in signs) and (at_work := list(_at_work(end))):
        return at_work
    return [*signs, *_ignored_resources(end)]


def _usual_hint(end: StepEnd) -> str:
    if hint := images_hint(filter(end.is_fake, end.health.new_pods)):
        return f"if the operator calls its application, {hint}"
    return f"give the operator what it lacks, in 'setup' or in the sample; {LATE_HINT}"


def _false_conditions(end: StepEnd) -> Iterator[Sign]:
    for resource in end.health.resources:
        for condition in resource.false_conditions():
            text = f"{resource.title} stays {condition['type']}={condition.get('status')}"
            if reason := condition.get("message") or condition.get("reason"):
                text += f": {reason}"
            yield Sign("condition", end.step, text, _usual_hint(end))
        if resource.has_failed:
            text = f"{resource.title} stays {resource.phase}"
            yield Sign("condition", end.step, text, _usual_hint(end))


def _at_work(end: StepEnd) -> Iterator[Sign]:
    """A passed `expect` says how far the user wants the operator to get."""
    for resource in end.health.resources if end.needs_write else ():
        if activity := resource.activity():
            text = f"{resource.title} is still {activity}"
            yield Sign("unfinished", end.step, text, _slow_hint(end))


def _late_writes(end: StepEnd) -> Iterator[Sign]:
    """Many operators repeat their writes at each resync, so only another object counts."""
    known = {each.key for each in end.earlier_records if each.verb in KUBERNETES_WRITES}
    for write in [each for each in end.writes if each.key not in known][:1]:
        text = f"{write.service} writes {write.key} only at its next resync"
        yield Sign("unfinished", end.step, text, _slow_hint(end))


def _slow_hint(end: StepEnd) -> str:
    hint = "wait for the operator's result with an `expect` after that step"
    return f"{hint}; {_usual_hint(end)}" if end.health.new_pods and not end.programs else hint


def _lasting_errors(end: StepEnd, *, has_other_sign: bool) -> Iterator[Sign]:
    def counts(error: LoggedError) -> bool:
        if CONFLICT.search(error.message):
            return False
        if error.is_pending:
            return True
        is_serious = bool(SERIOUS_ERROR.search(error.message))
        is_passing = bool(STALE_CACHE.search(error.message))
        if has_other_sign and is_serious and not is_passing:  # it explains that sign
            return True
        # After a long backoff, the first error is the only one that a run sees.
        is_in_doubt = bool(end.health.changed_resources()) and not end.health.is_confirmed
        is_last_word = is_in_doubt and not is_passing
        is_lasting = error.is_unresolved and (error.times >= REPEATED_MIN or is_last_word)
        return is_lasting and (is_serious or not end.health.is_confirmed)

    errors = sorted(filter(counts, end.errors), key=lambda it: not SERIOUS_ERROR.search(it.message))
    for error in errors[:ERRORS_MAX]:
        text = f"{error.replica} {'keeps logging' if error.times > 1 else 'logs'} {error.message}"
        yield Sign("error", end.step, text, _usual_hint(end), None, error.replica, error.message)


def _ignored_resources(end: StepEnd) -> Iterator[Sign]:
    """A new custom resource that the operator receives may only be meant for later ones."""
    if end.writes or not end.needs_write:
        return
    for resource in end.health.changed_resources():
        is_new = end.health.is_new_in_step(resource)
        text = f"no write follows the {'creation' if is_new else 'change'} of {resource.title}"
        if others := _other_namespaces(resource, end):
            text += f": the operator watches only the namespace {', '.join(others)}"
            hint = f"create the sample there, with 'kubectl apply -n {others[0]}'"
            yield Sign("no-reaction", end.step, text, hint, Fix("namespace", others[0]))
        elif not is_new:
            hint = f"change a field that the operator uses; {LATE_HINT}"
            if pod := end.health.finished_pod():
                text, hint = f"{text}, after {pod} has finished", KEEP_RUNNING
            yield Sign("no-reaction", end.step, text, hint)


def _other_namespaces(resource: Resource, end: StepEnd) -> list[str]:
    """Return the namespaces in which the services read its kind, unless its own is among them."""
    kind = resource.stored.kind.group, resource.definition.plural
    namespaces = set[str]()
    for record in (*end.earlier_records, *end.records):
        if record.verb in ("list", "watch") and (record.group, resource_of(record)) == kind:
            namespaces.add([*record.key.split("/"), ""][1])
    is_covered = not resource.stored.namespace or namespaces & {"", resource.stored.namespace}
    return [] if is_covered else sorted(namespaces)


def _without_any_reaction(ends: Sequence[StepEnd], found: Sequence[Sign]) -> Iterator[Sign]:
    """This also covers the controllers of built-in kinds."""
    steps = [each for each in ends if each.step and not each.is_resync]
    is_named = any(each.kind == "no-reaction" for each in found)
    if steps and not is_named and all(it.needs_write and not it.writes for it in steps):
        hint = f"check that the operator watches the samples' namespace and labels; {LATE_HINT}"
        yield Sign("no-reaction", steps[0].step, "no write follows any step", hint)

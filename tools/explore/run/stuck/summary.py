"""Says in one line what the services did after a step, and how the objects ended. Pure."""

from __future__ import annotations

from typing import Final

from conclave.tools.explore.model.records import resource_of
from conclave.tools.explore.run.stuck.facts import StepEnd
from conclave.tools.kube.api import condition_status
from conclave.wording import counted

NAMED_MAX: Final = 2


def summary_of(end: StepEnd) -> str:
    """Return clauses such as `3 writes to secrets; Database mine has Ready=True`."""
    clauses = [_writes(end), *_resources(end)]
    if pods := end.health.new_pods:
        ready = sum(condition_status(each, "Ready") == "True" for each in pods)
        kind = "fake pod" if all(map(end.is_fake, pods)) else "pod"
        clauses.append(f"{ready} of {counted(len(pods), kind)} ready")
    return "; ".join(clauses)


def _writes(end: StepEnd) -> str:
    if not end.writes:
        return "no write"
    names = dict.fromkeys(
        "status" if it.key.endswith("/status") else resource_of(it) for it in end.writes
    )
    named = sorted(names, key=lambda name: name == "status")  # children say more
    others = f" and {len(named) - NAMED_MAX} more" if len(named) > NAMED_MAX else ""
    return f"{counted(len(end.writes), 'write')} to {', '.join(named[:NAMED_MAX])}{others}"


def _resources(end: StepEnd) -> list[str]:
    """Those that are not ready come first, and then those of this step."""
    changed = {each.stored.uid for each in end.health.changed_resources()}
    with_state = [each for each in end.health.resources if each.state()]
    with_state.sort(key=lambda it: (not it.false_conditions(), it.stored.uid not in changed))
    return [f"{it.stored.kind.kind} {it.stored.name} {it.state()}" for it in with_state[:NAMED_MAX]]

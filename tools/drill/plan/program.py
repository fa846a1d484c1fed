"""Lists the programs of the user that a drill runs. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from conclave.tools.scenario.plan.drill import Drill
from conclave.tools.scenario.plan.service import commands_of
from conclave.tools.scenario.plan.step import At, Every, Parallel, Repeat, Shell, Step
from conclave.tools.scenario.plan.variable import as_written


def programs_of(drill: Drill) -> list[str]:
    """Return the commands of services, their checks, steps and nodes, and the containers that the
    drill may break, as they stand in the file."""
    services = drill.services.values()
    found = [
        drill.cluster.settings.get("etcd", "") if drill.cluster else "",
        drill.kubernetes.bin if drill.kubernetes else "",
        *(drill.kubernetes.install if drill.kubernetes else ()),
        *commands_of(drill.services),
        *(f"container {plan.container}" for plan in services if plan.container),
        *(
            step.command
            for step in _flatten((*drill.setup, *drill.steps, *drill.always))
            if isinstance(step, Shell)
        ),
        *drill.abort.command,
    ]
    return [as_written(command) for command in dict.fromkeys(found) if command]


def _flatten(steps: Iterable[Step]) -> Iterator[Step]:
    """Yield all steps, also those in other steps."""
    for step in steps:
        match step:
            case Parallel():
                for branch in step.branches:
                    yield from _flatten(branch)
            case Repeat() | At() | Every():
                yield from _flatten(step.steps)
            case _:
                yield step

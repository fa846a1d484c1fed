"""Resolves random selectors, words that stand for nodes, from the seed of the drill. Pure.

The supervisor would choose again in each run. A drill has to be repeatable, so `any` or `minority`
become names right before the step. Roles such as `leader` stay, also in a replay.
"""

from __future__ import annotations

from contextlib import suppress
from random import Random
from typing import Final, TypeVar

import msgspec

from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import NoSuchNode
from conclave.cluster.model.selector import COUNT, SINGULAR, Candidate, resolve
from conclave.cluster.model.state import State
from conclave.tools.scenario.plan.step import Command, Partition, Step

Some = TypeVar("Some", bound=Step)
RANDOM_SELECTORS: Final = frozenset({"any", "any-follower", "minority", "majority"})
SELECTORS: Final = ("nodes", "to", "groups")
"""The fields of steps that contain selectors."""


def candidates(status: StatusDocument) -> list[Candidate]:
    """Return the nodes of a status in the form that selectors take."""
    return [
        Candidate(
            node["name"],
            State(node["state"]),
            leads=node["name"] == status["leader"],
            learner=node["role"] == "learner",
            lag=node["lag"] or 0,
            started=-(node["uptime_ms"] or 0.0),
        )
        for node in status["nodes"]
    ]


def is_random(selector: str) -> bool:
    """Return whether a selector makes a random choice."""
    parts = [part.strip().lstrip("! ") for part in selector.split(",")]
    return any(part in RANDOM_SELECTORS or COUNT.fullmatch(part) for part in parts)


def resolve_choices(step: Some, nodes: list[Candidate], random: Random) -> Some:
    """Return the step with every random selector replaced by names. A fault for one random node
    avoids those that are paused, because it would add nothing there.

    Raises:
        NoSuchNode: a selector for one node matches none.
    """

    def settled(selector: str) -> str:
        if not is_random(selector):
            return selector
        if selector in SINGULAR and isinstance(step, Command) and step.harmful:
            with suppress(NoSuchNode):
                awake = [node for node in nodes if node.state is not State.PAUSED]
                return ",".join(resolve(selector, awake, random))
        return ",".join(resolve(selector, nodes, random)) or selector

    changed: dict[str, object] = {}
    for name in ("nodes", "to"):
        found = getattr(step, name, None)
        if isinstance(found, str):
            changed[name] = settled(found)
        elif found:
            changed[name] = tuple(map(settled, found))
    if isinstance(step, Partition):
        changed["groups"] = tuple(tuple(map(settled, group)) for group in step.groups)
    return msgspec.structs.replace(step, **changed)


def has_choices(step: Step) -> bool:
    """Return whether the step has a random selector."""
    selectors = [*getattr(step, "nodes", ()), getattr(step, "to", None) or ""]
    if isinstance(step, Partition):
        selectors += [selector for group in step.groups for selector in group]
    return any(map(is_random, selectors))

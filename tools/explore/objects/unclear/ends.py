"""Finds clean runs that end a step in different states, such as `Running` and `Pending`.

A run may only have been slow. So a state is *final* only if it has outlasted a long wait, or if it
is the only one that looks ready.

    a run's state differs from another run's, and is not final    the run waits
    two states are final                                          the search is unclear
    an earlier run's state differs, and is not final              that run may have ended too early
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from math import inf
from typing import Final, NamedTuple, TypeAlias

from conclave.tools.explore.guesses.readiness import looks_ready, state_in
from conclave.tools.explore.objects.children import Place
from conclave.tools.explore.objects.fields import FALSE
from conclave.tools.explore.objects.snapshot import Objects

MEMBER: Final = re.compile(
    r"(?<=\.)[\w-]*[0-9][\w-]*(?=\.)|(?<=\[)(?:[0-9]+|name=[^]]*)(?=\])|(?<=-)[0-9]+\b"
)
"""An ID as the key of a map, an item of a list, or an ordinal. Chance may decide which member has
which role."""
State: TypeAlias = frozenset[str]
"""The values of one field in all members. It is empty if the field is absent."""
States: TypeAlias = Mapping[str, Mapping[str, State]]
"""By object and field."""


class Split(NamedTuple):
    """A field with which the clean runs end a step in different states."""

    step: int
    place: Place
    states: list[State]
    is_final: bool
    """At least two of the states are."""


class _End(NamedTuple):
    states: States
    kept_s: float


def states_of(objects: Objects, is_ignored: Callable[[str, str], bool]) -> States:
    """Return the states in the status of each object."""
    found = dict[str, dict[str, State]]()
    for title, group in objects.items():
        own = found.setdefault(for_any_member(title), {})
        for path, value in (item for fields in group for item in fields.items()):
            state = state_in(path, value) if path.startswith("status") else None
            if state and not is_ignored(title, path):
                field = for_any_member(path)
                own[field] = own.get(field, frozenset()) | {state}
    return found


def for_any_member(text: str) -> str:
    """Return a title or a field with `*` for the member, as `ignore` takes it."""
    return MEMBER.sub("*", text)


class Ends:
    """The states in which the clean runs have ended each step."""

    def __init__(self) -> None:
        self._ends = defaultdict[int, list[_End]](list)

    def take(self, step: int, states: States, kept_s: float) -> None:
        """Take a run whose objects did not change for `kept_s`; inf = it had the long wait."""
        self._ends[step].append(_End(states, kept_s))

    def needs_wait(self, step: int, states: States) -> bool:
        """Whether a run may still be on its way to the state of another one."""
        known = {each.place for each in self.splits() if each.is_final}
        for (title, field), seen in _disputed([_End(states, 0.0), *self._ends[step]]):
            is_open = title in states and (title, field) not in known
            if is_open and next(iter(seen)) not in _final(field, seen):
                return True
        return False

    def trust(self, kept_s: float) -> None:
        """Count this time as the long wait, after the steps whose runs have differed so far."""
        for step in {each.step for each in self.splits()}:
            ends = self._ends[step]
            ends[:] = (it._replace(kept_s=inf) if it.kept_s >= kept_s else it for it in ends)

    def splits(self) -> Iterator[Split]:
        """Yield the fields on which the runs disagree, in the order of the steps."""
        for step, ends in sorted(self._ends.items()):
            for place, seen in _disputed(ends):
                yield Split(step, place, list(seen), len(_final(place[1], seen)) > 1)


def _disputed(ends: list[_End]) -> Iterator[tuple[Place, dict[State, float]]]:
    """Yield each field that has several states, with the longest time for which a run kept each.
    The states have the order of the runs."""
    places = {(title, field) for it in ends for title, own in it.states.items() for field in own}
    for title, field in sorted(places):
        seen = dict[State, float]()
        for end in (each for each in ends if title in each.states):
            state = end.states[title].get(field, frozenset())
            seen[state] = max(seen.get(state, 0.0), end.kept_s)
        # A false field and an absent one do not differ in readiness.
        if len(seen) > 1 and not all(each <= {FALSE, "false", "0"} for each in seen):
            yield (title, field), seen


def _final(field: str, seen: Mapping[State, float]) -> set[State]:
    ready = [state for state in seen if state and all(looks_ready(field, it) for it in state)]
    return {state for state, kept_s in seen.items() if kept_s == inf or [state] == ready}

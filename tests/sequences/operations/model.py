"""The states that a cluster may be in after commands have succeeded or failed. Pure."""

from dataclasses import dataclass, replace
from itertools import permutations

NEW = "new"
"""Stands for the name that `add` chooses."""
BACKUP_KEYS = frozenset({"k1"})
"""The backup is saved after the first write."""


@dataclass(frozen=True)
class State:
    voters: tuple[str, ...] = ()
    learners: tuple[str, ...] = ()
    keys: frozenset[str] = frozenset()

    def __str__(self) -> str:
        return f"voters {[*self.voters]}, learners {[*self.learners]}, keys {sorted(self.keys)}"

    def allows(self, actual: "State") -> bool:
        if self == WIPED:
            return not actual.keys
        roles = (self.voters, actual.voters), (self.learners, actual.learners)
        return self.keys == actual.keys and all(
            len(intended) == len(found) and set(intended) <= {*found, NEW}
            for intended, found in roles
        )


WIPED = State()


def without(names: tuple[str, ...], name: str) -> tuple[str, ...]:
    return tuple(each for each in names if each != name)


def rebuilt(state: State, engine: str) -> State:
    """The state after all nodes got new stores. etcdutl turns a learner into a voter."""
    return State(state.voters + state.learners, (), state.keys) if engine == "etcd" else state


def apply(state: State, command: str, engine: str) -> State:
    """The state after a command has taken its whole effect."""
    if state == WIPED:
        return state
    voters, learners, keys = state.voters, state.learners, state.keys
    match command.split()[1:]:
        case ["add", "--learner", *_]:
            return State(voters, (*learners, NEW), keys)
        case ["add", *_]:
            return State((*voters, NEW), learners, keys)
        case ["remove", node, *_]:
            return State(without(voters, node), without(learners, node), keys)
        case ["promote", "learners", *_]:
            return State(voters + learners, (), keys)
        case ["promote", node, *_] if node in learners:
            return State((*voters, node), without(learners, node), keys)
        case ["promote", node, *_] if node not in voters and NEW in learners:
            return State((*voters, node), learners[:-1], keys)
        case ["kv", "put", key, *_]:
            return State(voters, learners, keys | {key})
        case ["snapshot", "restore", *_]:
            return replace(rebuilt(state, engine), keys=BACKUP_KEYS)
        case ["down", "--wipe", *_]:
            return WIPED
    return state


def outcomes(before: set[State], commands: list[tuple[str, bool]], engine: str) -> set[State]:
    """The states after concurrent commands, each given with whether it has succeeded.

    The commands take effect in any order. A failed one takes its whole effect or none.
    """
    found = set()
    for order in permutations(commands):
        states = before
        for command, has_succeeded in order:
            after = {apply(state, command, engine) for state in states}
            states = after if has_succeeded else states | after
        found |= states
    return found

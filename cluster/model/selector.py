"""Selectors: words and patterns that name nodes. Pure.

    n2   n[1-3]   all   leader   followers   learners   others   running   paused   down
    any   any-follower   oldest   lagging   minority   majority   !leader   2 of followers   n1,n3

- `minority`: as many nodes as the cluster can lose. The leader is chosen last, so that the rest
  continues undisturbed.
- `majority`: enough nodes to lose the quorum, the leader included.
- `others`: all nodes except the leader, also those that are down. `followers`: running voters only.

A command resolves its selectors once, when it acts. A word for a set may match no node: `start
down` succeeds when all nodes are up. A word for one node must match. Random choices use the given
generator.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random

from conclave.cluster.model.errors import BadRequest, NoLeader, NoSuchNode
from conclave.cluster.model.hints import command
from conclave.cluster.model.names import NAME, NODE_NAME, node_number
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.state import DOWN, State

COUNT = re.compile(r"(\d+)\s+of\s+(.+)")
SELECTORS_MAX = 100
"""Per request, comma-separated ones included. Parsing must not block the supervisor's event
loop."""
TERM_CHARACTERS_MAX = 100
"""Length of one comma-separated part, because `!` and `of` nest."""
PATTERN = re.compile(r"[\w\[\]*?.!-]+")
SPAN = re.compile(r"n\[(\d+)-(\d+)\]")
"""Numbers, not characters: n[9-12] matches four nodes."""


@dataclass(frozen=True, slots=True)
class Candidate:
    """The facts about a node that selectors use."""

    name: str
    state: State
    leads: bool = False
    learner: bool = False
    lag: int = 0
    """Entries behind the commit index; the last known value for a node that is down."""
    started: float = 0.0
    """Start time of its process, on any monotonic clock."""


Nodes = Sequence[Candidate]


def resolve(selector: str, nodes: Nodes, random: Random) -> list[str]:
    """The nodes that match a selector, in node order.

    Raises:
        NoSuchNode: the selector names one node, and none matches.
        BadRequest: the selector cannot be read.
    """
    parts = [part.strip() for part in selector.split(",", SELECTORS_MAX)]
    if len(parts) > SELECTORS_MAX or any(len(part) > TERM_CHARACTERS_MAX for part in parts):
        raise BadRequest(
            f"the selector is too long: the limit is {SELECTORS_MAX} comma-separated parts of "
            f"{TERM_CHARACTERS_MAX} characters each",
            hint=f"keywords: {', '.join(WORDS)}",
        )
    chosen = {node.name for part in parts for node in _resolve_term(part, nodes, random)}
    return [node.name for node in nodes if node.name in chosen]


def resolve_all(selectors: Sequence[str], nodes: Nodes, random: Random) -> list[str]:
    """The nodes that match any of several selectors, in node order.

    Raises:
        NoSuchNode, BadRequest: as `resolve`; also if there are no selectors.
    """
    if not selectors:
        raise BadRequest("specify at least one node", hint="for example: leader, n2")
    if len(selectors) > SELECTORS_MAX:
        raise BadRequest(
            f"too many selectors: {len(selectors)}, the limit is {SELECTORS_MAX}",
            hint="for example: all",
        )
    chosen = {name for selector in selectors for name in resolve(selector, nodes, random)}
    return [node.name for node in nodes if node.name in chosen]


def _resolve_term(text: str, nodes: Nodes, random: Random) -> list[Candidate]:
    if text.startswith("!"):
        excluded = {node.name for node in _resolve_term(text[1:].strip(), nodes, random)}
        return [node for node in nodes if node.name not in excluded]
    if counted := COUNT.fullmatch(text):
        return _sample(int(counted[1]), counted[2].strip(), nodes, random)
    if text in WORDS:
        found = WORDS[text](nodes, random)
        if not found and text in SINGULAR:
            raise _no_match(text, nodes)
        return found
    return _matching(text, nodes)


def _sample(count: int, text: str, nodes: Nodes, random: Random) -> list[Candidate]:
    population = _resolve_term(text, nodes, random)
    if count > len(population):
        raise NoSuchNode(
            f"{text!r} matches only {len(population)} of the {count} requested nodes",
            data={"selector": f"{count} of {text}", "nodes": [node.name for node in population]},
        )
    return random.sample(population, count)


def _matching(text: str, nodes: Nodes) -> list[Candidate]:
    if not PATTERN.fullmatch(text):
        raise BadRequest(f"invalid selector {text!r}", hint=f"keywords: {', '.join(WORDS)}")
    if span := SPAN.fullmatch(text):
        numbers = range(int(span[1]), int(span[2]) + 1)
        found = [node for node in nodes if node_number(node.name) in numbers]
    else:
        found = [node for node in nodes if fnmatch.fnmatchcase(node.name, text)]
    if not found:
        raise _no_match(text, nodes)
    return found


def _no_match(text: str, nodes: Nodes) -> NoSuchNode:
    names = [node.name for node in nodes]
    data = {"selector": text, "nodes": names}
    if text == "leader":
        return NoLeader("there is no leader right now", hint=command("status"), data=data)
    message = f"no node matches {text!r}"
    if NAME.fullmatch(text) and not NODE_NAME.fullmatch(text) and text not in WORDS:
        from conclave.spelling import meant

        near = meant(text, WORDS)
        message = f"node or service {text!r} not found"
        message += f"; did you mean {near}?" if near else ""
    return NoSuchNode(message, hint=command("status"), data=data)


def _alive(nodes: Nodes) -> list[Candidate]:
    return [node for node in nodes if node.state not in DOWN]


def _followers(nodes: Nodes, _: Random) -> list[Candidate]:
    return [node for node in _alive(nodes) if not node.leads and not node.learner]


def _minority(nodes: Nodes, random: Random) -> list[Candidate]:
    voters = [node for node in nodes if not node.learner]
    # A stable sort after a shuffle: the leader is last, the other nodes are in random order.
    ranked = sorted(random.sample(voters, len(voters)), key=lambda node: node.leads)
    return ranked[: len(voters) - quorum_of(len(voters))]


def _majority(nodes: Nodes, random: Random) -> list[Candidate]:
    voters = [node for node in nodes if not node.learner]
    ranked = sorted(random.sample(voters, len(voters)), key=lambda node: not node.leads)
    return ranked[: quorum_of(len(voters))]


def _pick_one(population: Sequence[Candidate], random: Random) -> list[Candidate]:
    return [random.choice(population)] if population else []


def _oldest(nodes: Nodes, _: Random) -> list[Candidate]:
    return sorted(_alive(nodes), key=lambda node: node.started)[:1]


def _lagging(nodes: Nodes, _: Random) -> list[Candidate]:
    return [node for node in nodes if node.lag > 0]


def _in_state(*states: State) -> Callable[[Nodes, Random], list[Candidate]]:
    return lambda nodes, _: [node for node in nodes if node.state in states]


WORDS: dict[str, Callable[[Nodes, Random], list[Candidate]]] = {
    "all": lambda nodes, _: list(nodes),
    "leader": lambda nodes, _: [node for node in nodes if node.leads],
    "followers": _followers,
    "learners": lambda nodes, _: [node for node in nodes if node.learner],
    "others": lambda nodes, _: [node for node in nodes if not node.leads],
    "running": _in_state(State.RUNNING),
    "paused": _in_state(State.PAUSED),
    "down": _in_state(*DOWN),
    "any": lambda nodes, random: _pick_one(_alive(nodes), random),
    "any-follower": lambda nodes, random: _pick_one(_followers(nodes, random), random),
    "oldest": _oldest,
    "lagging": _lagging,
    "minority": _minority,
    "majority": _majority,
}
SINGULAR = frozenset({"leader", "any", "any-follower", "oldest"})

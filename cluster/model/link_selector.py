"""Parses link selectors, and computes the links that a partition cuts. Pure.

A *link* is one direction between two nodes, or between a node and a client. A *link selector*, in
parameters also called a *way*, is a text that names links:

    n1:n2   n1-n2   leader-followers   client:n2   lockd-n2   n[1-2]:n3   all

`:` is one direction, from left to right; `-` is both. Each end is a node selector
(`cluster.model.selector`). One end may be a client: the name of a service, or `client` for all
clients. `all` is every link between nodes. A partition cuts the links between groups of nodes and
clients, or has a shape:

    ring     each node reaches a majority, and no two nodes the same one: every node could lead, but
             no node is reached by all
    bridge   two halves that cannot reach each other, and one node that reaches both

Selectors are resolved when the command acts. Random choices use the given generator.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import combinations
from random import Random

from conclave.cluster.model.document import CLIENT
from conclave.cluster.model.errors import BadRequest, NoSuchNode
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.names import NODE_NAME
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.selector import SELECTORS_MAX, WORDS, Nodes, resolve, resolve_all

_HYPHENATED = "|".join(re.escape(word) for word in WORDS if "-" in word)
# Possessive, so that a hyphen inside a selector does not separate two ends.
_END = rf"((?:{_HYPHENATED}|\[[^\]]*\]|[^\[:-])++)"
BOTH_WAYS = re.compile(rf"{_END}(-){_END}")
ONE_WAY = re.compile(r"([^:]+)(:)([^:]+)")
WAY_CHARACTERS_MAX = 250
FORMS = "for example n1:n2 (one way), n1-n2 (both), leader-followers, client-n2, all"
NO_SERVICES: Collection[str] = (CLIENT,)
"""The names of clients in a cluster without services."""
SHAPED_MIN = 3
"""Voters that a ring or a bridge needs."""


@dataclass(frozen=True, slots=True, order=True)
class LinkDirection:
    """A link from one node to another, by name. One end may be a client."""

    sender: str
    to: str

    def __str__(self) -> str:
        return f"{self.sender}:{self.to}"

    @property
    def back(self) -> LinkDirection:
        """The other direction."""
        return LinkDirection(self.to, self.sender)

    @property
    def client(self) -> str:
        """The end that is no node; "" = both are nodes."""
        return next((end for end in (self.sender, self.to) if not NODE_NAME.fullmatch(end)), "")


def is_link(text: str, clients: Collection[str] = NO_SERVICES) -> bool:
    """Whether a text is a link selector, not a name or a node selector."""
    return _ends(text, clients) is not None


def _ends(text: str, clients: Collection[str]) -> tuple[str, str, str] | None:
    """The two ends of a link selector, with the sign between them."""
    if len(text) > WAY_CHARACTERS_MAX or text in clients:
        return None
    if (matched := ONE_WAY.fullmatch(text)) is not None:
        return matched[1], matched[2], matched[3]
    for name in sorted(clients, key=len, reverse=True):  # they may contain hyphens
        if text.startswith(f"{name}-"):
            return name, "-", text[len(name) + 1 :]
        if text.endswith(f"-{name}"):
            return text[: -len(name) - 1], "-", name
    matched = BOTH_WAYS.fullmatch(text)
    return None if matched is None else (matched[1], matched[2], matched[3])


def resolve_links(
    texts: Sequence[str], nodes: Nodes, random: Random, clients: Collection[str] = NO_SERVICES
) -> list[LinkDirection]:
    """The links that match any of these selectors, each once.

    Raises:
        NoSuchNode: no node matches an end.
        BadRequest: there is no selector, or one cannot be read, has the same node at both ends, or
            no node.
    """
    if not texts:
        raise BadRequest("specify at least one link", hint=FORMS)
    if len(texts) > SELECTORS_MAX:
        raise BadRequest(
            f"too many link selectors: {len(texts)}, the limit is {SELECTORS_MAX}",
            hint="for example: all",
        )
    return _unique(
        link for text in texts for link in _resolve(text.strip(), nodes, random, clients)
    )


def _resolve(
    text: str, nodes: Nodes, random: Random, clients: Collection[str]
) -> list[LinkDirection]:
    if text == "all":
        return between([[node.name] for node in nodes])
    ends = _ends(text, clients)
    if ends is None:
        raise BadRequest(f"{text[:WAY_CHARACTERS_MAX]!r} is not a valid link", hint=FORMS)
    first, sign, last = ends
    senders, receivers = (_end(end, nodes, random, clients) for end in (first, last))
    found = [LinkDirection(sender, to) for sender in senders for to in receivers if sender != to]
    if not found:
        raise BadRequest(f"{text} is a link from {senders[0]} to itself", hint=FORMS)
    if senders[0] in clients and receivers[0] in clients:
        raise BadRequest(
            f"{text} connects two clients: a link must have a node at one end",
            hint=f"for example {senders[0]}-n1",
        )
    return found + [link.back for link in found] if sign == "-" else found


def _end(text: str, nodes: Nodes, random: Random, clients: Collection[str]) -> list[str]:
    text = text.strip()
    if text in clients:
        return [text]
    names = resolve(text, nodes, random)
    if not names:
        raise NoSuchNode(
            f"no node matches {text!r}",
            hint=command("status"),
            data={"selector": text, "nodes": []},
        )
    return names


def part(
    groups: Sequence[Sequence[str]],
    nodes: Nodes,
    random: Random,
    clients: Collection[str] = NO_SERVICES,
) -> list[list[str]]:
    """The groups of a partition by name. Nodes in no group form one more. A client in no group
    reaches all nodes.

    Raises:
        NoSuchNode: no node matches a group.
        BadRequest: a selector cannot be read, a node is in two groups, or all nodes are in one
            group.
    """
    sides = [side_of(group, nodes, random, clients) for group in groups]
    for group, side in zip(groups, sides, strict=True):
        if not side:
            raise NoSuchNode(f"no node matches {' '.join(group)!r}", hint=command("status"))
    for one, other in combinations(sides, 2):
        if twice := set(one) & set(other):
            raise BadRequest(
                f"{min(twice)} is in two groups",
                hint=Hint(
                    "name each node once; to isolate a node from all others: ",
                    command("partition", "n1"),
                ),
            )
    named = {name for side in sides for name in side}
    if CLIENT in named and (others := sorted(named & {*clients} - {CLIENT})):
        raise BadRequest(
            f"'{CLIENT}' means all clients, including {others[0]}", hint=f"remove '{CLIENT}'"
        )
    rest = [node.name for node in nodes if node.name not in named]
    sides += [rest] if rest else []
    if len(sides) < 2:
        raise BadRequest(
            "all nodes are in one group, so there are no links to cut",
            hint=Hint(
                "name fewer nodes, or separate groups with a slash: ",
                command("partition", "n1", "n2/n3"),
            ),
        )
    return sides


def side_of(
    group: Sequence[str], nodes: Nodes, random: Random, clients: Collection[str]
) -> list[str]:
    """The clients and nodes of one group, by name.

    Raises:
        NoSuchNode, BadRequest: as `resolve_all`.
    """
    words = [word.strip() for selector in group for word in selector.split(",")]
    named = [word for word in dict.fromkeys(words) if word in clients]
    if not named:
        return resolve_all(group, nodes, random)
    selectors = [word for word in words if word not in clients]
    return named + (resolve_all(selectors, nodes, random) if selectors else [])


def between(
    sides: Sequence[Sequence[str]], clients: Collection[str] = NO_SERVICES
) -> list[LinkDirection]:
    """Every link from one group to another. Clients have links to nodes only."""
    return [
        LinkDirection(sender, to)
        for side in sides
        for other in sides
        if other is not side
        for sender in side
        for to in other
        if not (sender in clients and to in clients)
    ]


def ring(nodes: Nodes, random: Random) -> list[LinkDirection]:
    """The links to cut so that each voter reaches a majority, and no two the same one.

    Of three voters only two can be separated; the third reaches both.

    Raises:
        BadRequest: there are too few voters.
    """
    order = _shuffled("ring", nodes, random)
    size = len(order)
    # The neighbours on either side. With the node itself, they are at least a majority.
    reach = quorum_of(size) // 2
    cut = [
        LinkDirection(order[i], order[j])
        for i, j in combinations(range(size), 2)
        if min(j - i, size - j + i) > reach
    ]
    cut = cut or [LinkDirection(order[0], order[1])]
    return cut + [link.back for link in cut]


def bridge(nodes: Nodes, random: Random) -> list[LinkDirection]:
    """The links to cut so that one voter reaches all, and two halves of the others only that voter.

    Raises:
        BadRequest: there are too few voters.
    """
    _, *others = _shuffled("bridge", nodes, random)
    half = len(others) // 2
    return between([others[:half], others[half:]])


def _shuffled(shape: str, nodes: Nodes, random: Random) -> list[str]:
    voters = [node.name for node in nodes if not node.learner]
    if len(voters) < SHAPED_MIN:
        raise BadRequest(
            f"a {shape} partition requires at least {SHAPED_MIN} voters, but the cluster has "
            f"{len(voters)}",
            hint=Hint(
                "add nodes with ",
                command("add"),
                ", or isolate a node: ",
                command("partition", "n1"),
            ),
        )
    return random.sample(voters, len(voters))


def quorum_left(voters: Collection[str], needed: int, cut: Collection[LinkDirection]) -> bool:
    """Whether a voter still reaches, in both directions, as many voters as a leader needs."""
    return any(
        1
        + sum(
            LinkDirection(one, o) not in cut and LinkDirection(o, one) not in cut
            for o in voters
            if o != one
        )
        >= needed
        for one in voters
    )


def _unique(links: Iterable[LinkDirection]) -> list[LinkDirection]:
    return list(dict.fromkeys(links))

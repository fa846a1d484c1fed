"""Names the injected fault that explains a cause, after the rules have found that cause.

A cause keeps its kind, its member and its place. Only its words change:

    the fault    the summary                                         the next step
    is active    n2: its disk is slow (injected: fsync 1s on n2)     the command that ends it
    has ended    n2: its disk was slow (injected: fsync 1s on n2)    none

The faults come from the events, so this also works for the records of a stopped cluster. Times are
seconds since the epoch.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

from msgspec.structs import replace

from conclave.cluster.diagnosis.finding import in_the_past, leader_of_link
from conclave.cluster.diagnosis.incident import moment_of
from conclave.cluster.diagnosis.rules import diagnose
from conclave.cluster.diagnosis.sample import Measurements
from conclave.cluster.model.diagnosis import Cause
from conclave.cluster.model.document import Event
from conclave.cluster.model.hints import Hint, command, then
from conclave.wording import listed

ENDED_MAX: Final = 10_000
LAG_S: Final = 6.0
"""The measurements show a fault for this long after its end: unanswered heartbeats count for 3 s,
and the metrics of a real etcd are read every 5 s."""
SAMPLE_S: Final = 1.5
"""The newest sample is at most this old."""
TOGETHER_S: Final = 0.5
"""Equal faults of links that begin within this time are those of one command."""
STALLING: Final = ("cpu", "pause", "point", "disk", "clock")
EXPLAINED_BY: Final[Mapping[str, tuple[str, ...]]] = {
    "network": ("link", *STALLING, "client"),
    "cpu": (*STALLING, "client"),
    "disk": ("disk", "point", "cpu", "pause"),
    "paused": ("pause", "cpu", "point"),
    "exited": ("exit",),
    "full": ("failure",),
    "failed": ("failure",),
    "undecided": ("link", *STALLING, "exit", "client"),
}
"""The kinds of faults that can look like a cause, or like its `kind`. The likeliest comes first."""
NOTHING_TO_DO: Final = "nothing, because the injected fault has ended"


@dataclass(slots=True, kw_only=True)
class Injection:
    """A fault at one node or on one link."""

    kind: str
    """A `FaultKind`. Or `client`, for a link between a node and its clients. Or `exit`, which lasts
    from a kill by a command or by another fault until the next start."""
    nodes: tuple[str, ...]
    text: str
    """Such as `delay 20ms`."""
    began: float
    ended: float | None = None
    fails: bool = False
    """It makes the node exit, or has done so."""


class Injections:
    """Takes the events of one run of a supervisor, in their order."""

    def __init__(self) -> None:
        self._nodes: set[str] = set()
        self._active: dict[int | str, Injection] = {}
        """By the ID of the fault. An exit has the name of its node instead."""
        self._ended: deque[Injection] = deque(maxlen=ENDED_MAX)

    def take(self, event: Event) -> None:
        """Events with missing fields are ignored."""
        kind, node, number = event["type"], str(event.get("node")), event.get("fault")
        if not kind.startswith(("fault.", "node.", "cluster.", "member.")):
            return
        if (at := moment_of(event["ts"])) is None:
            return
        if kind.startswith("node."):
            self._nodes.add(node)
        if kind == "fault.set" and type(number) is int:
            self._take_fault(number, event, at)
        elif kind in ("fault.cleared", "fault.expired") and type(number) is int:
            self._end(number, at)
        elif kind == "node.exited":
            self._take_exit(node, event, at)
        elif kind in ("node.starting", "node.serving", "member.removed"):
            self._end(node, at)
        elif kind == "cluster.stopping":
            self.end_all(at)

    def end_all(self, at: float) -> None:
        """No fault outlives its supervisor."""
        for key in list(self._active):
            self._end(key, at)

    def active(self) -> list[Injection]:
        return list(self._active.values())

    def during(self, since: float, until: float) -> list[Injection]:
        """Those that the measurements of a period can show."""
        known = (*self._ended, *self._active.values())
        return [e for e in known if e.began <= until and (e.ended or inf) >= since - LAG_S]

    def _take_fault(self, number: int, event: Event, at: float) -> None:
        ends = str(event.get("target")).split(":")
        if nodes := tuple(each for each in ends if each in self._nodes):  # else it is a service's
            self._active[number] = Injection(
                kind=str(event.get("kind")) if len(nodes) == len(ends) else "client",
                nodes=nodes,
                text="partition" if event.get("cuts") else str(event.get("text")),
                began=at,
                fails=bool(event.get("fails")),
            )

    def _take_exit(self, node: str, event: Event, at: float) -> None:
        failing = next((e for e in self._active.values() if e.fails and node in e.nodes), None)
        if event.get("expected"):
            if event.get("reason") == "killed":
                self._active[node] = Injection(kind="exit", nodes=(node,), text="kill", began=at)
        elif failing is not None:
            self._active[node] = Injection(
                kind="exit", nodes=(node,), text=failing.text, began=at, fails=True
            )

    def _end(self, key: int | str, at: float) -> None:
        if (injection := self._active.pop(key, None)) is not None:
            injection.ended = at
            self._ended.append(injection)


def attributed(
    cause: Cause, injections: Sequence[Injection], since: float, until: float, cluster: str
) -> Cause:
    """Name the faults that explain a cause of a period, if there are any.

    Args:
        injections: those `during` that period.
    """
    # An absence leaves no trace in later samples, and a member can exit again right after a start.
    if cause["cause"] == "down":
        since = since if cause.get("ended") else until - SAMPLE_S
    else:
        since -= LAG_S
    recent = [each for each in injections if (each.ended or inf) >= since]
    if not (faults := _explaining(cause, recent)):
        return cause
    active = [each for each in faults if each.ended is None]
    if cause["cause"] == "undecided":  # its guesses are about real machines
        subject = f"{cause['node']}: it" if cause["node"] else "the cluster"
        verb = "is" if active and not cause.get("ended") else "was"
        cause = {**cause, "summary": f"{subject} {verb} disturbed", "text": ""}
    if not active:
        cause = in_the_past(cause)
    name = described(active or faults)
    return {
        **cause,
        "summary": f"{cause['summary']} (injected: {name})",
        "injected": name,
        "next": str(remedy(active, recent).on(cluster)) if active else NOTHING_TO_DO,
    }


def observed_with(
    injections: Sequence[Injection], causes: Sequence[Cause], measured: Measurements
) -> list[Cause]:
    """As `attributed`, for the causes of an observation. One that has outlasted all faults is
    not theirs."""
    first, last = measured.samples[0], measured.samples[-1]
    calm_since = max((each.ended or inf for each in injections), default=inf) + LAG_S
    later = [each for each in measured.samples if each.at - each.seconds >= calm_since]
    found = diagnose(replace(measured, samples=later)).causes
    outlasting = {(each["cause"], each["node"]) for each in found}
    return [
        each
        if (each["cause"], each["node"]) in outlasting
        else attributed(each, injections, first.at - first.seconds, last.at, measured.cluster)
        for each in causes
    ]


def without_cause(
    injections: Sequence[Injection], causes: Sequence[Cause], cluster: str
) -> list[str]:
    """A warning about the active faults that explain no cause, such as those of an idle disk."""
    active = [each for each in injections if each.ended is None]
    named = [fault for each in causes for fault in _explaining(each, active)]
    if not (rest := [each for each in active if each not in named and each.kind != "exit"]):
        return []
    hint = remedy(rest, active).on(cluster)
    return [f"an injected fault is active, and explains no cause: {described(rest)}; try: {hint}"]


def _explaining(cause: Cause, injections: Sequence[Injection]) -> list[Injection]:
    node, details = cause["node"], cause["details"]
    kinds = EXPLAINED_BY.get(str(details.get("kind"))) or EXPLAINED_BY.get(cause["cause"], ())
    is_shared = node is None and cause["cause"] != "undecided"
    # A stalling leader also delays the messages to its follower.
    leader = leader_of_link(cause)
    for kind in kinds[:1] if is_shared else kinds:
        places = {node, leader} if kind in STALLING else {node}
        found = [
            each
            for each in injections
            if (each.fails if kind == "failure" else each.kind == kind)
            if node is None or not places.isdisjoint(each.nodes)
        ]
        # A fault at one node does not explain what all members have in common.
        if len(_nodes_of(found)) > is_shared:
            return whole_faults(found, injections)
    return []


def whole_faults(some: Sequence[Injection], injections: Sequence[Injection]) -> list[Injection]:
    """Add the other links that the same commands have impaired."""
    commands = {(each.text, round(each.began, 1)) for each in some if each.kind == "link"}

    def belongs(link: Injection) -> bool:
        return any(link.text == text and abs(link.began - at) < TOGETHER_S for text, at in commands)

    others = [each for each in some if each.kind != "link"]
    return [*others, *(each for each in injections if each.kind == "link" and belongs(each))]


def described(faults: Sequence[Injection]) -> str:
    """Such as `partition of n2`, or `delay 20ms between n1 and n3`."""
    return listed(list(_descriptions(faults)))


def _descriptions(faults: Sequence[Injection]) -> Iterator[str]:
    for text in dict.fromkeys(each.text for each in faults):
        alike = [each for each in faults if each.text == text]
        nodes, common, kind = listed(_nodes_of(alike)), _common_nodes(alike), alike[0].kind
        if kind == "client":
            yield f"{text} between {nodes} and clients"
        elif kind == "link" and len(common) != 1:
            yield f"{text} between {nodes}"
        elif kind == "link":
            yield f"{text} {'of' if text == 'partition' else 'on the links of'} {common[0]}"
        else:
            yield f"{text} {'of' if text in ('kill', 'pause') else 'on'} {nodes}"


def remedy(faults: Sequence[Injection], injections: Sequence[Injection]) -> Hint:
    """The commands that end some active faults. A node that a fault among `injections` has ended
    is healed before its start, or it would exit again."""
    down = _nodes_of([each for each in faults if each.kind == "exit"])
    failing = [e for e in injections if e.fails and e.ended is None and e.nodes[0] in down]
    lasting = [each for each in (*faults, *failing) if each.kind != "exit"]
    return then(_healing(lasting), command("start", *down) if down else None)


def _healing(faults: Sequence[Injection]) -> Hint | None:
    if not faults:
        return None
    kinds = {each.kind for each in faults}
    if kinds == {"pause"}:
        return command("resume", *_nodes_of(faults))
    if "link" not in kinds:
        return command("heal", *_nodes_of(faults))
    common = _common_nodes(faults)
    if len(common) == 2:
        return command("heal", "-".join(common))
    return command("heal", *common)  # without a node, it heals all


def _nodes_of(faults: Sequence[Injection]) -> list[str]:
    return sorted({node for each in faults for node in each.nodes})


def _common_nodes(faults: Sequence[Injection]) -> list[str]:
    return [node for node in _nodes_of(faults) if all(node in each.nodes for each in faults)]

"""A *trial* is one fault at one point: the plan of a run, and its name.

    crash at bank put bank/a        at a request or a watch event
    crash before bank put bank/a    after all that the service does before a write
    down at app-2 step 3            during a step

The point of a step names a replica.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, Literal, NamedTuple, TypeAlias, get_args

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import EVENT, KEEP_ALIVE, KUBERNETES_WRITES, WATCH
from conclave.spelling import meant

Fault: TypeAlias = Literal["crash", "lost", "reject", "delay", "gap", "pause", "down"]
FAULTS: Final[tuple[Fault, ...]] = get_args(Fault)
STEP: Final = "step"
"""The verb of a point that is a step. Its key is the step's number."""
ETCD: Final = "etcd"
API_SERVER: Final = "the API server"
WRITES: Final = frozenset(
    {"put", "delete", "txn", "compact", "grant", "revoke"}
    | {"lock", "unlock", "campaign", "proclaim", "resign", *KUBERNETES_WRITES}
)
CHANGES: Final = frozenset({"put", "delete", "txn", *KUBERNETES_WRITES})
"""Writes of the user's data. The service may have changed a file or another system just before."""
OF_READS: Final[tuple[Fault, ...]] = ("crash", "reject", "delay", "pause")
"""A lost response to a read is the same as a rejection."""
BY_VERB: Final[Mapping[str, tuple[Fault, ...]]] = {
    **dict.fromkeys(WRITES, ("crash", "lost", "reject", "delay", "pause")),
    WATCH: ("crash", "reject", "delay", "gap", "pause"),
    EVENT: ("crash", "delay", "gap", "pause"),
    STEP: ("pause", "down"),
}
NAME: Final = re.compile(
    r"(?:(?P<fault>\S+) (?P<place>at|before) )?(?P<service>\S+) (?!at\b|before\b)(?P<verb>\S+)"
    r"(?: (?P<key>[^#\s]\S*))?(?: #(?P<number>[1-9][0-9]{0,8}))?"
)
NUMBER: Final = re.compile("[1-9][0-9]{0,3}")
CONDITIONS: Final[Mapping[Fault, str]] = {
    "crash": "{service} crashes after {its}",
    "lost": "{service} loses the response to {its}",
    "reject": "{server} rejects {owned}",
    "delay": "{owned} is delayed",
    "gap": "the history is compacted before {owned}",
    "pause": "{service} is paused past its lease after {its}",
}
BEFORE: Final = "{service} crashes before {its} reaches {server}"
AT_EVENT: Final[Mapping[Fault, str]] = {
    "crash": "{service} crashes before it receives {the}",
    "delay": "{the} reaches {service} late",
    "gap": "{service} is disconnected before {the}, which is then compacted",
    "pause": "{service} is paused past its lease before it receives {the}",
}
EXPIRED: Final = "a watch of {service} expires before {the}"
AT_STEP: Final[Mapping[Fault, str]] = {
    "pause": "{service} is paused past its lease at {the}",
    "down": "{service} is down during {the}",
}


class Trial(NamedTuple):
    """One fault at one point."""

    fault: Fault
    point: Point

    def __str__(self) -> str:
        return f"{self.fault} {'before' if self.point.before else 'at'} {self.point}"

    @property
    def step(self) -> int:
        """The number of the step that is its point; 0 = the point is a request or an event."""
        return int(self.point.key) if self.point.verb == STEP else 0

    def condition(self, replica: str, step_title: str, server: str = ETCD) -> str:
        """Return the fault as the clause after `if`. `step_title` names the trial's step."""
        point = self.point
        if self.step:
            return AT_STEP[self.fault].format(service=replica, the=step_title)
        # The occurrence of replicas counts the requests of all, so it is not that replica's own.
        place = f"{_ordinal(point.occurrence)} " * (
            replica == point.service and point.occurrence > 1
        )
        noun = f"{place}{point.verb}" + f" of {point.key}" * bool(point.key)
        sentences = AT_EVENT if point.verb == EVENT else CONDITIONS
        sentence = BEFORE if point.before else sentences[self.fault]
        if (self.fault, point.verb, server) == ("gap", EVENT, API_SERVER):
            sentence = EXPIRED
        words = {"its": f"its {noun}", "owned": f"{replica}'s {noun}", "the": f"the {noun}"}
        return sentence.format(service=replica, server=server, **words)


def faults_at(verb: str) -> tuple[Fault, ...]:
    """Return the faults that can strike a point with this verb."""
    return BY_VERB.get(verb, OF_READS)


def is_heartbeat(point: Point) -> bool:
    """Whether a long fault at this point would let a lease expire."""
    return point.verb == KEEP_ALIVE


def read_fault(word: str) -> Fault:
    """Return the fault of this name.

    Raises:
        BadRequest: there is none.
    """
    for fault in FAULTS:
        if fault == word:
            return fault
    similar = meant(word, FAULTS)
    raise BadRequest(
        f"unknown fault {word!r}" + f"; did you mean {similar!r}?" * bool(similar),
        hint=f"choose from {', '.join(FAULTS)}",
    )


def read_name(text: str) -> tuple[Fault | None, Point]:
    """Read the name of a trial, or that of a point. The fault of a point is None.

    Raises:
        BadRequest: it is neither, or the fault cannot strike there.
    """
    found = NAME.fullmatch(" ".join(text.split()))
    key = (found["key"] or "") if found else ""
    if found is None or (found["verb"] == STEP and (found["number"] or not NUMBER.fullmatch(key))):
        raise BadRequest(
            f"{text!r} is not a valid run name, such as 'crash at app put jobs/1 #2'",
            hint="conclave explore --list prints the names",
        )
    before = found["place"] == "before"
    point = Point(found["service"], found["verb"], key, int(found["number"] or 1), before)
    fault = read_fault(found["fault"]) if found["fault"] else None
    if before and (fault != "crash" or point.verb not in CHANGES):
        raise BadRequest(
            "only a crash can be injected before a point, and only before a write such as a put",
            hint=f"write '{fault} at {point}'",
        )
    if fault is not None and fault not in faults_at(point.verb):
        raise BadRequest(
            f"the fault '{fault}' cannot be injected at {point}",
            hint=f"choose from {', '.join(faults_at(point.verb))}",
        )
    return fault, point


def _ordinal(number: int) -> str:
    endings = {} if 10 < number % 100 < 14 else {1: "st", 2: "nd", 3: "rd"}
    return f"{number}{endings.get(number % 10, 'th')}"

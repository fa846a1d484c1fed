"""The plan of one run, which is one fault at one point, and its name.

    crash at bank put bank/a               at a request or a watch event
    crash before bank put bank/a           after all that the service does before a write
    lost at op patch pods/a/b in step 2    at a write whose number varies between runs
    down at app-2 step 3                   during a step
    stale at op list pods after step 3 as of step 1

The point of a step names a replica. `property_runs` has the names of the runs without a fault.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple, TypeAlias, cast

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.point import Point, pastable
from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.fault import Fault, Wording
from conclave.tools.explore.faults.table import FaultName, faults_at, read_fault
from conclave.tools.explore.model.properties import PROPERTIES, PropertyName
from conclave.tools.explore.model.records import CHANGES, STEP
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.server import Server
from conclave.tools.explore.properties.table import BY_NAME

NAME: Final = re.compile(
    r"(?:(?P<fault>\S+) (?P<place>at|before) )?(?P<service>\S+) (?!at\b|before\b)(?P<verb>\S+)"
    r"(?: (?P<key>[^#\s]\S*))?(?: in step (?P<step>[0-9]{1,4}))?"
    r"(?: #(?P<number>[1-9][0-9]{0,8}))?"
    r"(?: after step (?P<after>[0-9]{1,4}) as of step (?P<as_of>[0-9]{1,4}))?"
)
OF_PROPERTY: Final = re.compile(
    "|".join(f"{name} {each.point_pattern}" for name, each in BY_NAME.items())
)
RunType: TypeAlias = FaultName | PropertyName
NUMBER: Final = re.compile("[1-9][0-9]{0,3}")


class PlannedRun(NamedTuple):
    """One fault at one point, or one case of a property."""

    fault: RunType
    point: Point

    @property
    def is_of_property(self) -> bool:
        """Whether it has no fault."""
        return self.fault in PROPERTIES

    def __str__(self) -> str:
        if self.is_of_property:
            return f"{self.fault} {self.point}"
        return f"{self.fault} {'before' if self.point.before else 'at'} {self.point}"

    @property
    def step(self) -> int:
        """The number of the step that is its point; 0 = the point is a request or an event."""
        return int(self.point.key) if self.point.verb == STEP else 0

    def causing_step(self, record: Record | None, clean: CleanResult) -> int:
        """Return the step that causes its point, whose record in `clean` is given."""
        if self.point.as_of is not None:
            return self.point.step or 0
        return clean.action_at(record.time_ms) if record else self.step

    def wording(self, fault: type[Fault], replica: str, step_title: str, server: Server) -> Wording:
        """Return a form of its fault in the words of a finding. `step_title` names its step."""
        point = self.point
        noun = f"{point.verb} of {point.key}" if point.key else point.verb
        # The occurrence of replicas counts the requests of all, so it is not that replica's own.
        if replica == point.service and point.occurrence > 1:
            noun = f"{_ordinal(point.occurrence)} {noun}"
        if point.step is not None and point.as_of is None:
            noun += f" in step {point.step}" if point.step else " at its start"
        words = {
            "service": replica,
            "server": server.subject,
            "its": f"its {noun}",
            "owned": f"{replica}'s {noun}",
            "the": step_title if self.step else f"the {noun}",
        }
        return Wording(*(it.format(**words) for it in fault.wording(point, server)))


def read_name(text: str) -> tuple[RunType | None, Point]:
    """Read the name of a run, or that of a point. The fault of a point is None.

    Raises:
        BadRequest: it is neither, or the fault cannot be injected there.
    """
    if OF_PROPERTY.fullmatch(" ".join(text.split())):
        name, verb, *rest = text.split()
        return cast(PropertyName, name), Point("", verb, " ".join(rest))
    found = NAME.fullmatch(" ".join(text.split()))
    key = pastable(found["key"] or "") if found else ""
    if found is None or (found["verb"] == STEP and (found["number"] or not NUMBER.fullmatch(key))):
        raise BadRequest(
            f"{text!r} is not a valid run name, such as 'crash at app put jobs/1 #2'",
            hint=Hint(command("explore", list=True), " prints the names"),
        )
    before = found["place"] == "before"
    step = int(found["step"]) if found["step"] else None
    point = Point(found["service"], found["verb"], key, int(found["number"] or 1), before, step)
    if step is not None and point.verb not in CHANGES:
        raise BadRequest(
            f"{text!r} is not a valid run name: only a write has 'in step'",
            hint=Hint(command("explore", list=True), " prints the names"),
        )
    if found["after"]:
        point = _stale_point(text, point, int(found["after"]), int(found["as_of"]))
    fault = read_fault(found["fault"]) if found["fault"] else None
    if before and fault not in faults_at(point):
        raise BadRequest(
            "only a crash can be injected before a request, and only before a write such as a put",
            hint=f"write '{fault} at {point}'",
        )
    if fault is not None and fault not in faults_at(point):
        raise BadRequest(
            f"the fault '{fault}' cannot be injected at {point}",
            hint=f"choose from {', '.join(faults_at(point))}",
        )
    return fault, point


def _stale_point(text: str, point: Point, after: int, as_of: int) -> Point:
    if point != Point(point.service, "list", point.key) or as_of >= after:
        raise BadRequest(
            f"{text!r} is not a valid run name: only a list can be 'as of' an earlier step",
            hint=Hint(command("explore", list=True, faults="stale"), " prints the names"),
        )
    return Point(point.service, point.verb, point.key, step=after, as_of=as_of)


def _ordinal(number: int) -> str:
    endings = {} if 10 < number % 100 < 14 else {1: "st", 2: "nd", 3: "rd"}
    return f"{number}{endings.get(number % 10, 'th')}"

"""The interface of a fault: where it applies, what it does, and its words in a report."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import ClassVar, Literal, NamedTuple, Protocol, TypeAlias

from conclave.cluster.model.point import Point, TrapFault
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.server import Server

FaultName: TypeAlias = Literal[
    "crash",
    "lost",
    "reject",
    "delay",
    "gap",
    "pause",
    "down",
    "race",
    "stale",
    "conflict",
    "late",
    "cut",
]
Recover: TypeAlias = Callable[[], object]


class Site(NamedTuple):
    """A point as a clean run has shown it."""

    point: Point
    server: Server
    record: Record | None = None
    """None = the point is a step, or follows one."""
    is_action: bool = False
    """The point is a step that may change something."""
    holds_lease: bool = False
    """The replica holds a lease whose expiry a run can await."""
    is_running: bool = True
    """False while replicas start or stop."""
    has_next_action: bool = False
    """The next step that does not only wait may change something."""
    updates_live_object: bool = False
    """The request changes an object of Kubernetes that exists, and is not being deleted."""


class Wording(NamedTuple):
    """A fault in a finding. `PlannedRun.wording` fills in the names in braces."""

    condition: str
    """The clause after `if` in its title."""
    effect: str
    """The remark beside the request."""


class Actions(Protocol):
    """What a fault can do in a run. `run.inject.injector` describes each method."""

    def release(self) -> None: ...
    def let_last(self) -> None: ...
    def kill(self, replica: str) -> Recover: ...
    def pause(self, replica: str) -> Recover: ...
    def await_lease(self, replica: str) -> bool: ...
    def write_unrelated_key(self) -> None: ...
    def expire_history(self) -> None: ...


class Fault(ABC):
    """One kind of fault. A real server or machine has to be able to cause it."""

    name: ClassVar[FaultName]
    cause: ClassVar[str]
    """One sentence: how it happens in production, and the usual fix."""
    is_default: ClassVar[bool] = True
    """False = the user has to select it, so that an existing search keeps its result."""
    has_own_findings: ClassVar[bool] = False
    """Its failures need another fix than equal ones of other faults."""
    blocks: ClassVar[bool] = False
    """The next step waits for its end. A step may race with other faults."""
    rejects_retries: ClassVar[bool] = False
    drops_event: ClassVar[bool] = False
    """An event at the point never arrives, so the trace lacks it."""
    shows_response: ClassVar[bool] = False
    """The server decides the effect of the held write, so a finding shows its response."""
    kills: ClassVar[bool] = False

    def is_supported(self, server: Server) -> bool:
        """Whether it exists on this server."""
        return True

    @abstractmethod
    def fits(self, point: Point) -> bool:
        """Whether it can be injected at a point, if the user asks for that."""

    def is_planned(self, site: Site) -> bool:
        """Whether a whole search injects it at a point that fits."""
        return True

    @abstractmethod
    def trap(self, point: Point) -> TrapFault | None:
        """Return what the proxy does with the call at a point; None = the point is a step."""

    def can_begin(self, run: Actions, replica: str) -> bool:
        """Whether it is possible now, while the call is held or the step waits."""
        return True

    @abstractmethod
    def inject(self, run: Actions, replica: str) -> Recover:
        """Begin the fault, and return the function that ends it."""

    @abstractmethod
    def wording(self, point: Point, server: Server) -> Wording:
        """Return its words."""

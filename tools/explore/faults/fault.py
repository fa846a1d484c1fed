"""The base class of all faults. The class says where a fault applies, and an instance is the fault
of one run. The run calls it like this:

    before_step(0)  the services start  after_step(0)  before_step(1)  step 1  …  review
         └── sets the trap ┄┄► at_held_call: inject, then recover, on a thread of its own
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import ClassVar, NamedTuple, Protocol, TypeAlias

from conclave.cluster.model.document import Event
from conclave.cluster.model.point import Point, TrapFault
from conclave.cluster.model.trace import EVENT, KEEP_ALIVE, Record
from conclave.tools.explore.backend.cluster import Lease, RunCluster
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.model.records import STEP, is_change, overlaps
from conclave.tools.explore.model.result import CleanResult, Injection, Retry
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.server import Server
from conclave.tools.explore.model.timeline import Timeline
from conclave.tools.explore.model.waits import FAULT_S, STEP_GRACE_S, TTL_FRACTION

Recover: TypeAlias = Callable[[], object]


class Site(NamedTuple):
    """A point as the first clean run has shown it."""

    point: Point
    record: Record | None
    """None = the point is a step, or follows one."""
    step: int
    """The step that was running; 0 = the services were starting."""
    scenario: Scenario
    clean: CleanResult
    named: Collection[str]
    """The faults that the user has named."""


class Wording(NamedTuple):
    """A fault in a finding. `PlannedRun.wording` fills in the names in braces."""

    condition: str
    """The clause after `if` in its title."""
    effect: str
    """The remark beside the request."""


class Actions(Protocol):
    """What a fault can see and do in its run. `run.injector` describes each part."""

    point: Point
    record: Record | None
    clean: CleanResult
    scenario: Scenario
    cluster: RunCluster
    timeline: Timeline
    injection: Injection | None

    @property
    def kube(self) -> KubeCluster: ...
    def arm(self, step: int, trap: TrapFault, reject_s: float = 0.0) -> None: ...
    def disarm(self) -> None: ...
    def begin(self, replica: str, key: str = "", time_ms: float | None = None) -> bool: ...
    def miss(self, reason: str) -> None: ...
    def spawn(self, work: Callable[[], object]) -> None: ...
    def await_end(self) -> None: ...
    def await_need(self, most_s: float) -> bool: ...
    def running(self) -> list[str]: ...
    def kill(self, replica: str) -> Recover: ...
    def await_start(self, replica: str) -> None: ...
    def settle(self) -> None: ...
    def leases_of(self, replica: str) -> list[Lease]: ...
    def await_expiry(self, leases: Collection[Lease]) -> None: ...
    def forbid_deletions(self, step: int) -> None: ...
    def join_next_step(self) -> None: ...


class Fault:
    """One kind of fault. A real server, network or machine has to be able to cause it."""

    name: ClassVar[str]
    cause: ClassVar[str]
    """One sentence: how it happens in production, and the usual fix."""
    words: ClassVar[Wording]
    event_words: ClassVar[Wording | None] = None
    """For a point that is an event. A fault with further cases overrides `wording` instead."""
    trap: ClassVar[TrapFault]
    """What the proxy does with the call at the point."""

    only_on: ClassVar[Server | None] = None
    only_at: ClassVar[Collection[str] | None] = None
    never_at: ClassVar[Collection[str]] = ()
    """The verbs of its points."""
    is_default: ClassVar[bool] = True
    """False = the user has to select it, so that an existing search keeps its result."""
    needs_lease: ClassVar[bool] = False
    needs_steps: ClassVar[bool] = False
    """It acts between the user's actions, and those of a test are all in one step."""

    errors: ClassVar[Sequence[re.Pattern[str]]] = ()
    """How a client writes the errors that it causes."""
    takes_time: ClassVar[bool] = True
    holds_call: ClassVar[bool] = False
    """The program sees nothing of the call until the fault's end."""

    blocks: ClassVar[bool] = False
    """The next step waits for its end. A step may race with other faults."""
    outlives_program: ClassVar[bool] = False
    """It can still spoil the result of a program that has exited with 0."""

    has_own_findings: ClassVar[bool] = False
    """Its failures need another fix than equal ones of other faults."""
    is_rare: ClassVar[bool] = False
    """Its suspects are confirmed last, and its findings are listed after the others."""
    lists_panics: ClassVar[bool] = True
    kills: ClassVar[bool] = False
    drops_event: ClassVar[bool] = False
    """An event at the point never arrives, so the trace lacks it."""
    shows_response: ClassVar[bool] = False
    """The server decides the effect of the held write, so a finding shows its response."""

    # The plan and the report.

    @classmethod
    def obstacle(cls, scenario: Scenario) -> str | None:
        """Return why a scenario cannot have it, as the end of a sentence."""
        if cls.only_on not in (None, scenario.server):
            return f"is not supported on {scenario.server.name}"
        if scenario.has_test and cls.needs_steps:
            return "is not supported with a test, because it acts between steps"
        if scenario.has_test and scenario.is_one_shot and (cls.kills or cls.needs_lease):
            return "needs a service, because it would stop the test itself"
        return None

    @classmethod
    def fits(cls, point: Point) -> bool:
        """Whether it can be injected at a point, if the user asks for that."""
        if point.before or point.as_of is not None or point.verb in cls.never_at:
            return False
        return cls.only_at is None or point.verb in cls.only_at

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        """Whether a whole search injects it at a point that fits."""
        return True

    @classmethod
    def forms(
        cls, server: Server, clean: CleanResult, record: Record | None
    ) -> Sequence[type[Fault]]:
        """Return the ways in which it happens at a point. Each has a run, and each has to pass."""
        return (cls,)

    @classmethod
    def reference(cls) -> type[Fault] | None:
        """A failure does not count if a run with this other fault ends in the same way."""
        return None

    @classmethod
    def note(cls, clean: CleanResult, *, is_named: bool) -> str | None:
        """Return why it lacks runs that the user may expect."""
        return None

    @classmethod
    def wording(cls, point: Point, server: Server) -> Wording:
        """Return its words at a point."""
        return cls.event_words if cls.event_words and point.verb == EVENT else cls.words

    # One run.

    def __init__(self, run: Actions) -> None:
        self.run = run
        self.spans_steps = False
        """The run goes on to its next action, without any wait or check."""

    def before_step(self, step: int) -> None:
        """A step is about to begin; 0 = the services are about to start."""
        run, replica = self.run, self.run.point.service
        if run.point.verb != STEP:
            self.set_trap(step)
            return
        is_due = step == int(run.point.key) and replica in run.running()
        if is_due and self.can_begin(replica) and run.begin(replica):
            recover = self.inject(replica)
            run.spawn(lambda: self._outlast_attempt(step, recover))

    def _outlast_attempt(self, step: int, recover: Recover) -> None:
        self.run.await_need(self.run.clean.step_seconds(step) + STEP_GRACE_S)
        recover()

    def set_trap(self, step: int) -> None:
        """Let the proxy hold the call at the point, if the count of calls begins with this step."""
        self.run.arm(step, self.trap)

    def at_held_call(self, held: Event) -> None:
        """The proxy holds the call at the point. The fault is over when this returns."""
        replica = held["node"]
        if self.can_begin(replica) and self.run.begin(replica, held["key"], held["time_ms"]):
            recover = self.inject(replica)
            recover()
        else:
            self.run.cluster.release_trap()

    def can_begin(self, replica: str) -> bool:
        """Whether it is possible now, while the call is held or the step waits."""
        return True

    def inject(self, replica: str) -> Recover:
        """Begin the fault, and return the function that ends it. Here, the call is only held."""
        self.let_last()
        return self.run.cluster.release_trap

    def after_step(self, step: int) -> None:
        """A step has ended, and its result is not checked yet."""

    def review(self, retries: Sequence[Retry]) -> None:
        """The run has ended, and has retried these steps."""

    # What several faults do.

    @property
    def duration_s(self) -> float:
        """How long a fault lasts that only takes time."""
        ttls = [each.ttl_s for each in self.run.clean.records if each.ttl_s]
        if self.run.point.verb == KEEP_ALIVE and ttls:
            return min(FAULT_S, TTL_FRACTION * min(ttls))
        return FAULT_S

    def let_last(self) -> None:
        """Wait for the duration of the fault."""
        self.run.timeline.sleep(self.duration_s)

    def kill_service(self, kill: Callable[[str], Recover]) -> Recover | None:
        """Begin the fault by killing all replicas of the point's service, if one is running."""
        run = self.run
        replicas = [it for it in run.running() if run.scenario.owners[it] == run.point.service]
        if not (replicas and run.begin(replicas[0], run.point.key)):
            return None
        recoveries = list(map(kill, replicas))

        def restart() -> None:
            for recover in recoveries:
                recover()

        return restart

    def changes_in(self, records: Iterable[Record]) -> list[Record]:
        """Return the service's changes of the point's keys."""
        point, write, found = self.run.point, self.run.record, list[Record]()
        for record in filter(is_change, records):
            has_key = point.fits(point.verb, record.key) or (write and overlaps(write, record))
            if has_key and self.run.scenario.owners[record.service] == point.service:
                found.append(record)
        return found

    def changes_since_fault(self) -> list[Record]:
        """Return those of this run since the fault began, with the held request."""
        if (injection := self.run.injection) is None:
            return []
        changes = self.changes_in(self.run.cluster.records())
        return [each for each in changes if each.ended_ms > injection.time_ms]

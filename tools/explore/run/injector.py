"""Gives the fault of a run its means (`faults.fault.Actions`), and keeps its `Injection`."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from threading import Event, Lock

from conclave.cluster.model.digest import whole_hash
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.point import TrapFault
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.faults.fault import Recover
from conclave.tools.explore.model.records import is_change
from conclave.tools.explore.model.result import Failed, FaultResult, Injection
from conclave.tools.explore.plan.points import occurrences
from conclave.tools.explore.plan.writes import CONTENTS_MAX, WriteMatch
from conclave.tools.explore.run.comparison import Comparison
from conclave.tools.explore.run.kinds import FaultRun, Target, Wait
from conclave.tools.explore.run.leases import Leases
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts


class Injector:
    """The means of one fault. The run's thread and the fault's own use it at the same time."""

    def __init__(
        self,
        kind: FaultRun,
        services: Services,
        starts: Starts,
        leases: Leases,
        comparison: Comparison | None,
    ) -> None:
        self.clean = kind.clean
        self.scenario = services.cluster.scenario
        self.cluster = services.cluster
        self.timeline = services.timeline
        self.injection: Injection | None = None
        self.await_start, self.settle = starts.wait_for, services.settle
        self.leases_of, self.await_expiry = leases.held_by, leases.await_expiry
        self._services = services
        self._leases = leases
        self._comparison = comparison
        self._is_armed = True
        self._lock = Lock()
        self._is_needed = Event()
        self._works: list[Future[None]] = []
        self._failure: Failed | None = None
        self._aim(kind.target)

    def _aim(self, target: Target) -> None:
        self._target = target
        self.point, self.record = target.planned.point, target.record
        """The fault's place, and its record in `clean`."""
        self._match = target.match or WriteMatch(self.point.occurrence, changes=False)
        self.fault = target.fault(self)

    @property
    def kube(self) -> KubeCluster:
        """The cluster, for a fault that only Kubernetes has."""
        assert isinstance(self.cluster, KubeCluster)
        return self.cluster

    # The beginning and the end of the fault.

    def before_step(self, step: int) -> None:
        """As `Fault.before_step`."""
        self.fault.before_step(step)

    def arm(self, step: int, trap: TrapFault, reject_s: float = 0.0) -> None:
        """Set the trap and wait for its call, if the count of calls begins with this step."""
        if step == self._match.from_step:
            self._set_trap(trap, reject_s)
            self.spawn(self._await_trap)

    def _set_trap(self, trap: TrapFault, reject_s: float) -> None:
        match = self._match
        self.cluster.set_trap(
            self.point,
            trap,
            occurrence=match.occurrence,
            reject_ms=1e3 * reject_s,
            content=match.content,
            unlike=None if match.unlike is None else [*match.unlike, *self._written()],
            changes=match.changes,
        )

    def disarm(self) -> None:
        """Inject no fault from now on."""
        with self._lock:
            self._is_armed = False

    def begin(self, replica: str, key: str = "", time_ms: float | None = None) -> bool:
        """Count the fault as injected; False = it is too late for that."""
        with self._lock:
            if self._is_armed:
                self.injection = Injection(replica, time_ms or self.timeline.clock.now_ms(), key)
                self.timeline.begin_fault()
            return self._is_armed

    def miss(self, reason: str) -> None:
        """Note that the run has not tested its fault."""
        if self.injection is not None:
            self.injection.missed = reason

    def spawn(self, work: Callable[[], object]) -> None:
        """Do the rest of the fault on a thread of its own. The fault is over when that ends."""

        def run() -> None:
            try:
                work()
            except Failed as failure:
                self._failure = failure
            except Exception as error:  # `await_end` reports it
                text = error.message if isinstance(error, ClusterError) else repr(error)
                self._failure = Failed("unknown", "the fault could not be injected", text)
            if self.injection is not None:
                self.injection.lasted_s = self.timeline.clock.now_s() - self.injection.time_ms / 1e3
                self.timeline.end_fault()

        self._works.append(self.timeline.clock.spawn(run))

    def await_end(self) -> None:
        """Wait until a fault that was injected is over. Each of its waits has a limit.

        Raises:
            Failed: it could not be injected, or has shown a symptom itself.
        """
        if self.timeline.injected.is_set():
            self._is_needed.set()
            for work in self._works:
                self.timeline.clock.join(work)
        if self._failure:
            raise self._failure

    def await_need(self, most_s: float) -> bool:
        """Wait until the run cannot go on without the fault's end, and return whether it is so."""
        return self.timeline.clock.wait(self._is_needed, most_s)

    def finish(self, so_far: FaultResult) -> Injection | None:
        """Return the fault's share of the result."""
        self.disarm()
        self.fault.review(so_far.retries)
        if self.injection is not None:
            step = so_far.action_at(self.injection.time_ms)
            if step > self._match.last_step:
                self.miss(f"the fault hit another write, in step {step}")
        return self.injection

    def _await_trap(self) -> None:
        if held := next(self.cluster.held_calls(self.timeline.ended.is_set), None):
            self.fault.at_held_call(held)

    def _written(self) -> list[str]:
        """The contents that the point's keys have had in this run."""
        earlier = occurrences(self.point, self.cluster.records(), self.scenario.owners)
        hashes = dict.fromkeys(whole_hash(it.content) for it in earlier if is_change(it))
        return list(hashes)[-CONTENTS_MAX:]

    # The services and the objects.

    def running(self) -> list[str]:
        """Return the replicas that are running."""
        return sorted(self._services.running())

    def kill(self, replica: str) -> Recover:
        """Kill a replica, and return the function that brings it back."""
        services = self._services
        self.cluster.kill(replica)
        died_ms = self.timeline.clock.now_ms()
        left = self._leases.left_by(replica, all_are_sessions=services.has_sessions(replica))
        at_once = services.limits.wait is not Wait.LONG
        election_s = self.cluster.end_elections(replica, at_once=at_once)

        def recover() -> None:
            services.restart(replica)
            self.timeline.sleep(election_s)
            if left:  # the new process may take its old leases over
                self.await_start(replica)
            self._leases.outlast(left, died_ms)

        return recover

    def forbid_deletions(self, step: int) -> None:
        """As `Comparison.forbid_deletions`."""
        if self._comparison:
            self._comparison.forbid_deletions(step)

    def join_next_step(self) -> None:
        """The next comparison follows two steps."""
        if self._comparison:
            self._comparison.is_joined = True

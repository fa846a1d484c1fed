"""Injects the one fault of a run, on a thread of its own.

The fault (`faults/`) decides what happens. This module waits for its point, and provides the means.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from itertools import takewhile
from math import inf
from threading import Event, Lock, Thread

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.contents import advance
from conclave.cluster.model.digest import whole_hash
from conclave.cluster.model.document import Event as ClusterEvent
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.backend import Backend, StateCheck
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.faults.table import FAULTS
from conclave.tools.explore.model.records import is_change, overlaps
from conclave.tools.explore.model.result import Failed, Injection, RunResult
from conclave.tools.explore.model.waits import (
    FAULT_S,
    PAUSABLE_MS,
    PAUSE_TTL_MAX_S,
    PAUSE_TTL_S,
    POLL_S,
    STEP_GRACE_S,
    TAKEOVER_S,
    TTL_FRACTION,
)
from conclave.tools.explore.plan.planned_run import is_heartbeat
from conclave.tools.explore.plan.points import occurrences
from conclave.tools.explore.plan.writes import CONTENTS_MAX, WriteMatch
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.run.leases import Lease, Leases
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.timeline import TimeLimits


class FaultInjector:
    """The fault of one run. Its `spec` has a planned run."""

    spans_steps = False
    """The run goes on to its next action, without any wait or check."""

    def __init__(
        self,
        spec: RunSpec,
        client: ClusterClient,
        services: Services,
        starts: Starts,
        leases: Leases,
        limits: TimeLimits,
        backend: Backend,
        trace: RunTrace,
    ) -> None:
        planned, match, clean = spec.planned, spec.match, spec.clean or RunResult()
        assert planned is not None
        self._record = spec.record
        self._backend = backend
        self._trace = trace
        self._fault = FAULTS[planned.fault]
        self._planned = planned
        self._match = match or WriteMatch(planned.point.occurrence, changes=False)
        self._clean = clean
        self._client = client
        self._services = services
        self._starts = starts
        self._leases = leases
        self._limits = limits
        self.injection: Injection | None = None
        self.blocks = self._fault.blocks
        self._attempted = Event()
        self._armed = True
        self._lock = Lock()
        self._failure: Failed | None = None
        self._prepare()

    def _prepare(self) -> None:
        """Create the state of a subclass."""

    def arm(self, step: int) -> None:
        """Set the trap for a request or an event, if its count begins with this step."""
        point, match = self._planned.point, self._match
        trap = self._fault.trap(point)
        if trap is None or step != match.from_step:
            return
        self._client.set_trap(
            point.service,
            point.verb,
            trap,
            key=point.key,
            occurrence=match.occurrence,
            reject_ms=1e3 * self._duration_s() if self._fault.rejects_retries else 0.0,
            content=match.content,
            unlike=None if match.unlike is None else [*match.unlike, *self._written()],
            changes=match.changes,
        )
        self._spawn(self._await_trap)

    def verify(self, run: RunResult) -> None:
        """Complete the result. The fault may have hit a later write than the planned one."""
        if run.symptom and self._fault.has_own_findings:
            run.symptom = run.symptom._replace(fault=self._fault.name)
        last_step = self._match.last_step
        if self.injection and (step := run.action_at(self.injection.time_ms)) > last_step:
            self.injection.missed = f"the fault hit another write, in step {step}"

    def disarm(self) -> None:
        """Inject no fault from now on."""
        with self._lock:
            self._armed = False

    def before_step(self, number: int) -> None:
        """Inject the fault now if this step is the point."""
        replica = self._planned.point.service
        if number != self._planned.step or replica not in self._services.running():
            return
        if self._fault.can_begin(self, replica):
            self._begin(replica, time.time() * 1e3)
            recover = self._fault.inject(self, replica)
            self._spawn(lambda: self._after_attempt(recover))

    def after_step(self, number: int, state: StateCheck) -> None:
        """A step has ended, and its result is not checked yet; 0 = the start of the services."""

    def await_end(self) -> None:
        """Wait until a fault that was injected is over. Each of its waits has a limit. A fault at a
        step ends now.

        Raises:
            Failed: it could not be injected, or has shown a symptom itself.
        """
        if self._limits.injected.is_set():
            self._attempted.set()
            self._limits.over.wait()
        if self._failure:
            raise self._failure

    def _written(self) -> list[str]:
        """The contents that the point's keys have had in this run."""
        owners = self._backend.scenario.owners
        earlier = occurrences(self._planned.point, self._trace.records(), owners)
        hashes = dict.fromkeys(whole_hash(it.content) for it in earlier if is_change(it))
        return list(hashes)[-CONTENTS_MAX:]

    def _spawn(self, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            except Failed as failure:
                self._failure = failure
            except Exception as error:  # `await_end` reports it
                text = error.message if isinstance(error, ClusterError) else repr(error)
                self._failure = Failed("unknown", "the fault could not be injected", text)
            finally:
                if self.injection is not None:
                    self.injection.lasted_s = time.time() - self.injection.time_ms / 1e3
                    self._limits.end_fault()

        Thread(target=run, daemon=True).start()  # it ends with the run

    def _begin(self, replica: str, time_ms: float, key: str = "") -> bool:
        with self._lock:
            if self._armed:
                self.injection = Injection(replica, time_ms, key)
                self._limits.injected.set()
            return self._armed

    def _await_trap(self) -> None:
        # A control plane outlives the run, and has the traps of later ones.
        ended = self._limits.ended
        events = takewhile(lambda _: not ended.is_set(), self._client.events(follow=True))
        held = next((each for each in events if each["type"] == "trap.held"), None)
        if held is not None:
            self._inject_at(held)

    def _inject_at(self, held: ClusterEvent) -> None:
        replica = held["node"]
        possible = self._fault.can_begin(self, replica)
        if possible and self._begin(replica, held["time_ms"], held["key"]):
            self._finish(self._fault.inject(self, replica), held)
        else:
            self._client.release_trap()

    def _finish(self, recover: Callable[[], object], held: ClusterEvent) -> None:
        """End a fault that has begun at a held call."""
        recover()

    def _miss(self, reason: str) -> None:
        """Note that the run has not tested its fault."""
        if self.injection is not None:
            self.injection.missed = reason

    def _await(self, holds: Callable[[], object], most_s: float) -> bool:
        """Wait for a condition, and return whether it holds."""
        end_s = time.monotonic() + most_s
        while not holds():
            if time.monotonic() > end_s:
                return False
            self._limits.sleep(POLL_S)
        return True

    def _changes_since_fault(self) -> int:
        """Count the service's changes of the point's keys, with the held request."""
        since_ms = self.injection.time_ms if self.injection else inf
        return sum(it.ended_ms > since_ms for it in self._changes_in(self._trace.records()))

    def _changes_in(self, records: Iterable[Record]) -> list[Record]:
        point, owners = self._planned.point, self._backend.scenario.owners
        own = (it for it in records if is_change(it) and owners[it.service] == point.service)
        write = self._record
        return [
            it for it in own if point.fits(point.verb, it.key) or (write and overlaps(write, it))
        ]

    def _kill_service(self) -> Callable[[], object] | None:
        """Begin the fault by killing all replicas of the point's service. Returns the function that
        brings them back; None = none is running."""
        point, owners = self._planned.point, self._backend.scenario.owners
        replicas = sorted(it for it in self._services.running() if owners[it] == point.service)
        if not (replicas and self._begin(replicas[0], time.time() * 1e3, point.key)):
            return None
        try:
            recoveries = list(map(self.kill, replicas))
        except ClusterError:
            self._limits.end_fault()
            raise
        return lambda: [recover() for recover in recoveries]

    def _after_attempt(self, recover: Callable[[], object]) -> None:
        self._attempted.wait(self._clean.step_seconds(self._planned.step) + STEP_GRACE_S)
        recover()

    # The actions of a fault.

    def release(self) -> None:
        """Let the held call go on, with the effect of the trap."""
        self._client.release_trap()

    def let_last(self) -> None:
        """Wait for the duration of the fault."""
        self._limits.sleep(self._duration_s())

    def write_unrelated_key(self) -> None:
        """Increase the revision."""
        advance(self._client.status(), self._client.token())

    def expire_history(self) -> None:
        """Remove the history up to now."""
        self._backend.expire_history(self._client)

    def kill(self, replica: str) -> Callable[[], object]:
        """Kill a replica, and return the function that brings it back."""
        self._services.kill(replica)
        died_ms, has_sessions = time.time() * 1e3, self._services.has_sessions(replica)
        left = self._leases.left_by(replica, all_are_sessions=has_sessions)
        election_s = self._backend.end_elections(self._client, self._trace, replica, self._limits)

        def recover() -> None:
            self._services.restart(replica)
            self._limits.sleep(election_s)
            if left:  # the new process may take its old leases over
                self._starts.wait_for(replica)
            self._leases.outlast(left, died_ms)

        return recover

    def pause(self, replica: str) -> Callable[[], object]:
        """Pause a replica past its leases, and return the function that resumes it."""
        if not self._client.pause([replica])["done"]:
            raise ClusterError(f"{replica} was not running, and could not be paused")
        self._leases.await_expiry(self._outlasted(replica))
        self._limits.sleep(TAKEOVER_S)
        return lambda: self._client.resume([replica])

    def await_lease(self, replica: str) -> bool:
        """Return whether a replica can be paused past a lease."""
        has_lease = self._await(lambda: self._outlasted(replica), PAUSABLE_MS / 1e3)
        return has_lease and self._services.reaches(replica, "running", PAUSABLE_MS)

    def _outlasted(self, replica: str) -> list[Lease]:
        """The leases for which a pause waits: the short ones, if there are any."""
        held = [it for it in self._leases.held_by(replica) if it.grantedTTL <= PAUSE_TTL_MAX_S]
        return [each for each in held if each.grantedTTL <= PAUSE_TTL_S] or held

    def _duration_s(self) -> float:
        ttls = [each.ttl_s for each in self._clean.records if each.ttl_s]
        is_short = is_heartbeat(self._planned.point) and ttls
        return min(FAULT_S, TTL_FRACTION * min(ttls)) if is_short else FAULT_S

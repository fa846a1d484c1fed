"""Injects the one fault of a run, on a thread of its own.

crash    kill the replica, restart it, and wait until its old leases have expired
lost     write an unrelated key first, as a busy cluster would: some bugs need the new revision
reject   fail the request and its retries, because clients hide a single error
delay    hold the request or the event
gap      write an unrelated key, and compact the history; on Kubernetes, the proxy ends the watch
pause    pause the replica until its leases have expired
down     kill the replica, and restart it after the first attempt of the step
"""

from __future__ import annotations

import time
from collections.abc import Callable
from itertools import takewhile
from threading import Event, Lock, Thread
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.contents import advance
from conclave.cluster.model.errors import ClusterError
from conclave.tools.explore.plan.trial import Trial, is_heartbeat
from conclave.tools.explore.plan.trials import PAUSE_TTL_MAX_S, PAUSE_TTL_S
from conclave.tools.explore.result import Failed, RunResult, Strike
from conclave.tools.explore.run.leases import Lease, Leases
from conclave.tools.explore.run.patience import Patience
from conclave.tools.explore.run.services import Services

FAULT_S: Final = 2.0
"""The duration of `reject` and `delay`."""
TTL_SHARE: Final = 0.25
"""At a keep-alive, they last at most this fraction of the TTL. A client counts its TTL from the
response, so a later one would give two leaders on a real etcd too."""
TAKEOVER_S: Final = 0.5
"""A pause goes on for this long after the expiry, so that another replica can act."""
PAUSABLE_MS: Final = 2_000
"""The wait for a replica to be ready and to hold a lease."""
STEP_GRACE_S: Final = 2.0
"""A fault at a step ends if the step takes this much longer than in a clean run."""
BLOCKING: Final = frozenset({"crash", "pause", "down"})
"""The next step waits for the end of these faults. It may race with the others."""


class FaultInjector:
    """One trial in one run.

    Args:
        clean: a clean run, which tells the TTLs and how long the steps take.
    """

    def __init__(
        self,
        trial: Trial,
        clean: RunResult,
        client: ClusterClient,
        services: Services,
        leases: Leases,
        patience: Patience,
        *,
        kubernetes: bool = False,
    ) -> None:
        self._on_kubernetes = kubernetes
        self._trial = trial
        self._clean = clean
        self._client = client
        self._services = services
        self._leases = leases
        self._patience = patience
        self.strike: Strike | None = None
        self.blocks = trial.fault in BLOCKING
        self._attempted = Event()
        self._armed = True
        self._lock = Lock()
        self._error = ""

    def arm(self) -> None:
        """Set the trap, if the point is a request or an event."""
        fault, point = self._trial
        if fault != "down" and not self._trial.step:
            self._client.set_trap(
                point.service,
                point.verb,
                "reject" if point.before else fault,  # so that etcd never gets the request
                key=point.key,
                occurrence=point.occurrence,
                reject_ms=1e3 * self._duration_s() * (fault == "reject"),
            )
            self._spawn(self._await_trap)

    def disarm(self) -> None:
        """Let the fault strike no more, unless it has."""
        with self._lock:
            self._armed = False

    def before_step(self, number: int) -> None:
        """Strike now if this step is the point."""
        replica = self._trial.point.service
        if number != self._trial.step or replica not in self._services.running():
            return
        if self._trial.fault == "down":
            self._begin(replica, time.time() * 1e3)
            recover = self._kill(replica)
        elif self._await_lease(replica):
            self._begin(replica, time.time() * 1e3)
            recover = self._pause(replica)
        else:
            return
        self._spawn(lambda: self._after_attempt(recover))

    def await_end(self) -> None:
        """Wait until a fault that has struck is over. Each of its waits has a limit. A fault at a
        step ends now.

        Raises:
            Failed: it could not be injected.
        """
        if self._patience.struck.is_set():
            self._attempted.set()
            self._patience.over.wait()
        if self._error:
            raise Failed("unknown", "the fault could not be injected", self._error)

    def _spawn(self, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            except Exception as error:  # `await_end` reports it
                self._error = error.message if isinstance(error, ClusterError) else repr(error)
            finally:
                if self.strike is not None:
                    self.strike.lasted_s = time.time() - self.strike.time_ms / 1e3
                    self._patience.end_fault()

        Thread(target=run, daemon=True).start()  # it ends with the run

    def _begin(self, replica: str, time_ms: float, key: str = "") -> bool:
        with self._lock:
            if self._armed:
                self.strike = Strike(replica, time_ms, key)
                self._patience.struck.set()
            return self._armed

    def _await_trap(self) -> None:
        # A control plane outlives the run, and has the traps of later ones.
        ended = self._patience.ended
        events = takewhile(lambda _: not ended.is_set(), self._client.events(follow=True))
        held = next((each for each in events if each["type"] == "trap.held"), None)
        if held is None:
            return
        replica = held["node"]
        possible = self._trial.fault != "pause" or self._await_lease(replica)
        if possible and self._begin(replica, held["time_ms"], held["key"]):
            self._at_trap(replica)
        else:
            self._client.release_trap()

    def _at_trap(self, replica: str) -> None:
        client = self._client
        match self._trial.fault:
            case "crash":
                self._kill(replica)()
            case "pause":
                resume = self._pause(replica)
                client.release_trap()
                resume()
            case "lost":
                advance(client.status(), client.token())
                client.release_trap()
            case "gap" if self._on_kubernetes:
                client.release_trap()
            case "gap":
                advance(client.status(), client.token())
                client.compact()
                client.release_trap()
            case "reject":
                client.release_trap()
                self._patience.sleep(self._duration_s())
            case _:
                self._patience.sleep(self._duration_s())
                client.release_trap()

    def _after_attempt(self, recover: Callable[[], object]) -> None:
        self._attempted.wait(self._clean.step_seconds(self._trial.step) + STEP_GRACE_S)
        recover()

    def _kill(self, replica: str) -> Callable[[], object]:
        """Kill a replica, and return the function that brings it back."""
        self._services.kill(replica)
        died_ms, has_sessions = time.time() * 1e3, self._services.has_sessions(replica)
        left = self._leases.left_by(replica, all_are_sessions=has_sessions)
        election_s = self._leases.end_elections(replica) if self._on_kubernetes else 0.0

        def recover() -> None:
            self._services.restart(replica)
            self._patience.sleep(election_s)
            self._leases.outlast(left, died_ms)

        return recover

    def _pause(self, replica: str) -> Callable[[], object]:
        """Pause a replica past its leases, and return the function that resumes it."""
        if not self._client.pause([replica])["done"]:
            raise ClusterError(f"{replica} was not running, and could not be paused")
        self._leases.await_expiry(self._outlasted(replica))
        self._patience.sleep(TAKEOVER_S)
        return lambda: self._client.resume([replica])

    def _await_lease(self, replica: str) -> bool:
        """Return whether a replica can be paused past a lease."""
        end_s = time.monotonic() + PAUSABLE_MS / 1e3
        while not self._outlasted(replica):
            if time.monotonic() > end_s:
                return False
            self._patience.sleep(0.05)
        return self._services.reaches(replica, "running", PAUSABLE_MS)

    def _outlasted(self, replica: str) -> list[Lease]:
        """The leases for which a pause waits: the short ones, if there are any."""
        held = [it for it in self._leases.held_by(replica) if it.grantedTTL <= PAUSE_TTL_MAX_S]
        return [each for each in held if each.grantedTTL <= PAUSE_TTL_S] or held

    def _duration_s(self) -> float:
        ttls = [each.ttl_s for each in self._clean.records if each.ttl_s]
        is_short = is_heartbeat(self._trial.point) and ttls
        return min(FAULT_S, TTL_SHARE * min(ttls)) if is_short else FAULT_S

"""Pauses a replica until its leases have expired."""

from __future__ import annotations

from functools import partial

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import EVENT
from conclave.tools.explore.backend.cluster import Lease
from conclave.tools.explore.faults.fault import Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import STEP
from conclave.tools.explore.model.result import CleanResult, RunResult
from conclave.tools.explore.model.scenario import is_action
from conclave.tools.explore.model.server import ETCD, Server
from conclave.tools.explore.model.waits import PAUSABLE_MS, PAUSE_TTL_MAX_S, PAUSE_TTL_S, TAKEOVER_S
from conclave.tools.scenario.plan.step import Command


class Pause(Fault):
    name = "pause"
    cause = (
        "Garbage collection or a suspended machine can stop a process past its lease; the usual"
        " fix is a transaction that checks the lock in each write."
    )
    trap = "pause"
    only_on = ETCD
    needs_lease = True
    blocks = True
    holds_call = True

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        limit_s = PAUSE_TTL_MAX_S if cls.name in site.named else PAUSE_TTL_S
        steps = site.scenario.drill.steps
        if site.record is None:
            replica, time_ms = site.point.service, site.clean.steps[site.step - 1].time_ms
            is_useful = site.step == 1 or is_action(steps[site.step - 1])
        else:
            replica, time_ms = site.record.service, site.record.time_ms
            # A replica cannot be paused while it starts or stops.
            is_useful = site.step > 0 and not isinstance(steps[site.step - 1], Command)
        return is_useful and any(it <= limit_s for it in _lease_ttls(site.clean, replica, time_ms))

    @classmethod
    def note(cls, clean: CleanResult, *, is_named: bool) -> str | None:
        ttl_s = max((each.ttl_s for each in clean.records), default=0)
        skipped = f"pause is skipped for a lease of {ttl_s} s: use a shorter TTL"
        if is_named:
            return skipped if ttl_s > PAUSE_TTL_MAX_S else None
        return f"{skipped}, or pass --faults pause" if ttl_s > PAUSE_TTL_S else None

    @classmethod
    def wording(cls, point: Point, server: Server) -> Wording:
        paused, effect = "{service} is paused past its lease", "paused until its lease had expired"
        if point.verb == STEP:
            return Wording(paused + " at {the}", effect)
        if point.verb == EVENT:
            return Wording(
                paused + " before it receives {the}", f"{effect}, before the event arrived"
            )
        return Wording(paused + " after {its}", f"applied, then {effect}")

    def can_begin(self, replica: str) -> bool:
        has_lease = self.run.timeline.wait_until(lambda: self._leases(replica), PAUSABLE_MS / 1e3)
        return has_lease and self.run.cluster.reaches(replica, "running", PAUSABLE_MS)

    def inject(self, replica: str) -> Recover:
        run = self.run
        run.cluster.pause(replica)
        run.await_expiry(self._leases(replica))
        run.timeline.sleep(TAKEOVER_S)
        run.cluster.release_trap()
        return partial(run.cluster.resume, replica)

    def _leases(self, replica: str) -> list[Lease]:
        """The leases for which a pause waits: the short ones, if there are any."""
        held = [it for it in self.run.leases_of(replica) if it.grantedTTL <= PAUSE_TTL_MAX_S]
        return [each for each in held if each.grantedTTL <= PAUSE_TTL_S] or held


def _lease_ttls(run: RunResult, replica: str, time_ms: float) -> list[int]:
    """Return the TTLs of the leases that a replica was granted, and has not revoked, at a time."""
    ttls = dict[str, int]()
    for record in run.records:
        if record.service != replica or not record.lease:
            continue
        if record.ttl_s and record.ended_ms <= time_ms:
            ttls[record.lease] = record.ttl_s
        elif record.verb == "revoke" and record.time_ms <= time_ms:
            ttls.pop(record.lease, None)
    return list(ttls.values())

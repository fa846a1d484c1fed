"""Lets another client add its finalizer to an object. The service must not remove it.

    a live object          the write is held ──► the finalizer ──► the write, or its retry
    a terminating object   the finalizer ──► the deletion ──► the service removes its own finalizer

A terminating object accepts no new finalizer. So there, the other client acts before the deletion.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from conclave.cluster.model.document import Event
from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.kube.writes import is_key_of, is_terminating
from conclave.tools.explore.faults.fault import Actions, Fault, Site, Wording
from conclave.tools.explore.model.records import is_change, resource_of
from conclave.tools.explore.model.result import CleanResult, Failed
from conclave.tools.explore.model.server import API_SERVER, Server
from conclave.tools.explore.model.waits import FAULT_QUIET_S, RETRY_S
from conclave.tools.explore.objects.fields import (
    EARLIER_FINALIZER,
    INJECTED_FINALIZERS,
    OTHER_FINALIZER,
)
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.kube.errors import Refused


class Conflict(Fault):
    name = "conflict"
    cause = (
        "Other controllers add their finalizers at any time; the usual fix is to add and remove"
        " only the controller's own, with a precondition on the resourceVersion."
    )
    words = Wording(
        "another client adds a finalizer just before {owned}",
        "held while another client added its finalizer",
    )
    trap = "delay"
    only_on = API_SERVER
    only_at = ("update", "patch")
    is_default = False
    needs_steps = True
    blocks = True
    shows_response = True

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        if site.record is None:
            return False
        if deletion := site.clean.deletions.get(site.record.revision):
            return site.record.key.endswith(f"/{deletion.name}")  # a subresource has no finalizers
        return site.record.revision in site.clean.live_updates

    @classmethod
    def forms(
        cls, server: Server, clean: CleanResult, record: Record | None
    ) -> Sequence[type[Fault]]:
        return (BeforeDeletion,) if record and record.revision in clean.deletions else (Conflict,)

    def at_held_call(self, held: Event) -> None:
        run = self.run
        try:
            if not run.begin(held["node"], held["key"], held["time_ms"]):
                return
            run.kube.set_finalizers(held["path"], [], [OTHER_FINALIZER])
        except Refused as error:
            run.miss(f"another client could not add its finalizer: {error.message}")
            return
        finally:
            run.cluster.release_trap()
        run.timeline.wait_until(self.changes_since_fault, RETRY_S)
        run.timeline.sleep(FAULT_QUIET_S)
        removal = self._removal()
        if self._holders():
            run.kube.set_finalizers(held["path"], [], [])
        if removal:
            raise self._failure(removal)

    def _holders(self) -> list[Stored]:
        return list(filter(_count_injected, self.run.kube.store.snapshot().present))

    def _removal(self) -> Record | None:
        """Return the request that has removed it. A step may do that too, but has no record."""
        changes = list(filter(is_change, self.run.cluster.records()))
        for revision, before, after in self.run.kube.store.writes():
            if before is None or _count_injected(after) >= _count_injected(before):
                continue
            for each in changes:
                has_ended = after is None and each.finalized and is_key_of(each.key, before)
                if has_ended or each.revision == revision:
                    return each
        return None

    def _failure(self, removal: Record) -> Failed:
        service = self.run.scenario.owners[removal.service]
        return Failed(
            "finalizer",
            f"{service} removes another client's finalizer from {resource_of(removal)}",
            f"its {removal.verb} of {removal.key} has overwritten metadata.finalizers",
        )


class BeforeDeletion(Conflict):
    """The point is a write to a terminating object. No call is held."""

    words = Wording(
        "another client adds a finalizer before the deletion that leads to {owned}",
        "another client has added its finalizer before the deletion",
    )

    def __init__(self, run: Actions) -> None:
        super().__init__(run)
        assert run.record is not None
        self._write = run.record
        self._deletion = run.clean.deletions[run.record.revision]
        self._tried = set[str]()
        """The UIDs of the objects that have got the finalizer, or have refused it."""

    def before_step(self, step: int) -> None:
        run = self.run
        if step == run.clean.action_of(self._deletion.step):
            self._add_finalizers()
        is_due = step == run.clean.action_at(self._write.time_ms)
        if is_due and run.begin(self._write.service, self._write.key):
            run.spawn(self._outlast_deletion)

    def _add_finalizers(self) -> None:
        """A generated name may fit several objects. The service may remove an entry by its index,
        so there is one before its own, and one after it."""
        resource, point = resource_of(self._write), self.run.point
        for each in self.run.kube.store.snapshot().present:
            if each.kind != self._deletion.kind or each.uid in self._tried:
                continue
            key = "/".join(filter(None, (resource, each.namespace, each.name)))
            if point.fits(point.verb, key):
                self._tried.add(each.uid)
                path = each.path(resource)
                with suppress(Refused):  # it is terminating already
                    self.run.kube.set_finalizers(path, [EARLIER_FINALIZER], [OTHER_FINALIZER])

    def _outlast_deletion(self) -> None:
        run = self.run
        usual_s = run.clean.seconds_into_action(self._write.time_ms)
        run.timeline.wait_until(self._is_decided, usual_s + RETRY_S)
        run.timeline.sleep(FAULT_QUIET_S)
        removal, holders, changes = self._removal(), self._holders(), self.changes_since_fault()
        for each in holders:
            run.kube.set_finalizers(each.path(resource_of(self._write)), [], [])
        if not (removal or any(map(is_terminating, holders))):
            run.miss("the object did not have the other finalizer at its deletion")
        elif not (removal or changes):
            run.miss(
                f"{run.point.service} did not send this write while the other finalizer stayed"
            )
        elif run.injection:  # a finding shows this write as its point
            write = removal or changes[-1]
            run.injection.replica, run.injection.key = write.service, write.key
            run.injection.time_ms = write.time_ms
        if removal:
            raise self._failure(removal)

    def _is_decided(self) -> bool:
        """Whether a finalizer is gone, or a terminating object has no others."""
        self._add_finalizers()  # the step may create the object before it deletes it
        terminating = list(filter(is_terminating, self._holders()))
        is_last = all(INJECTED_FINALIZERS.issuperset(each.finalizers) for each in terminating)
        if terminating and is_last and self.changes_since_fault():
            return True
        return self._removal() is not None


def _count_injected(stored: Stored | None) -> int:
    if stored is None or not any(each in stored.text for each in INJECTED_FINALIZERS):
        return 0  # most objects need not be parsed
    return len(INJECTED_FINALIZERS.intersection(stored.finalizers))

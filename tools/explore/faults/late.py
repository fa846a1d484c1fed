"""Delays a write in the network: it times out, and reaches the server after later writes.

The fault is over with the timeout, so that the program and the steps go on. The write arrives in
the step in which the service next changes one of its keys, after all those changes. Without any, it
arrives after its own retry. It never waits longer than the server's timeout.

A slow API server does not cause this: it drops an overtaken write after its own timeout.
kube-apiserver 1.34 applied none of 6 such patches and deletions, but 22 of 40 that arrived with the
end of their connection.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import takewhile
from threading import Lock

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import CHANGES, is_change
from conclave.tools.explore.model.result import CleanResult, Retry
from conclave.tools.explore.model.server import Server
from conclave.tools.explore.model.waits import RETRY_S


class Late(Fault):
    name = "late"
    cause = (
        "This is rare: the network has to delay a write until after its timeout and a later write;"
        " the usual fix is a transaction on the revision, a precondition, or a fixed name."
    )
    words = Wording(
        "{owned} times out in the network, and is applied late",
        "delayed in the network, so it timed out; applied later",
    )
    trap = "late"
    only_at = CHANGES
    is_default = False
    needs_steps = True
    is_rare = True
    outlives_program = True

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        return site.record is not None and is_change(site.record)

    def __init__(self, run: Actions) -> None:
        super().__init__(run)
        self._limit_s = run.scenario.server.late_write_s
        self._sending = Lock()
        self._is_sent = False
        self._overtaking, self._is_early = list[Record](), False
        """The changes that it waits for; whether the server's limit ends before the next one."""
        if run.record is not None:
            changes = self.changes_in(run.clean.records)
            later = changes_after(run.record, changes, run.clean, run.scenario.server)
            self._overtaking = overtaking_writes(run.record, later, run.clean, self._limit_s)
            self._is_early = bool(later) and len(self._overtaking) == 1

    def inject(self, replica: str) -> Recover:
        self.run.timeline.clock.spawn(self._send_at_limit)
        return self.run.cluster.release_trap

    def after_step(self, step: int) -> None:
        """Send the write, if this step causes the ones that overtake it."""
        run, began_s = self.run, self.run.timeline.clock.now_s()
        last_ms = self._overtaking[-1].time_ms if self._overtaking else 0.0
        due_step = run.clean.action_at(last_ms)
        if self._is_sent:
            return
        if step < due_step:
            self._await_retry(step)
        else:
            if step == due_step:
                usual_s = run.clean.seconds_into_action(last_ms)
                run.timeline.wait_until(self._is_overtaken, usual_s + RETRY_S)
            if run.injection is not None:
                run.await_end()
                run.settle()
                self._send()
                run.settle()
        if run.injection is not None:
            run.injection.lasted_s += run.timeline.clock.now_s() - began_s

    def _await_retry(self, step: int) -> None:
        """The objects may lack only the write that is still on its way. That is no failure yet."""
        run, write = self.run, self._overtaking[0]
        if run.scenario.server.has_controllers and step == run.clean.action_at(write.time_ms):
            usual_s = run.clean.seconds_into_action(write.time_ms)
            if run.timeline.clock.wait(run.timeline.injected, usual_s + RETRY_S):
                most_s = self._limit_s + RETRY_S
                run.timeline.wait_until(lambda: self._is_sent or self.changes_since_fault(), most_s)

    def review(self, retries: Sequence[Retry]) -> None:
        with self._sending:
            if not self._is_sent:
                self.run.miss("the run ended before the write was applied")
            self._is_sent = True  # the write must not reach the next run
        if self._is_early and self.run.injection:
            self.run.injection.shortfall = (
                f"a late write had to arrive within {self._limit_s:g} s, before its key changed"
                " again"
            )

    def _is_overtaken(self) -> bool:
        if self.run.scenario.is_one_shot or self._is_sent:  # such a program has exited by now
            return True
        return len(self.changes_since_fault()) >= len(self._overtaking)

    def _send_at_limit(self) -> None:
        with suppress(ClusterError):  # the run has ended, or `review` notes the failure
            self.run.timeline.sleep(self._limit_s)
            if len(self._overtaking) > 1 and not self._is_overtaken():
                self._is_early = True
            self._send()

    def _send(self) -> None:
        with self._sending:
            if not self._is_sent:
                self._is_sent = self.run.cluster.deliver_trap()
                self.run.timeline.end_fault()  # the time to recover begins again


def changes_after(
    write: Record, changes: Sequence[Record], clean: CleanResult, server: Server
) -> list[Record]:
    """Return those changes of a write's keys in the clean run after which it may arrive."""
    later = [each for each in changes if write.time_ms < each.time_ms < clean.ended_ms]
    if server.has_controllers:  # the proxy sends the write before a deletion of its object
        return list(takewhile(lambda it: it.verb != "delete", later))
    return later


def overtaking_writes(
    write: Record, later: Sequence[Record], clean: CleanResult, limit_s: float
) -> list[Record]:
    """Return the write, which stands for its retry, and the changes up to its arrival."""
    timely = [each for each in later if each.time_ms < write.time_ms + 1e3 * limit_s]
    # Overwriting an equal value does no damage, and a deletion damages only a successor.
    exposed = [it for it in timely if (it.key, it.content) != (write.key, write.content)]
    if write.verb == "delete":
        exposed = [each for each in timely if each.verb == "create"] or exposed
    step = min((clean.action_at(each.time_ms) for each in exposed or timely), default=0)
    return [write, *(each for each in timely if clean.action_at(each.time_ms) <= step)]

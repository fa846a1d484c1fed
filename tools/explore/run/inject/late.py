"""Decides when the server gets a write that has timed out.

The fault is over with the timeout, so that the program and the steps go on. The write arrives in
the step in which the service next changes one of its keys, after all those changes. Without any, it
arrives after its own retry. It never waits longer than the server would.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from itertools import takewhile
from threading import Lock, Thread

from conclave.cluster.model.document import Event as ClusterEvent
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import Record
from conclave.tools.explore.backend.backend import StateCheck
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.waits import RETRY_S
from conclave.tools.explore.run.injector import FaultInjector


class LateInjector(FaultInjector):
    """The fault `late`."""

    def _prepare(self) -> None:
        self._sending = Lock()
        self._is_sent = False
        self._is_early = False
        """The server's limit ends before the next change."""
        self._overtaking = self._overtaking_writes(self._record) if self._record else []

    def after_step(self, number: int, state: StateCheck) -> None:
        """Send the write, if this step causes the ones that overtake it."""
        last_ms = self._overtaking[-1].time_ms if self._overtaking else 0.0
        step, began_s = self._clean.action_at(last_ms), time.monotonic()
        if number < step or self._is_sent:
            return
        if number == step:
            self._await(self._is_overtaken, self._clean.seconds_into_action(last_ms) + RETRY_S)
        if self.injection is not None:
            self.await_end()
            self._trace.settle()
            self._send()
            self._trace.settle()
            self.injection.lasted_s += time.monotonic() - began_s

    def verify(self, run: RunResult) -> None:
        """The write must not reach the next run."""
        with self._sending:
            if not self._is_sent:
                self._miss("the run ended before the write was applied")
            self._is_sent = True
        if self._is_early and self.injection:
            limit_s = self._backend.scenario.server.late_write_s
            self.injection.shortfall = (
                f"a late write had to arrive within {limit_s:g} s, before its key changed again"
            )
        super().verify(run)

    def _overtaking_writes(self, point: Record) -> list[Record]:
        """Return the clean run's write, which stands for its retry, and the later ones."""
        clean, server = self._clean, self._backend.scenario.server
        changes = self._changes_in(clean.records)
        later = [each for each in changes if point.time_ms < each.time_ms < clean.ended_ms]
        if server.has_controllers:  # no precondition keeps a late create from undoing a deletion
            later = list(takewhile(lambda it: it.verb != "delete", later))
        timely = [it for it in later if it.time_ms < point.time_ms + 1e3 * server.late_write_s]
        self._is_early = bool(later) and not timely
        unlike = [it for it in timely if (it.key, it.content) != (point.key, point.content)]
        step = min((clean.action_at(each.time_ms) for each in unlike or timely), default=0)
        return [point, *(each for each in timely if clean.action_at(each.time_ms) <= step)]

    def _is_overtaken(self) -> bool:
        has_exited = self._backend.scenario.is_one_shot
        return has_exited or self._is_sent or self._changes_since_fault() >= len(self._overtaking)

    def _finish(self, recover: Callable[[], object], held: ClusterEvent) -> None:
        recover()
        Thread(target=self._send_at_limit, daemon=True).start()

    def _send_at_limit(self) -> None:
        if not self._limits.ended.wait(self._backend.scenario.server.late_write_s):
            with suppress(ClusterError):  # `verify` notes it
                self._is_early |= len(self._overtaking) > 1 and not self._is_overtaken()
                self._send()

    def _send(self) -> None:
        with self._sending:
            if not self._is_sent:
                self._is_sent = self._client.deliver_trap()["delivered"]
                self._limits.end_fault()  # the time to recover begins again

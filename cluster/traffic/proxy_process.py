"""Runs the proxy for the supervisor: starts it when it is needed, and again if it exits."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from conclave.cluster.host.event import EventLog
from conclave.cluster.model.errors import ClusterError, StartFailed
from conclave.cluster.model.point import DELIVERY_S
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.forker import Fork
from conclave.cluster.resources.shared_memory import SharedMemory
from conclave.cluster.traffic.child_main import enter
from conclave.cluster.traffic.plan import Order, Plan
from conclave.transport.shared_memory.document import DocumentWriter, create_document

PROXY: Final = "proxy"
APPLY_S: Final = 30.0
"""Time limit for a new plan. The first one waits for the proxy's start."""
CATCH_UP_S: Final = 2.0
LOOK_S: Final = 0.1
"""Time between two looks for changes that have no event."""
RESTART_S: Final = 0.05
RESTART_MAX_S: Final = 10.0
"""The pause before a restart doubles up to this time, while the proxy keeps exiting."""


class ProxyProcess:
    """The proxy of one cluster.

    Args:
        order: has no `plan_path` yet.
        plan: returns the present plan, without its counters.
        on_report: gets the reports `hit`, `held` and `refused`.
    """

    def __init__(
        self,
        order: Order,
        plan: Callable[[], Plan],
        fork: Fork,
        events: EventLog,
        on_report: Callable[[Mapping[str, Any]], None],
    ) -> None:
        self._order = order
        self._plan = plan
        self._fork = fork
        self._events = events
        self._on_report = on_report
        self._memory = SharedMemory()
        self._writer: DocumentWriter | None = None
        """None = the proxy was not needed yet."""
        self._needed = asyncio.Event()
        self._child: ChildProcess | None = None
        self._posted = Plan()
        self._flushes = 0
        self._deliveries = 0
        self._delivering = asyncio.Lock()
        self._responded = 0
        """The number of the last delivery to which the server has responded."""
        self._confirmed = {"applied": 0, "flushed": 0, "delivered": 0}
        """The highest number in the reports of each kind."""
        self._progress = asyncio.Event()
        events.follow(lambda _: self._post())

    @property
    def started(self) -> bool:
        """Whether the proxy was needed."""
        return self._writer is not None

    async def apply(self) -> None:
        """Wait until the present plan is in force, and the traces are written.

        Raises:
            StartFailed: the proxy does not respond.
        """
        if self._writer is None:
            path = self._memory.create(PROXY, "plan", create_document)
            self._order = replace(self._order, plan_path=path)
            self._writer = DocumentWriter(path)
            self._needed.set()
        self._flushes += 1
        self._post()
        if not await self._reported("flushed", self._flushes, APPLY_S):
            text = f"the proxy did not respond within {APPLY_S:g} s"
            raise StartFailed(text, hint=f"see {self._order.log_path}")

    async def deliver(self) -> bool:
        """Have the request sent that the trap has kept. Returns whether the server responded."""
        if self._child is None:
            return False
        async with self._delivering:
            self._deliveries += 1
            self._post()
            await self._reported("delivered", self._deliveries, DELIVERY_S + CATCH_UP_S)
            return self._responded == self._deliveries

    async def catch_up(self) -> None:
        """Wait briefly until the ports are open or closed as the nodes are now."""
        if self._child is not None:
            await self._reported("applied", self._posted.number, CATCH_UP_S)

    async def _reported(self, kind: str, number: int, timeout_s: float) -> bool:
        """Wait for a report with at least this number; returns whether it came in time."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self._confirmed[kind] < number:
                    self._progress.clear()
                    await self._progress.wait()
        return self._confirmed[kind] >= number

    async def work(self) -> None:
        """Keep the proxy running from its first use, until cancelled."""
        try:
            await self._needed.wait()
            pause_s = RESTART_S
            while True:
                began = time.monotonic()
                with suppress(ClusterError):
                    await self._run_once()
                lasted = time.monotonic() - began > RESTART_MAX_S
                pause_s = RESTART_S if lasted else min(2 * pause_s, RESTART_MAX_S)
                await asyncio.sleep(pause_s)
        finally:
            if self._writer is not None:
                self._writer.close()
                self._writer = None
            self._memory.close()

    async def _run_once(self) -> None:
        forked = await self._fork(PROXY, msgspec.msgpack.encode(self._order), enter)
        child = self._child = ChildProcess(forked)
        try:
            self._events.append("proxy.started", pid=child.pid)
            while (reports := child.read_reports()) is not None:
                for report in reports:
                    self._take(report)
                with suppress(TimeoutError):
                    async with asyncio.timeout(LOOK_S):
                        await child.report_ready()
                self._post()
        finally:
            self._child = None
            child.close()
        self._events.append("proxy.exited", pid=child.pid)

    def _take(self, report: Mapping[str, Any]) -> None:
        if (kind := report["event"]) in self._confirmed:
            self._confirmed[kind] = max(self._confirmed[kind], report["number"])
            if report.get("responded"):
                self._responded = report["number"]
            self._progress.set()
        else:
            self._on_report(report)

    def _post(self) -> None:
        """Publish the plan if it has changed."""
        if self._writer is None:
            return
        plan = replace(
            self._plan(),
            number=self._posted.number,
            flushes=self._flushes,
            deliveries=self._deliveries,
        )
        if plan != self._posted:
            self._posted = replace(plan, number=plan.number + 1)
            self._writer.post(msgspec.msgpack.encode(self._posted))
            if self._child is not None:
                self._child.notify()

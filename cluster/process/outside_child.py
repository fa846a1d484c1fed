"""The supervisor's handle for an outside process: one that Docker or systemd runs, for example.

The supervisor does not signal such a process itself. It sends *orders* (start, or a signal) to an
*attendant*, a child process that runs the matching commands (`cluster.process.attendant`).

An *incarnation* is one run of the process, from start to end. The attendant outlives it, so one
handle serves all incarnations: `begin`, signals, `ended`, `begin`, … , `leave`.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.process.attendant import ARM, REPLACED, START
from conclave.cluster.process.child import ChildProcess
from conclave.cluster.process.zygote import ForkedChild

LEAVE_S = 60.0
"""Time for an attendant to undo its faults. After that, it goes on without the supervisor."""
NO_ATTENDANT = "its attendant process has exited"
Order = asyncio.Future[str]
"""The result of an order: why it failed, or ""."""


class OutsideChild(ChildProcess):
    """Makes an attendant and its outside process look like a child of the supervisor.

    Args:
        on_return: called when the process runs again without an order.
    """

    def __init__(self, forked: ForkedChild, on_return: Callable[[], object]) -> None:
        super().__init__(forked)
        self._on_return = on_return
        self.still_runs = False
        """The last order was a start, and has failed because the old process has not exited."""
        self._orders: defaultdict[int, deque[Order]] = defaultdict(deque)
        """Orders without an answer, by signal."""
        self._last_order: Order = self._future()
        self._incarnation_end: Order = self._future()
        """The end of the current incarnation. Cancelled when the process is left alone."""
        self._reports = list[dict[str, Any]]()
        self._arrived = asyncio.Event()
        self._reading = asyncio.create_task(self._read())

    @property
    def alive(self) -> bool:
        """Whether the attendant still runs."""
        return not self._reading.done()

    def begin(self) -> None:
        """Begin the next incarnation: find the process running, or start it."""
        self._reports.clear()
        self._incarnation_end = self._future()
        self.forward(START)

    def forward(self, number: int) -> bool:
        """Send the attendant the order for a signal; False = the attendant has ended."""
        self._last_order = self._future()
        self._orders[number].append(self._last_order)
        return super().forward(number)

    signal = forward

    def replaced(self) -> None:
        """End the current incarnation, because another process has replaced it."""
        super().forward(REPLACED)

    def notify(self, word: bytes = b"") -> None:
        """Do nothing: an outside process does not read the faults that the supervisor publishes."""

    def tell(self, event: str, **facts: object) -> None:
        """Queue a report for `read_reports`. An outside process writes no reports itself."""
        self._reports.append({"event": event, **facts})
        self._arrived.set()

    async def prepare(self, number: int) -> None:
        """Have the attendant prepare to undo a signal, so that sending it later has no delay.

        Raises:
            ClusterError: it cannot be undone, so it must not be sent.
        """
        self.forward(ARM + number)
        await self.obeyed()

    async def obeyed(self) -> None:
        """Wait until the last order has been carried out.

        Raises:
            ClusterError: it failed; with the command and its output.
        """
        order = self._last_order
        if error := await asyncio.shield(order):
            if order is self._last_order:
                self._last_order = self._future()  # later commands may give no order
                self._last_order.set_result("")
            raise ClusterError(error)

    async def ended(self) -> None:
        """Wait for the end of the process."""
        await asyncio.shield(self._incarnation_end)

    async def status(self) -> int:
        """The attendant's exit status; 0 = it still runs, and has reported the status of the
        process."""
        return 0 if self.alive else await super().status()

    async def report_ready(self) -> None:
        """Wait until `read_reports` has something to read."""
        await self._arrived.wait()

    def read_reports(self) -> list[dict[str, Any]]:
        """The reports that have arrived."""
        found, self._reports = self._reports, []
        self._arrived.clear()
        return found

    def close(self) -> None:
        """Keep an attendant that still runs for the next incarnation."""
        if not self.alive:
            super().close()

    async def leave(self) -> None:
        """Have the attendant undo its faults and end. The process runs on."""
        self._incarnation_end.cancel()
        self.close_lifeline()
        with suppress(TimeoutError):
            await asyncio.wait_for(self._reading, LEAVE_S)
        super().close()

    async def _read(self) -> None:
        """Take the reports of the attendant until it has ended."""
        while True:
            await super().report_ready()
            reports = super().read_reports()
            if reports is None:
                break
            for report in reports:
                self._handle_report(report)
        for order in (order for orders in self._orders.values() for order in orders):
            _resolve(order, NO_ATTENDANT)
        _resolve(self._incarnation_end, NO_ATTENDANT)

    def _handle_report(self, report: dict[str, Any]) -> None:
        match report["event"]:
            case "returned":
                self._on_return()
                return
            case "obeyed":
                self.still_runs = report.pop("still_runs")
                _resolve(self._orders[report["signal"]].popleft(), report["error"])
                if not report["error"] or report["signal"] == START:
                    return  # the attendant has already reported a failed start as `ended`
            case "ended":
                _resolve(self._incarnation_end, "")
        self.tell(**report)

    @staticmethod
    def _future() -> Order:
        return asyncio.get_running_loop().create_future()


def _resolve(order: Order, result: str) -> None:
    if not order.done():
        order.set_result(result)

"""Finds the nodes that `defrag` skips: learners, and with `--if-free` those that gain too little.

The gain is `dbSize` minus `dbSizeInUse`. After a compaction, the second number is too high for a
while, so a node is skipped only once it is current:

    conclave   the node's page has a size in use, which the state check measures within about 10 s
    etcd       the size in use has stopped falling. Each member compacts at its own pace.

A node whose sizes stay unknown is not skipped. An idle etcd may understate its gain: it counts the
pages of a compaction's last batch as free only after further writes, and conclave sends none.
Source: etcd server/storage/backend/backend.go (begin).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable
from contextlib import suppress
from math import floor
from typing import Final

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.operations.requests import Requests
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.progress import report
from conclave.wording import format_size

CURRENT_S_MAX: Final = 60.0
"""The longest wait for a node's current sizes."""
TOTALS_NS: Final = 900_000_000
"""Twice the interval in which a node writes its totals (`node.member.status_writer`)."""
ETCD_PAUSE_S: Final = 0.3
"""etcd commits a batch of a compaction every 10 ms, and other writes every 100 ms."""


class Gain:
    """The decisions of one command. `free_min` is its `if_free`; None = no node is skipped."""

    def __init__(self, supervisor: Supervisor, requests: Requests, free_min: float | None) -> None:
        self._supervisor = supervisor
        self._requests = requests
        self._free_min = free_min
        self._skipped: dict[str, str] = {}
        self._commit = 0
        self._applied_ns: dict[str, int] = {}
        """For each node, the time of its first page that has applied `_commit`."""

    def skips_learner(self, node: Node) -> bool:
        """Whether it is one. A learner refuses the request. Source: etcd's v3rpc/util.go."""
        if node.learner:
            self._skipped[node.name] = "a learner cannot be defragmented"
        return node.learner

    async def is_too_small(self, node: Node, deadline: Deadline) -> bool:
        """Whether to skip a running node.

        Raises:
            ClusterError: the node does not tell its sizes.
        """
        if not self._free_min:
            return False
        end_s = time.monotonic() + min(CURRENT_S_MAX, deadline.left_s / 2)
        (total, in_use), is_current = await self._requests.database_bytes(node), False
        while (free := max(0, total - in_use)) < self._free_min * total and in_use:
            if is_current:
                self._skipped[node.name] = (
                    f"{floor(100 * free / total)}% of {format_size(total)} is unused, "
                    f"less than {100 * self._free_min:g}%"
                )
                return True
            report(f"measuring {node.name}", 0)
            if not await self._await_measurement(node, end_s - time.monotonic()):
                break
            before, (total, in_use) = in_use, await self._requests.database_bytes(node)
            is_current = in_use >= before or self._supervisor.config.engine != "etcd"
        return False

    async def note_defragmented(self, node: Node) -> None:
        """Append the event, and give the health the node's new sizes."""
        self._supervisor.events.append("node.defragmented", node.name)
        self._supervisor.health.note_sizes(node.name, 0, 0)
        with suppress(ClusterError):  # the defragmentation has succeeded anyway
            self._supervisor.health.note_sizes(
                node.name, *await self._requests.database_bytes(node)
            )

    async def reported(self, command: Awaitable[Affected]) -> Affected:
        """Add the skipped nodes to the command's result, or to its error."""
        try:
            return {**await command, "skipped": self._skipped}
        except ClusterError as error:
            if "failed" in error.data:
                error.data = {**error.data, "skipped": self._skipped}
            raise

    async def _await_measurement(self, node: Node, timeout_s: float) -> bool:
        """Wait until the node may have other sizes. False = the time is up."""
        if self._supervisor.config.engine == "etcd":
            await asyncio.sleep(min(ETCD_PAUSE_S, timeout_s))
            return timeout_s > ETCD_PAUSE_S
        nodes = self._supervisor.nodes

        def is_measured() -> bool:
            """Only totals count that the node has written after it applied the compaction."""
            pages = {each.name: page for each in nodes.serving if (page := each.page.status())}
            self._commit = self._commit or max((e.commit for e in pages.values()), default=0)
            for name, page in pages.items():
                if page.applied >= self._commit:
                    self._applied_ns.setdefault(name, page.updated_at_ns)
            if node.name not in pages or node.name not in self._applied_ns:
                return False
            since_ns = pages[node.name].updated_at_ns - self._applied_ns[node.name]
            totals = node.page.totals()
            return since_ns > TOTALS_NS and totals is not None and totals.in_use_bytes > 0

        try:
            await self._supervisor.until(
                lambda: is_measured() or not node.live, max(0.0, timeout_s) * 1e3, "sizes"
            )
        except WaitTimeout:
            return False
        return True

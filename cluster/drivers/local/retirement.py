"""Stops the node of a removed member, and releases its resources.

Members report each removal, so this also follows `etcdctl member remove`.
"""

from __future__ import annotations

import asyncio
import signal
from typing import Final

from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node

LEAVE_MS: Final = 3_000
"""Time for a removed node to notice and stop."""
KILL_MS: Final = 5_000


class Retirement:
    """The removed nodes of one cluster."""

    def __init__(self, supervisor: Supervisor, registry: NodeRegistry) -> None:
        self._supervisor = supervisor
        self._registry = registry
        self._leaving: dict[int, asyncio.Task[None]] = {}

    def retire(self, node: Node) -> asyncio.Task[None]:
        """Stop and unregister a removed node, once."""
        node.leaving = True
        task = self._leaving.get(node.member_id)
        if task is None:
            task = self._leaving[node.member_id] = asyncio.create_task(self._end_removed(node))
        return task

    async def _end_removed(self, node: Node) -> None:
        supervisor = self._supervisor
        if node.live:
            node.expected_exit = "removed"
            try:
                await supervisor.until(
                    lambda: not node.live, LEAVE_MS, f"waiting for {node.name} to exit"
                )
            except WaitTimeout:
                node.send(signal.SIGKILL)
                await supervisor.until(
                    lambda: not node.live, KILL_MS, f"waiting for {node.name} to exit"
                )
        if node.state is State.BACKOFF:
            node.cancel_timers()
        if supervisor.nodes.get(node.name) is node:
            supervisor.dismiss(node)
            try:
                self._registry.remove(node.name)
            except OSError as error:
                # A full disk must not end the cluster. The next `up` starts the node again, and
                # then finds that its member was removed.
                supervisor.events.append("roll.unwritten", node.name, reason=str(error))

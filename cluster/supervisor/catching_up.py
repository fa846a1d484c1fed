"""Reports the progress of nodes that open their stores, receive a snapshot or apply their logs.

A node's work counts until it has applied what was committed when it was first seen to run. Later
entries do not count, because under load a slow node would make progress for ever.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from conclave.cluster.host.store_watch import StoreWatch
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.table import Node, Table

LOOK_S: Final = 0.25


@contextmanager
def reporting(nodes: Iterable[Node], table: Table) -> Iterator[None]:
    """Report the progress of some nodes of a table during a block."""
    tasks = [asyncio.create_task(_follow(node, table)) for node in nodes]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()


async def _follow(node: Node, table: Table) -> None:
    watch, pid, goal = None, None, 0
    while node.database is not None:
        await asyncio.sleep(LOOK_S)
        if node.removed:
            return
        if watch is None or node.pid != pid:  # a crash and a restart are no progress
            watch, pid = StoreWatch(node.database, node.pid), node.pid
        if node.state is State.STARTING:
            watch.look(f"{node.name} is loading its data")
        elif node.state is State.RUNNING and (page := node.page.status()):
            pages = (each.page.status() for each in table.serving)
            goal = goal or max((each.commit for each in pages if each), default=0)
            if not page.applied:
                watch.look(f"{node.name} is receiving a snapshot")
            elif page.applied < goal:
                watch.look(f"{node.name} is catching up", page.applied, goal)

"""The start of a cluster when no process can be forked."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest

from conclave.cluster.daemon.startup import ProgressPipe, Startup
from conclave.cluster.host.event import EventLog
from conclave.cluster.management.boundary import Boundary
from conclave.cluster.model.errors import StartFailed
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.supervisor.supervisor import Hooks, Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.status_page import StatusPageReader, create_page
from tests.support.cluster_status import status_of


def test_startup_fails_when_no_node_can_be_forked(tmp_path: Path) -> None:
    """No node has an exit to report then. The launcher must not wait for its timeout."""

    async def fork(name: str) -> ForkedChild:
        raise StartFailed(f"{name} could not be forked")

    async def probe(_: str) -> float:
        raise AssertionError("nobody is there")

    async def missing() -> list[int]:
        return []

    async def start() -> None:
        events = EventLog(tmp_path / "events.jsonl", time.time, time.monotonic)
        create_page(str(tmp_path / "page"))
        page = StatusPageReader(str(tmp_path / "page"))
        nodes = [Node(name="n1", member_id=1, endpoint="", page=page)]
        supervisor = Supervisor(
            ClusterConfig(nodes=1), nodes, events, Hooks(fork=fork, probe=probe)
        )
        startup = Startup(
            supervisor,
            ProgressPipe(None, Boundary("default")),
            tmp_path.joinpath,
            time.monotonic(),
            missing,
        )
        async with asyncio.timeout(60):
            await startup.run(lambda: status_of("DOWN"))

    with pytest.raises(StartFailed, match="0 of 1 nodes are serving"):
        asyncio.run(start())

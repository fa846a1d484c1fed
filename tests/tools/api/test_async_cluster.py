"""`AsyncCluster`: the methods of `Cluster` as coroutines, and their cancellation."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from conclave import AsyncCluster
from conclave.tools.api.threads import AsyncResource, in_thread
from tests.support.home import at_home

pytestmark = pytest.mark.e2e
PATIENCE_S = 60.0


def test_methods_are_awaited(tmp_path: Path) -> None:
    async def work() -> None:
        async with AsyncCluster.up(1, name="async", ephemeral=True, ready_timeout="5m") as c:
            await c.kill("leader")
            await c.start()
            assert await c.wait_leader() == "n1"
            async with c.paused("n1"):
                assert (await c.status())["nodes"][0]["state"] == "paused"
            assert (await c.status())["nodes"][0]["state"] == "running"
            async with c.slow("n1", fsync="1ms") as slow:
                assert [fault["id"] for fault in await c.faults()] == list(slow.ids)
            assert await c.faults() == []
            assert await c.select("running") == ["n1"]
            async with AsyncCluster.attach("async") as same:
                assert await same.endpoints() == await c.endpoints()
            assert await c.check_consistent() >= 1

    with at_home(tmp_path) as home:
        asyncio.run(work())
        assert home.document("ls")["clusters"] == []


def test_undo_that_has_begun_is_finished_although_its_task_is_cancelled() -> None:
    async def work() -> None:
        begun, go_on, undone = (asyncio.Event() for _ in range(3))
        loop = asyncio.get_running_loop()

        def undo(_: None) -> None:
            loop.call_soon_threadsafe(begun.set)
            asyncio.run_coroutine_threadsafe(go_on.wait(), loop).result()
            loop.call_soon_threadsafe(undone.set)

        async def body() -> None:
            async with AsyncResource(lambda: None, undo):
                pass

        task = asyncio.create_task(body())
        await begun.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        go_on.set()
        await undone.wait()

    asyncio.run(asyncio.wait_for(work(), 60))


def test_blocking_calls_that_overlap_do_not_wait_for_each_other() -> None:
    """More of them than the loop's own executor has threads."""

    async def work() -> None:
        loop = asyncio.get_running_loop()
        everybody = asyncio.Barrier(100)

        def call() -> None:
            asyncio.run_coroutine_threadsafe(everybody.wait(), loop).result()

        await asyncio.gather(*(in_thread(call) for _ in range(100)))

    asyncio.run(asyncio.wait_for(work(), 60))


def test_resource_created_for_a_cancelled_task_is_closed() -> None:
    begun, go_on, ended = threading.Event(), threading.Event(), threading.Event()

    def make() -> str:
        begun.set()
        assert go_on.wait(PATIENCE_S)
        return "made"

    async def body() -> None:
        async with AsyncResource(make, lambda made: ended.set() if made == "made" else None):
            pass

    async def work() -> None:
        task = asyncio.create_task(body())
        assert await in_thread(lambda: begun.wait(PATIENCE_S))
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    asyncio.run(work())
    assert not ended.is_set()
    go_on.set()

    assert ended.wait(PATIENCE_S)

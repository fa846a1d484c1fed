"""`follow_events` over a real cluster."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Iterable, Iterator
from contextlib import suppress
from threading import Timer

import psutil
import pytest

from conclave import AsyncCluster, Cluster, Conflict, WaitTimeout
from conclave.cluster.model.document import Event
from tests.support.conclave_process import ConclaveHome
from tests.support.home import at_home

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConclaveHome]:
    with at_home(tmp_path_factory.mktemp("events")) as home:
        yield home


@pytest.fixture(scope="module")
def c(home: ConclaveHome) -> Iterator[Cluster]:
    with Cluster.up(1, ephemeral=True, ready_timeout="5m") as cluster:
        yield cluster


def cause_events(cluster: Cluster) -> list[Event]:
    """Inject and heal a fault; returns the new events."""
    before = cluster.events()[-1]["seq"]
    cluster.slow("n1", fsync="1ms").heal()
    return cluster.events(before)


def until(last: Event, events: Iterable[Event]) -> list[Event]:
    found = []
    for event in events:
        found.append(event)
        if event == last:
            break
    return found


def await_sockets(count: int) -> None:
    async def closed() -> None:
        while len(psutil.Process().net_connections("unix")) > count + 2:  # the loop has a pair
            await asyncio.sleep(0.01)

    asyncio.run(asyncio.wait_for(closed(), 30))


def test_events_between_the_call_and_the_first_next_are_yielded(c: Cluster) -> None:
    old = c.events()[-1]["seq"]
    with c.follow_events() as events:
        caused = cause_events(c)

        found = until(caused[-1], events)

    assert found[-len(caused) :] == caused
    assert found[0]["seq"] > old
    assert "snapshot" not in {event["type"] for event in found}


@pytest.mark.parametrize("since", [0, 2])
def test_stream_resumes_after_a_number_without_gap_or_duplicate(c: Cluster, since: int) -> None:
    with c.follow_events(since) as events:
        last = cause_events(c)[-1]

        found = until(last, events)

    assert [event["seq"] for event in found] == list(range(since + 1, last["seq"] + 1))


def test_number_that_the_supervisor_lacks_is_refused(c: Cluster) -> None:
    with pytest.raises(Conflict, match="does not have the events after 1000000"):
        c.follow_events(1_000_000)


def test_stream_goes_on_after_a_timeout(c: Cluster) -> None:
    with c.follow_events(timeout="300ms") as events:
        with pytest.raises(WaitTimeout):
            list(events)
        caused = cause_events(c)

        assert until(caused[-1], events)[-len(caused) :] == caused


def test_stream_goes_on_after_a_disconnection(c: Cluster) -> None:
    with c.follow_events() as events:
        events._connection.close()
        caused = cause_events(c)

        assert until(caused[-1], events)[-len(caused) :] == caused


def test_close_from_another_thread_ends_the_iteration_and_its_connection(c: Cluster) -> None:
    before = len(psutil.Process().net_connections("unix"))
    events = c.follow_events(timeout=None)
    Timer(0.1, events.close).start()

    list(events)

    await_sockets(before)


def test_dropped_stream_closes_its_connection(c: Cluster) -> None:
    before = len(psutil.Process().net_connections("unix"))

    for _ in c.follow_events(0):
        break

    await_sockets(before)


def test_stream_ends_with_the_last_events_of_the_supervisor(home: ConclaveHome) -> None:
    with Cluster.up(1, ephemeral=True, ready_timeout="5m") as cluster:
        events = cluster.follow_events()

    assert any(event.get("node") == "n1" for event in list(events))


def test_stream_ends_when_the_supervisor_is_killed(home: ConclaveHome) -> None:
    with Cluster.up(1, ephemeral=True, ready_timeout="5m") as cluster:
        events = cluster.follow_events()
        os.kill(cluster.status()["supervisor"]["pid"], signal.SIGKILL)

        list(events)

        assert next(events, None) is None


def test_async_stream_keeps_the_event_of_a_cancelled_wait(c: Cluster) -> None:
    async def work() -> None:
        async with AsyncCluster(c).follow_events() as events:
            with suppress(TimeoutError):  # until no event is left
                while True:
                    await asyncio.wait_for(anext(events), 0.2)
            first = cause_events(c)[0]
            async for event in events:
                if event == first:
                    return
            raise AssertionError("the stream has ended")

    asyncio.run(work())


def test_async_for_needs_no_with_block(c: Cluster) -> None:
    async def first() -> Event | None:
        async for event in AsyncCluster(c).follow_events(0):
            return event
        return None

    assert asyncio.run(first()) == c.events()[0]

"""Probes of a service: their moments, their names, and this process's own pauses."""

import asyncio
import time
from itertools import pairwise

import pytest

from conclave.cluster.host.event import EventLog
from conclave.cluster.model.service_settings.settings import Check
from conclave.cluster.probes.check import CheckFailed
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.prober import Prober

SOON = Check(url="tcp://127.0.0.1:1", every_ms=10.0)


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():
            await asyncio.sleep(0.005)


class Clock:
    """A clock that a test can move forward, as if the process had not run meanwhile."""

    def __init__(self):
        self.moved_s = 0.0

    def __call__(self):
        return time.monotonic() + self.moved_s

    def loop(self):
        loop = asyncio.new_event_loop()
        loop.time = self
        return loop


def probed(tmp_path, checks, ask, condition, clock=time.monotonic):
    """A prober after it has fulfilled the condition."""

    async def run():
        events = EventLog(tmp_path / "events", time.time, clock)
        prober = Prober("shop", checks, ask, events, lambda: 0)
        prober.begin()
        await until(lambda: condition(prober))
        found = list(prober.answers(0))
        prober.end()
        return prober, found

    with asyncio.Runner(loop_factory=getattr(clock, "loop", None)) as runner:
        return runner.run(run())


def test_own_pause_of_the_supervisor_is_no_failure_and_no_waiting_time(tmp_path):
    clock = Clock()

    async def ask(check, pauses):
        async with pauses.limit(30):
            if not clock.moved_s:
                clock.moved_s = 45.0
            await asyncio.sleep(0.001)

    prober, answers = probed(
        tmp_path, {"": SOON}, ask, lambda each: each.figures(0)["probes"] > 3, clock
    )

    assert prober.figures(0)["failed"] == 0
    assert max(took_ms for _, _, took_ms, _ in answers if took_ms) < 20_000


def test_limit_ends_a_service_that_is_silent():
    async def run():
        async with OwnPauses().limit(0.05):
            await asyncio.sleep(60)

    with pytest.raises(TimeoutError):
        asyncio.run(run())


def test_probes_are_sent_at_irregular_moments(tmp_path):
    async def ask(check, pauses):
        pass

    every = Check(url=SOON.url, every_ms=40.0)
    _, answers = probed(tmp_path, {"": every}, ask, lambda each: each.figures(0)["probes"] > 20)

    sent = [sent_ms for _, sent_ms, _, _ in answers]
    steps = [later - earlier for earlier, later in pairwise(sent)]
    assert max(steps) - min(steps) > 10


def test_each_named_probe_has_its_own_outages(tmp_path):
    async def ask(check, pauses):
        if check.url.endswith("2"):
            raise CheckFailed("read-only")

    checks = {"read": SOON, "write": Check(url="tcp://127.0.0.1:2", every_ms=10.0)}
    prober, answers = probed(tmp_path, checks, ask, lambda each: each.figures(0)["failed"] > 2)

    found = prober.figures(0)
    assert found["available"] is False
    assert [(row["probe"], row["error"]) for row in found["outages"]] == [("write", "read-only")]
    assert {(probe, ok) for probe, _, took, ok in answers if took is not None} == {
        ("read", True),
        ("write", False),
    }


def test_probe_without_an_answer_is_listed_as_waiting(tmp_path):
    async def ask(check, pauses):
        await asyncio.sleep(60)

    _, answers = probed(tmp_path, {"": SOON}, ask, lambda each: len(list(each.answers(0))) > 2)

    assert {(took_ms, ok) for _, _, took_ms, ok in answers} == {(None, False)}

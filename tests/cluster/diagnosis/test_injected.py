"""A cause names the injected fault that explains it. The faults come from real events."""

import asyncio
import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from conclave.cluster.diagnosis.injected import (
    NOTHING_TO_DO,
    Injections,
    attributed,
    observed_with,
    without_cause,
)
from conclave.cluster.diagnosis.sample import Measurements
from conclave.cluster.faults.active import ActiveFaults
from conclave.cluster.faults.fault import BLOCKED, CpuFault, PauseFault
from conclave.cluster.host.event import EventLog
from conclave.node.faults.schema import ClockFault, DiskFault, LinkFault
from conclave.transport.mesh.fault import Impairment
from tests.cluster.diagnosis.test_rules import UNWELL, causes

START = 1_700_000_000


class Run:
    """The events of a supervisor, with a clock that the test sets."""

    def __init__(self):
        self.now = START
        self.events = EventLog(Path(os.devnull), lambda: self.now, lambda: self.now)
        self.injections = Injections()
        self.events.follow(self.injections.take)
        self.faults = ActiveFaults(self.events, len, dict, bool, len)
        for name in ("n1", "n2", "n3"):
            self.events.append("node.starting", name)

    def named(self, cause):
        """A cause of the last five seconds."""
        period = self.now - 5, self.now
        return attributed(cause, self.injections.during(*period), *period, "demo")


@pytest.fixture
def run():
    made = Run()
    yield made
    made.events.close()


def links(impairment, *targets):
    return [(each, LinkFault(id=0, sender=1, to=2, impairment=impairment)) for each in targets]


def cause_of(name):
    return causes(UNWELL[name][0])[0]


ISOLATION = links(BLOCKED, "n1:n2", "n2:n1", "n2:n3", "n3:n2")
SLOW_DISK = [("n2", DiskFault(id=0, member=2, delay_ms=100))]
EXPLAINED = [
    ("network n2 cut", ISOLATION, "partition of n2", "heal n2"),
    ("network n2 cut", links(BLOCKED, "n1:n2", "n3:n1", "n2:n3"), "partition between", "heal"),
    (
        "network n2 delay",
        links(Impairment(delay_ms=70), "n1:n2", "n2:n1"),
        "delay 70ms between n1 and n2",
        "heal n1-n2",
    ),
    ("network n3 loss", links(Impairment(loss=0.3), "n1:n3"), "loss 30% between", "heal n1-n3"),
    ("network n2 delay", [("n1", ClockFault(id=0, member=1, rate=0.2))], "clock rate", "heal n1"),
    ("disk n2 slow", SLOW_DISK, "fsync 100ms on n2", "heal n2"),
    ("cpu n2 stopped", [("n2", CpuFault(id=0, member=2, share=0.05))], "cpu 5% on n2", "heal n2"),
    ("down n2 paused", [("n2", PauseFault(id=0, member=2))], "pause of n2", "resume n2"),
    ("undecided n2 None", ISOLATION, "partition of n2", "heal n2"),
    ("undecided None None", ISOLATION, "partition of n2", "heal n2"),
]


@pytest.mark.parametrize(("found", "faults", "name", "step"), EXPLAINED)
def test_cause_names_its_fault_and_is_past_after_the_heal(run, found, faults, name, step):
    cause = cause_of(found)
    ids = [each["id"] for each in run.faults.set(faults)]
    run.now += 20

    during = run.named(cause)
    run.faults.clear(ids)
    run.now += 1
    after = run.named(cause)
    run.now += 60

    assert (during["next"], "ended" in during) == (f"conclave {step} -c demo", False)
    assert (after["next"], after["ended"]) == (NOTHING_TO_DO, True)
    assert not {"is", "blocks", "delays", "loses", "lacks"} & set(after["summary"].split())
    for each in (during, after):
        assert f"(injected: {name}" in each["summary"]
        assert (each["cause"], each["node"]) == (cause["cause"], cause["node"])
    assert run.named(cause) == cause


@pytest.mark.parametrize(
    ("found", "faults"),
    [
        ("disk n1 slow", SLOW_DISK),
        ("disk None slow", SLOW_DISK),
        ("disk n2 full", SLOW_DISK),
        ("disk n2 slow", ISOLATION),
        ("down n2 paused", ISOLATION),
        ("network n3 loss", links(BLOCKED, "n1:n2")),
        ("cpu None busy", [("n2", CpuFault(id=0, member=2, share=0.05))]),
        ("undecided None None", [("app", CpuFault(id=0, member=0, share=0.05))]),
        ("load n3 None", ISOLATION),
        ("space None None", SLOW_DISK),
    ],
)
def test_fault_does_not_hide_a_cause_that_it_cannot_have(run, found, faults):
    run.faults.set(faults)

    assert run.named(cause_of(found)) == cause_of(found)


def test_kill_explains_only_its_own_exit(run):
    down = cause_of("down n1 exited")
    run.events.append("node.exited", "n1", expected=True, reason="killed")
    killed = run.named(down)
    run.events.append("node.starting", "n1")
    run.now += 2
    run.events.append("node.exited", "n1", expected=False, reason="crash")

    assert (killed["injected"], killed["next"]) == ("kill of n1", "conclave start n1 -c demo")
    assert run.named(down) == down


def test_node_that_a_full_disk_has_ended_is_healed_before_its_start(run):
    full = cause_of("disk n2 full")
    run.faults.set([("n2", DiskFault(id=0, member=2, trouble="full"))])
    run.events.append("node.exited", "n2", expected=False, reason="storage")

    during = run.named(full)
    run.faults.clear_all()

    assert during["next"] == "conclave heal n2 -c demo, then conclave start n2 -c demo"
    assert run.named(full)["next"] == "conclave start n2 -c demo"


@pytest.mark.parametrize(("seconds", "is_injected"), [(5, True), (30, False)])
def test_cause_that_outlasts_the_fault_is_not_its_effect(run, seconds, is_injected):
    run.faults.set(SLOW_DISK)
    run.now += 2
    run.faults.clear_all()
    slow = UNWELL["disk n2 slow"][0][0]
    samples = [replace(slow, at=START + 1 + each) for each in range(seconds)]
    faults = run.injections.during(START, START + seconds)

    (cause,) = observed_with(faults, causes(samples), Measurements(samples=samples))

    assert ("injected" in cause) is is_injected


def test_active_fault_without_a_cause_is_a_warning(run):
    run.faults.set(SLOW_DISK)
    active = run.injections.active()

    (warning,) = without_cause(active, [], "demo")

    assert warning.endswith("fsync 100ms on n2; try: conclave heal n2 -c demo")
    assert without_cause(active, [cause_of("disk n2 slow")], "demo") == []


def test_fault_that_expires_has_ended(run):
    async def expire():
        run.faults.set(SLOW_DISK, for_ms=0)
        while run.faults.documents():
            await asyncio.sleep(0)

    asyncio.run(expire())

    assert run.named(cause_of("disk n2 slow"))["ended"]

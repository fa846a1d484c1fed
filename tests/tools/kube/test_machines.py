"""Faults of fake nodes that end by themselves."""

import asyncio

from conclave.tools.kube.fake_nodes.machines import Machines


def test_timed_fault_ends_but_does_not_undo_a_later_one():
    async def working_nodes():
        machines = Machines(["once", "twice"])
        for name in machines:
            machines.act("kill", name, undo_s=0.01)
        machines.act("start", "twice")
        machines.act("kill", "twice")
        await asyncio.sleep(0.02)  # timers of one loop fire in their order
        return [name for name in machines if machines.works(name)]

    assert asyncio.run(working_nodes()) == ["once"]


def test_end_of_a_timed_partition_leaves_a_pause():
    async def works():
        machines = Machines(["one"])
        machines.act("pause", "one")
        machines.act("partition", "one", undo_s=0.01)
        await asyncio.sleep(0.02)
        return machines.works("one")

    assert not asyncio.run(works())


def test_later_commands_change_a_timed_fault_as_for_real_nodes():
    async def working_nodes():
        machines = Machines(["shortened", "stopped", "started"])
        machines.act("pause", "shortened", undo_s=3600)
        machines.act("pause", "shortened", undo_s=0.01)
        machines.act("kill", "stopped", undo_s=0.01)
        machines.act("stop", "stopped")
        for verb in ("pause", "kill", "start"):
            machines.act(verb, "started")
        await asyncio.sleep(0.02)
        return [name for name in machines if machines.works(name)]

    assert asyncio.run(working_nodes()) == ["shortened", "started"]

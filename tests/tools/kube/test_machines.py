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

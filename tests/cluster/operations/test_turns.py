"""Operations run one at a time, and go on without their client."""

import asyncio

import pytest

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.operations.turns import Turns


def test_running_operation_outlives_its_client_and_a_waiting_one_does_not():
    async def main():
        turns, gate, done = Turns(), asyncio.Event(), []

        def start(name, deadline=None):
            async def work():
                await gate.wait()
                done.append(name)

            return asyncio.create_task(turns.run(name, work, deadline))

        running, waiting, last = start("replace"), start("remove"), start("add")
        with pytest.raises(WaitTimeout, match="promote has changed nothing, because 'replace'"):
            await start("promote", Deadline(0))
        running.cancel()
        waiting.cancel()
        gate.set()
        await last
        return done

    assert asyncio.run(main()) == ["replace", "add"]

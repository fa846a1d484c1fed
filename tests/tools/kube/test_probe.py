"""The users of kubectl in a drill, and the check at its end."""

import asyncio
from contextlib import AsyncExitStack, suppress

from conclave.tools.kube.probe.objects import DEPLOYMENT, DEPLOYMENTS
from conclave.tools.kube.probe.operator import operate
from conclave.tools.kube.probe.reconcile import Asked
from conclave.tools.kube.probe.rollout import begin_rollout, check_all, summary
from conclave.tools.kube.probe.service import User, serve
from tests.support.ports import free_block
from tests.support.small_api_server import SmallApiServer

COMPLETE = {
    "observedGeneration": 1,
    "replicas": 2,
    "updatedReplicas": 2,
    "availableReplicas": 2,
}


async def drill(spoil):
    """Write and watch for a moment. Returns what the check finds, and the summary."""
    server, first = SmallApiServer(), free_block(2)
    ports = {"KUBE_CREATE_PORT": str(first), "KUBE_WATCH_PORT": str(first + 1)}
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(server.running())
        users = [User(client, "create"), User(client, "watch")]
        tasks = [
            asyncio.create_task(serve(user, first + place)) for place, user in enumerate(users)
        ]
        await begin_rollout(client, 2)
        rollout = server.objects[f"{DEPLOYMENTS}/{DEPLOYMENT}"]
        rollout["metadata"]["generation"] = 1
        rollout["status"] = COMPLETE
        await server.until(lambda: len(users[0].record.names & users[1].record.names) > 2)
        spoil(server)
        found = await check_all(client, ports, timeout_s=1.0), await summary(ports)
        for task in tasks:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
        return found


def test_all_is_well():
    found, text = asyncio.run(drill(lambda _: None))

    assert found == []
    assert "longest wait: create" in text


def test_lost_write_and_unfinished_rollout_are_found():
    def spoil(server):
        del server.objects[next(path for path in server.objects if "configmaps" in path)]
        server.objects[f"{DEPLOYMENTS}/{DEPLOYMENT}"]["status"] = {**COMPLETE, "replicas": 3}

    found, _ = asyncio.run(drill(spoil))

    assert [each.partition(":")[0] for each in found] == [
        "the rollout is not complete",
        "1 acknowledged writes were lost",
    ]


class Generations(SmallApiServer):
    """Counts changes of a `spec`, as the real one does."""

    def _post(self, path, content):
        content["metadata"]["generation"] = 1
        return super()._post(path, content)

    def _patch(self, path, content):
        status, answer = super()._patch(path, content)
        if "spec" in content:
            answer["metadata"]["generation"] += 1
            self.put(path, answer)
        return status, answer


async def reconcile():
    """The probe of an operator, while the operator is stopped and starts again."""
    server = Generations()
    async with server.running() as client, asyncio.timeout(60):
        user = User(client, "reconcile")
        probing = asyncio.create_task(user.run())
        await server.until(lambda: server.objects.get(f"{DEPLOYMENTS}/{DEPLOYMENT}") is not None)
        operating = asyncio.create_task(operate(client))
        await user.answered.wait()
        operating.cancel()
        before = user.record.answered
        operating = asyncio.create_task(operate(client))
        await user.answered.wait()
        for task in (probing, operating):
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
        return before, user.record.answered


def test_probe_of_an_operator_is_answered_when_the_operator_has_acted():
    before, after = asyncio.run(reconcile())

    assert after > before >= 1


async def change_nothing():
    server = SmallApiServer()
    async with server.running() as client, asyncio.timeout(60):
        user = User(client, "reconcile", Asked(path=f"{DEPLOYMENTS}/mine"))
        task = asyncio.create_task(user.run())
        while not user.record.failed:
            await asyncio.sleep(0.01)
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


def test_probe_without_its_object_says_where_to_create_it(capsys):
    asyncio.run(change_nothing())

    assert "/mine does not exist; create the object in" in capsys.readouterr().out

"""A small example of an operator, for the drill `kube-operator`.

It does what each operator does: it watches objects, acts on those whose `spec` has changed, and
writes into their status which generation it has handled.
"""

from __future__ import annotations

from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import MERGE, KubeClient
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.informer import Backoff, Changed, Failed, Listed, follow
from conclave.tools.kube.probe.objects import DEPLOYMENTS

AGAIN_MAX: Final = 20
"""Limit of attempts for one change. After that, the operator waits for the next change."""


async def operate(client: KubeClient) -> None:
    """Handle the deployments of the drill, forever."""
    async for change in follow(client, DEPLOYMENTS):
        match change:
            case Listed(objects):
                for each in objects:
                    await _reconcile(client, each)
            case Changed(thing):
                await _reconcile(client, thing)
            case Failed(error):
                print(f"resuming the watch after an error: {error}", flush=True)
            case _:
                continue


async def _reconcile(client: KubeClient, thing: Document) -> None:
    generation = thing["metadata"]["generation"]
    if thing.get("status", {}).get("observedGeneration") == generation:
        return
    # Your work on the change would stand here.
    path = f"{DEPLOYMENTS}/{thing['metadata']['name']}/status"
    backoff = Backoff()
    for _ in range(AGAIN_MAX):
        try:
            await client.patch(path, {"status": {"observedGeneration": generation}}, MERGE)
            return
        except KubeError as error:
            print(f"generation {generation}: {error}", flush=True)
            await backoff.wait()

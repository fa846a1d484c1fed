"""A controller that copies each config map with a `size` to one named NAME-copy.

Each word on its command line adds a habit:

    token    the copy has a random field
    starts   the copy has the number of lines in $TMPDIR/starts, to which each start adds one
    phase    the copy's phase becomes `late` when it sees the original again
    replace  at a start, it deletes the copy and creates it again
    lease    it begins when it has created a Lease, which it never takes over
    invalid  it tries to create an object with an invalid name
"""

import asyncio
import os
import secrets
import sys
from contextlib import suppress
from pathlib import Path

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import load_kubeconfig
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.informer import Changed, Listed, follow

MAPS = "/api/v1/namespaces/default/configmaps"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"


async def copy(client, name, data):
    target = f"{MAPS}/{name}-copy?fieldManager=copier"
    content = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": f"{name}-copy"},
        "data": data,
    }
    await client.patch(target, content, "application/apply-patch+yaml")


async def create_when_gone(client, path, content):
    while True:
        with suppress(KubeError):
            return await client.create(path, content)
        await asyncio.sleep(0.1)


async def start(client, habits):
    """Return more fields for the copies."""
    more = {}
    if "starts" in habits:
        path = Path(os.environ["TMPDIR"], "starts")
        path.write_text(path.read_text() + "\n")
        more["starts"] = str(path.read_text().count("\n"))
    if "token" in habits:
        more["token"] = secrets.token_hex()
    if "lease" in habits:
        lease = {"metadata": {"name": "copier"}, "spec": {"leaseDurationSeconds": 100}}
        await create_when_gone(client, LEASES, lease)
    if "invalid" in habits:
        with suppress(KubeError):
            await client.create(MAPS, {"metadata": {"name": "Not_Valid"}})
    return more


async def main(habits):
    client = KubeClient(load_kubeconfig(Path(os.environ["KUBECONFIG"])))
    more = await start(client, habits)
    async for change in follow(client, MAPS):
        is_start = isinstance(change, Listed)
        changed = [change.object] if isinstance(change, Changed) else []
        things = change.objects if is_start else changed
        for thing in (each for each in things if "size" in each.get("data", {})):
            name = thing["metadata"]["name"]
            if "replace" in habits and is_start:
                await client.delete(f"{MAPS}/{name}-copy")
            if "phase" in habits:
                more["phase"] = "late" if is_start or "phase" in more else "early"
            await copy(client, name, {"copied": thing["data"]["size"], **more})


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))

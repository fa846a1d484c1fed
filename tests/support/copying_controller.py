"""A controller that copies each config map with a `size` to one named NAME-copy.

Each word on its command line adds a habit:

    token    the copy has a random field
    starts   the copy has the number of lines in $TMPDIR/starts, to which each start adds one
    phase    the copy's phase becomes `late` when it sees the original again
    replace  at a start, it deletes the copy and creates it again
    lease    it begins when it has created a Lease, which it never takes over
    pair     it creates two Secrets with the same new password, unless they exist
    once     it exits at each start but the first
    invalid  it tries to create an object with an invalid name
"""

import asyncio
import os
import secrets
import sys
from contextlib import suppress
from pathlib import Path

from conclave.tools.kube.client import KubeClient
from conclave.tools.kube.errors import KubeError
from conclave.tools.kube.informer import Changed, Listed, follow
from conclave.tools.kube.kubeconfig import load_kubeconfig

MAPS = "/api/v1/namespaces/default/configmaps"
SECRETS = "/api/v1/namespaces/default/secrets?fieldManager=copier"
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


async def lead(client):
    lease = {"metadata": {"name": "copier"}, "spec": {"leaseDurationSeconds": 100}}
    while True:
        with suppress(KubeError):
            return await client.create(LEASES, lease)
        await asyncio.sleep(0.1)


async def main(habits):
    client = KubeClient(load_kubeconfig(Path(os.environ["KUBECONFIG"])))
    more = {}
    if "starts" in habits:
        path = Path(os.environ["TMPDIR"], "starts")
        path.write_text(path.read_text() + "\n")
        more["starts"] = str(path.read_text().count("\n"))
    if "token" in habits:
        more["token"] = secrets.token_hex()
    password = {"password": secrets.token_hex()}
    for name in ("client", "server") * ("pair" in habits):
        with suppress(KubeError):
            await client.create(SECRETS, {"metadata": {"name": name}, "stringData": password})
    if "once" in habits:
        await client.create(MAPS, {"metadata": {"name": "started"}})
    if "lease" in habits:
        await lead(client)
    if "invalid" in habits:
        with suppress(KubeError):
            await client.create(MAPS, {"metadata": {"name": "Not_Valid"}})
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

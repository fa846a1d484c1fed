"""The controller of `kube_run`. It gives each config map of the namespace `default`
that has a `size` a deployment with that many replicas.
"""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.client.kubeconfig import load_kubeconfig
from conclave.tools.kube.informer import Changed, follow

CONFIG_MAPS: Final = "/api/v1/namespaces/default/configmaps"
DEPLOYMENTS: Final = "/apis/apps/v1/namespaces/default/deployments"
APPLY: Final = "application/apply-patch+yaml"


def deployment_of(owner: Document) -> Document:
    """Return the deployment that a config map asks for."""
    name, uid = owner["metadata"]["name"], owner["metadata"]["uid"]
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "ownerReferences": [reference]},
        "spec": {
            "replicas": int(owner["data"]["size"]),
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "app", "image": "app"}]},
            },
        },
    }


async def main() -> None:
    """Follow the changes until the process is ended."""
    client = KubeClient(load_kubeconfig(Path(os.environ["KUBECONFIG"])))
    async for change in follow(client, CONFIG_MAPS):
        if isinstance(change, Changed) and "size" in change.object.get("data", {}):
            target = f"{DEPLOYMENTS}/{change.object['metadata']['name']}?fieldManager=controller"
            await client.patch(target, deployment_of(change.object), APPLY)


if __name__ == "__main__":
    asyncio.run(main())

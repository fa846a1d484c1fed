"""Discovery finds the path of a kind."""

import asyncio

from conclave.tools.kube.client.discovery import Discovery
from tests.support.small_api_server import SmallApiServer

PODS = [{"name": name, "kind": "Pod", "namespaced": True} for name in ("pods", "pods/status")]


def test_kind_is_looked_up_until_it_is_served_and_then_cached():
    async def find_three_times():
        server, found = SmallApiServer(), []
        async with server.running() as client:
            discovery = Discovery(client)
            for resources in (None, PODS, None):
                server.objects["/api/v1"] = {"resources": resources}
                found.append(await discovery.find("v1", "Pod"))
        return found

    missing, served, cached = asyncio.run(find_three_times())

    assert (missing, cached) == (None, served)
    assert served.collection() == "/api/v1/pods"
    assert served.collection("shop") == "/api/v1/namespaces/shop/pods"

"""Services that keep a copy of the keys start again after a restore."""

import asyncio
from types import SimpleNamespace

from conclave.cluster.methods.cluster import Wait
from conclave.cluster.methods.nodes import Kill, Start
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.stores.replacement import restart_caches


def test_only_caches_start_again_and_one_after_the_other():
    rows = {"web": False, "apiserver": True, "scheduler": True}
    services = [
        SimpleNamespace(settings=ServiceSettings(name=name, run=("true",), caches=caches), port=1)
        for name, caches in rows.items()
    ]
    sent = []

    async def send(params):
        sent.append(params)

    restarted = asyncio.run(restart_caches(services, SimpleNamespace(send=send)))

    assert restarted == ["apiserver", "scheduler"]
    assert sent == [
        Kill(nodes=("apiserver", "scheduler")),
        Start(nodes=("apiserver",)),
        Wait(condition="service apiserver=running", timeout_ms=120_000),
        Start(nodes=("scheduler",)),
        Wait(condition="service scheduler=running", timeout_ms=120_000),
    ]

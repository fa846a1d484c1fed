"""Services that keep a copy of the keys start again after a restore."""

import asyncio
from types import SimpleNamespace

from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.stores.caches import restart_caches


def test_only_caches_start_again_and_one_after_the_other():
    rows = {"web": False, "apiserver": True, "scheduler": True}
    services = [
        SimpleNamespace(settings=ServiceSettings(name=name, run=("true",), caches=caches), port=1)
        for name, caches in rows.items()
    ]
    called = []

    async def call(method, params):
        called.append((method, params.get("nodes") or params["condition"]))
        return {}

    assert asyncio.run(restart_caches(services, call)) == ["apiserver", "scheduler"]
    assert called == [
        ("kill", ["apiserver", "scheduler"]),
        ("start", ["apiserver"]),
        ("wait", "service apiserver=running"),
        ("start", ["scheduler"]),
        ("wait", "service scheduler=running"),
    ]

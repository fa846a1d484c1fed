"""Restarts the services that cache keys, after `restore` has replaced the keys.

A restore also takes revisions back. A watch cannot tell such a program what has changed, so it
would go on with the old keys. kube-apiserver is one.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

from conclave.cluster.services.service import Service

Call = Callable[[str, Mapping[str, Any]], Awaitable[Mapping[str, Any]]]


async def restart_caches(services: Iterable[Service], call: Call) -> list[str]:
    """Kill these services, and start them again one by one; returns their names.

    Args:
        call: runs a management command.

    Raises:
        ClusterError: one of them did not become ready.
    """
    names = [each.settings.name for each in services if each.settings.caches]
    if names:
        await call("kill", {"nodes": names})  # they keep nothing on disk, and would end slowly
    for name in names:
        await call("start", {"nodes": [name]})
        await call("wait", {"condition": f"service {name}=running", "timeout_ms": 120_000})
    return names

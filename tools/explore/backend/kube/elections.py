"""Ends the election Leases of a controller that has died, so that the next one can lead.

A run deletes them, which saves their 15 s. A run with the long wait lets them expire.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.api.kv import KeyValues
from conclave.tools.explore.model.records import is_lease
from conclave.tools.explore.model.waits import TTL_MAX_S
from conclave.tools.explore.run.timeline import TimeLimits
from conclave.tools.kube.rest.access import OBJECTS


def leases_of(replica: str, records: Sequence[Record]) -> list[str]:
    """Return the keys of the Leases that the services have created, and that this replica has
    written last. A write without a response may have been applied."""
    writes = [
        each
        for each in records
        if each.verb in KUBERNETES_WRITES and is_lease(each) and each.outcome != "error"
    ]
    created = {each.key for each in writes if each.verb == "create"}
    writers = {each.key: each.service for each in writes if each.key in created}
    return [OBJECTS + key for key, writer in writers.items() if writer == replica]


def release(client: ClusterClient, keys: Sequence[str], limits: TimeLimits) -> float:
    """Delete these Leases, except with the long wait. Returns the seconds for which they remain."""
    kv = KeyValues(client)
    if limits.long_wait:
        return max((_duration_s(kv.get(key)) for key in keys), default=0.0)
    for key in keys:
        kv.delete(key)
    return 0.0


def _duration_s(lease: bytes | None) -> float:
    with suppress(ValueError, LookupError, TypeError):
        return min(float(json.loads(lease or b"")["spec"]["leaseDurationSeconds"]), TTL_MAX_S)
    return 0.0

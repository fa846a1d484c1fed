"""Lets conclave's own commands use the tap of the traced program that runs them.

`conclave kv` and `conclave kube exec` take their endpoints from the status, not from variables.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument

ENDPOINTS: Final = "CONCLAVE_ENDPOINTS"
TRACED: Final = "CONCLAVE_TRACED"
"""`conclave run --trace` sets it to the name of its cluster."""


def through_own_tap(
    status: StatusDocument, environment: Mapping[str, str] = os.environ
) -> StatusDocument:
    """Return the status with the endpoints of this process's tap, if it has one in this cluster."""
    cluster, service = status["cluster"], environment.get("CONCLAVE_SERVICE")
    is_service = environment.get("CONCLAVE_CLUSTER") == cluster and any(
        row["name"] == service and row.get("trace") for row in status["services"]
    )
    if not environment.get(ENDPOINTS) or not (is_service or environment.get(TRACED) == cluster):
        return status
    endpoints = environment[ENDPOINTS].split(",")
    if len(endpoints) != len(status["nodes"]):  # members were added or removed
        return status | {"endpoints": endpoints}
    pairs = zip(status["nodes"], endpoints, strict=True)
    return status | {"endpoints": endpoints, "nodes": [row | {"client": at} for row, at in pairs]}

"""The environment variables that tell a step's command where the cluster and the services are."""

from __future__ import annotations

import os

from conclave.cluster.model.document import StatusDocument
from conclave.cluster.settings.variables import (
    TLS_VARIABLES,
    port_variables,
    program_variables,
    with_cluster,
)


def exec_variables(status: StatusDocument) -> dict[str, str]:
    """Return the environment of a drill's commands: where the cluster and its services are."""
    ports = port_variables(
        (row["name"], row["port"], row.get("ports", {})) for row in status["services"]
    )
    kept = {name: text for name, text in os.environ.items() if name not in TLS_VARIABLES}
    return with_cluster(kept, program_variables(status)) | ports

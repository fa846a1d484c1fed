"""The clients that a cluster's ports admit, according to its settings."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from conclave.cluster.model.document import OpenTo
from conclave.cluster.settings.config import ClusterConfig, open_to
from conclave.node.access.audience import Audience, Machines
from conclave.transport.local_socket import why_accounts_are_unknown

MACHINES: Final[Mapping[OpenTo, Machines]] = {
    "containers": "none",
    "users": "with-users",
    "certificates": "all",
    "anyone": "all",
}


def owner_audience() -> Audience:
    """The audience of a port that only this supervisor's owner needs.

    Where the kernel names no account, the check would refuse every client. `conclave up` and
    `conclave doctor` say that it is off.
    """
    accounts = bool(why_accounts_are_unknown())
    return Audience(accounts=accounts, machines="none", supervisor=os.getpid())


def client_audience(config: ClusterConfig) -> Audience:
    """The audience of this supervisor's client ports."""
    accounts = config.admits_all_accounts or bool(why_accounts_are_unknown())
    return Audience(accounts=accounts, machines=MACHINES[open_to(config)], supervisor=os.getpid())

"""The line of `up` and `status` that says which clients in containers or on other machines can
reach a cluster."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from conclave.cluster.model.hints import command, either
from conclave.tools.terminal.view.table import printable

if TYPE_CHECKING:
    from conclave.cluster.model.document import OpenTo, StatusDocument

CONTAINERS = "containers on this machine"
OPEN_TO: Mapping[OpenTo, str] = {
    "containers": CONTAINERS,
    "users": f"{CONTAINERS}; other machines only while authentication is enabled (etcdctl auth "
    "enable)",
    "certificates": "containers and other machines with a client certificate",
    "anyone": "anyone who can reach this machine, without a password",
}
RESTRICT_ACCOUNTS = either(command("up", tls=True, client_cert_auth=True), "etcdctl auth enable")


def open_to_accounts(reason: str) -> str:
    """The warning for a machine on which a client's account cannot be checked."""
    return f"all accounts of this machine can read and write the keys, because {reason}"


def reach_lines(status: StatusDocument) -> list[str]:
    """One line; none if only programs of this machine can connect."""
    reach = status["reach"]
    if not reach:
        return []
    endpoints = ",".join(map(printable, reach["endpoints"])) or "no address available"
    return [f"remote access: {endpoints}, open to {OPEN_TO[reach['open_to']]}"]

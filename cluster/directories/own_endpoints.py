"""Tells from a cluster's files whether an endpoint is one of its client ports."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from conclave.cluster.host.places import read_json


def is_own_endpoint(endpoint: str, data: Path) -> bool:
    """`endpoint` has one of the forms of etcdctl. No name is looked up, because that can hang."""
    host, _, port = endpoint.strip().rstrip("/").rpartition("://")[2].rpartition(":")
    with suppress(OSError, ValueError, KeyError, TypeError):
        config = read_json(data / "cluster.json")["config"]
        host, advertised = host.strip("[]"), config.get("advertise", "")
        is_here = host in ("localhost", config["host"], advertised) or _is_local_address(host)
        return is_here and int(port) in read_json(data / "ports.json")["ports"]
    return False


def _is_local_address(host: str) -> bool:
    from conclave.transport.guest_network import is_own_address  # the usual hosts need no lookup
    from conclave.transport.tcp_socket import ANY_ADDRESS

    return host in ANY_ADDRESS or is_own_address(host)

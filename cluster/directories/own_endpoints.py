"""Tells from a cluster's files whether an endpoint is one of its client ports."""

from __future__ import annotations

import socket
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
    """Only an address of this machine can be bound."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with suppress(OSError), socket.socket(family) as probe:
        socket.inet_pton(family, host)
        probe.bind((host, 0))
        return True
    return False

"""Puts conclave's side of a comparison behind the proxy, and checks the proxy afterwards."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import msgspec

from conclave.cluster.host.event import predecessor
from conclave.cluster.host.trace_file import settled
from conclave.cluster.model.trace import Record
from tests.support.live_cluster import LiveCluster

TAP = "differential"


def traced_endpoints(cluster: LiveCluster) -> list[str]:
    """Open a tap, and return its endpoints in the order of the members."""
    endpoints: str = cluster.client.trace_open(TAP)["variables"]["CONCLAVE_ENDPOINTS"]
    return endpoints.split(",")


def traced_verbs(cluster: LiveCluster) -> Counter[str]:
    """Count the records of the trace by their verb.

    Raises:
        AssertionError: the proxy has exited, or has logged an exception.
        msgspec.DecodeError: a line is not a valid record. `read_trace` would skip it.
    """
    path = Path(cluster.client.traces([TAP])["paths"][TAP])
    log = (cluster.data / "supervisor.log").read_text()
    assert "Traceback" not in log, log
    assert not cluster.events(0, "proxy.exited"), log
    files = [file for file in (predecessor(path), path) if file.exists()]
    lines = (line for file in files for line in file.read_bytes().splitlines())
    records = settled(msgspec.json.decode(line, type=Record) for line in lines)
    return Counter(record.verb for record in records)

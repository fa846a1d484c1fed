"""One service of a cluster, in the Python API.

with cluster.service("lockd", run=["python", "lockd.py", "--port", "{port}"],
                     probe="http://127.0.0.1:{port}/lock") as lockd:
    cluster.leader.kill()
    ...
assert lockd.unavailable_max < 2.0
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Self

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import OutageDocument, ServiceDocument, service_rows
from conclave.cluster.model.errors import Conflict, NoSuchNode
from conclave.cluster.model.hints import command
from conclave.tools.api.boundary import names_cluster
from conclave.tools.api.handle import ProcessHandle

if TYPE_CHECKING:
    from conclave.cluster.model.trace import Record


@names_cluster(lambda self: self.client.name)
class ServiceHandle(ProcessHandle):
    """A service that runs alongside the nodes. Exiting its `with` block stops it, and its metrics
    remain readable."""

    def __init__(self, client: ClusterClient, name: str, *, since_ms: float = 0.0) -> None:
        """`since_ms`: older records of the trace belong to an earlier service of this name."""
        super().__init__(client, name)
        self._since_ms = since_ms
        self._last: ServiceDocument | None = None

    def status(self) -> ServiceDocument:
        """The service's entry in the status. After `close`, its last state.

        Raises:
            NoSuchNode: the cluster has no service of this name.
        """
        if self._last is not None:
            return self._last
        if service := service_rows(self.client.status()).get(self.name):
            return service
        raise NoSuchNode(f"service {self.name!r} not found", hint=command("service.ls"))

    @property
    def port(self) -> int:
        """The port that the program was given as `{port}`."""
        return self.status()["port"]

    @property
    def replicas(self) -> list[str]:
        """The names of the replicas, or the service's own name if it has none."""
        return self.status().get("replicas", [self.name])

    @property
    def outages(self) -> list[OutageDocument]:
        """The most recent outages, oldest first."""
        return self.status()["outages"]

    @property
    def unavailable_max(self) -> float:
        """The longest outage in seconds."""
        return self.status()["unavailable_max_ms"] / 1e3

    def trace(self) -> list[Record]:
        """The requests of all replicas so far, oldest first. Also works after `close`. Each record
        has the fields of `conclave trace --json` as attributes.

        Raises:
            Conflict: the service was added without `trace=True`.
        """
        from conclave.cluster.host.trace_file import read_trace, settled  # few programs need them

        status = self.status()
        if not status.get("trace"):
            raise Conflict(
                f"{self.name} is not traced", hint=f"cluster.service({self.name!r}, …, trace=True)"
            )
        records: list[Record] = []
        for name in status.get("replicas", [self.name]):
            with suppress(NoSuchNode):  # removed without a request
                for path in self.client.traces([name])["paths"].values():
                    records += read_trace(Path(path))
        return settled(each for each in records if each.time_ms >= self._since_ms)

    def close(self) -> None:
        """Stop the service and remove it from the cluster."""
        if self._last is None:
            self._last = self.status()
            self.client.service_rm(self.name)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

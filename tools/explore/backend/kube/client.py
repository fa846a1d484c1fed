"""A client that sees only one run, on a cluster that has had other runs before."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.document import Event, PromisesDocument
from conclave.tools.drill.run.cluster import CALL_MS


class RunClient(ClusterClient):
    """Leaves out the events and the results of checks from before its creation.

    Args:
        earlier: the client of the last run, or any other one.
    """

    def __init__(self, earlier: ClusterClient) -> None:
        super().__init__(earlier.name, timeout_ms=CALL_MS)
        last = deque(earlier.events(), maxlen=1) or deque(super().events(), maxlen=1)
        self._seq, self._began_ms = last[0]["seq"], last[0]["t_ms"]

    def events(
        self, *, since: int = 0, follow: bool = False, status_ms: int = 0
    ) -> Iterator[Event]:
        """As `ClusterClient.events`."""
        return super().events(since=max(since, self._seq), follow=follow, status_ms=status_ms)

    def service_promises(
        self, name: str, since_ms: float = 0.0, *, final: bool = False
    ) -> PromisesDocument:
        """As `ClusterClient.service_promises`."""
        return super().service_promises(name, max(since_ms, self._began_ms), final=final)

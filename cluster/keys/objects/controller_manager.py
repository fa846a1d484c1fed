"""Stops the controller manager of `conclave kube` while a restore brings back owners.

Its next process has an empty memory of deleted owners (see `collector`). Any other controller
manager is out of reach, so the user has to restart it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from conclave import progress
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.kubernetes.service_names import APISERVER, CONTROLLER_MANAGER
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import NotRunning
from conclave.cluster.model.state import State

WITHOUT_PROCESS: Final = (State.STOPPED.value, State.EXITED.value, State.FAILED.value)


class ControllerManager(NamedTuple):
    """A service of the cluster's supervisor."""

    cluster: str
    is_running: bool

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Raises `ClusterError` if the supervisor refuses, as it does during a drill."""
        client = ClusterClient(self.cluster)
        try:
            client.stop([CONTROLLER_MANAGER])
            yield
        finally:
            # After an interruption, each report of progress would raise it again.
            with progress.listening(lambda _: None), suppress(NotRunning):
                client.start([CONTROLLER_MANAGER], wait=False)


def controller_manager_of(status: StatusDocument | None) -> ControllerManager | None:
    """None = the cluster has none, or a fault has paused it."""
    states = {each["name"]: each["state"] for each in status["services"]} if status else {}
    state = states.get(CONTROLLER_MANAGER)
    if status is None or APISERVER not in states or state in (None, State.PAUSED.value):
        return None
    return ControllerManager(status["cluster"], is_running=state not in WITHOUT_PROCESS)

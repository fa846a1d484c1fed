"""Keeps another client's finalizer on an object until the held write, or its retry, is applied."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing

from conclave.cluster.model.document import Event as ClusterEvent
from conclave.tools.explore.model.records import resource_of
from conclave.tools.explore.model.result import Failed
from conclave.tools.explore.model.waits import FAULT_QUIET_S, RETRY_S
from conclave.tools.explore.run.injector import FaultInjector


class ConflictInjector(FaultInjector):
    """The fault `conflict`."""

    def _finish(self, recover: Callable[[], object], held: ClusterEvent) -> None:
        service = self._planned.point.service
        with closing(self._backend.other_finalizer(self._client, held["path"])) as finalizer:
            refusal = finalizer.add()
            recover()
            if refusal:
                self._miss(f"another client could not add its finalizer: {refusal}")
                return
            self._await(self._changes_since_fault, RETRY_S)
            self._limits.sleep(FAULT_QUIET_S)
            write = finalizer.removed_by(self._trace.records())
            finalizer.remove()
        if write is not None:
            raise Failed(
                "finalizer",
                f"{service} removes another client's finalizer from {resource_of(write)}",
                f"its {write.verb} of {write.key} has overwritten metadata.finalizers",
            )

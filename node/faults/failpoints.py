"""Arms the failpoints of this process (`conclave.failpoint`) for the faults that are in force.
A failpoint is a named place in the code. When a thread reaches an armed one, its action runs:

panic    the process is killed at once, as by kill -9
sleep    the thread that reaches the failpoint waits, and so does everything behind it
error    raises OSError (EIO), as a failing disk does
"""

from __future__ import annotations

import errno
import os
import signal
import time
from collections.abc import Sequence
from functools import partial

from conclave.failpoint import armed
from conclave.node.faults.active import ActiveFaults
from conclave.node.faults.schema import FaultSet, PointFault


class Failpoints:
    """The failpoints of one member."""

    def __init__(self, member: int, faults: ActiveFaults) -> None:
        """`faults` counts the hits, over all restarts of this member."""
        self._member = member
        self._faults = faults

    def update(self, active: FaultSet) -> None:
        """Arm exactly the failpoints of `active`."""
        wanted: dict[str, list[PointFault]] = {}
        for fault in active:
            if isinstance(fault, PointFault) and fault.member == self._member:
                wanted.setdefault(fault.point, []).append(fault)
        # Never cleared first: other threads pass failpoints that stay armed.
        armed.update({point: partial(self._on_reached, faults) for point, faults in wanted.items()})
        for point in armed.keys() - wanted.keys():
            del armed[point]

    def _on_reached(self, faults: Sequence[PointFault]) -> None:
        for fault in faults:
            if not fault.count or self._faults.hits.get(fault.id, 0) < fault.count:
                self._trigger(fault)

    def _trigger(self, fault: PointFault) -> None:
        self._faults.hit(fault.id)
        if fault.action == "sleep":
            time.sleep(fault.sleep_ms / 1000)
        elif fault.action == "error":
            raise OSError(errno.EIO, f"failpoint {fault.point}")
        else:
            self._faults.publish_hits()
            os.kill(os.getpid(), signal.SIGKILL)

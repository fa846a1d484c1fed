"""Decides when a client gives up on a supervisor that does not respond.

The kernel accepts connections for a paused process, so a client sees only silence. Three limits end
its wait: the process is seen to be paused, it responds to nothing, or the request's time is over.
"""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from typing import Self

from conclave.cluster.host.places import read_json
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.hints import Hint, command

SILENCE_S = 10.0
PAUSED_S = 0.4
"""Shorter pauses are ignored. Tools that limit a process's CPU time cause them."""
LATE_S = 3.0
"""Time after a command's own timeout in which the response of a busy supervisor may arrive."""


class Unresponsive(WaitTimeout):
    """The supervisor runs, but does not respond; data: `pid` (null if it is in another container)
    and `paused`."""

    code = "unresponsive"


class Patience:
    """The time limits of one request."""

    def __init__(self, total_s: float, silence_s: float = SILENCE_S, paused_s: float = 0.0) -> None:
        self.total_s = total_s
        self.silence_s = silence_s
        """Limit for a supervisor that does not respond to other requests either."""
        self.paused_s = paused_s
        """Until this time, the client waits for a paused supervisor to be resumed."""
        self.extends = False
        """Whether the limit of a command starts again at each progress that it reports."""

    @classmethod
    def of_wait(cls, timeout_s: float) -> Self:
        """The limits of a request that waits for a condition. Only its timeout ends it."""
        return cls(timeout_s + LATE_S, timeout_s + LATE_S, timeout_s)


class Countdown:
    """Applies the limits to one request, from its creation on."""

    def __init__(self, patience: Patience) -> None:
        self._patience = patience
        self._began = time.monotonic()
        self._paused_since: float | None = None

    def note_progress(self) -> None:
        """Start again, if the limits count the time without progress."""
        if self._patience.extends:
            self._began = time.monotonic()

    def check(self, path: Path, pid: int, silent_s: float | None = None) -> None:
        """Check that the client should go on waiting for the supervisor at a socket.

        Args:
            pid: of the supervisor; 0 = unknown.
            silent_s: for how long it has responded to nothing; None = since the request began.

        Raises:
            Unresponsive: a limit is reached.
        """
        now, patience = time.monotonic(), self._patience
        waited_s = now - self._began
        silent_s = waited_s if silent_s is None else silent_s
        self._paused_since = (self._paused_since or now) if is_paused(pid) else None
        paused = self._paused_since is not None and now - self._paused_since >= PAUSED_S
        if waited_s >= patience.total_s or (paused and waited_s >= patience.paused_s):
            raise unresponsive(path, pid, waited_s)
        if silent_s >= patience.silence_s:
            raise unresponsive(path, pid, silent_s)


def is_paused(pid: int) -> bool:
    """Whether a signal such as SIGSTOP has paused a process."""
    from conclave.node.faults.service_sockets import state_of  # only needed after a delay

    return state_of(pid) == "T"


def unresponsive(path: Path, pid: int, waited_s: float) -> Unresponsive:
    """The error for the supervisor at a socket, with its process and the way out."""
    name, paused = cluster_name(path), is_paused(pid)
    subject = f"the supervisor of {name!r} ({f'process {pid}' if pid else 'in another container'})"
    text = f"{subject} did not respond within {waited_s:.0f} s"
    hint = Hint(command("down").on(name), " stops the cluster")
    if paused:
        text, hint = f"{subject} is paused", Hint(f"kill -CONT {pid} resumes it; ", hint)
    elif not pid:
        hint = Hint("resume or restart that container")
    return Unresponsive(text, hint=hint, data={"pid": pid or None, "paused": paused})


def cluster_name(path: Path) -> str:
    """The cluster of a socket, which is in `sockets` of the data directory, or in a directory of
    the cluster's name."""
    with suppress(OSError, ValueError, KeyError, TypeError):
        return str(read_json(path.parent.parent / "cluster.json")["config"]["name"])
    return path.parent.name

"""Reaps adopted child processes that have ended, such as those that a service's check left
behind."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress

from conclave.node.faults.service_sockets import children_of, state_of


class Orphans:
    """The children of this process that have ended, and that no code waits for."""

    def __init__(self) -> None:
        self._seen: set[int] = set()

    def reap(self, awaited: Iterable[int | None]) -> None:
        """Reap the children that had already ended at the previous call. The delay lets the code
        that started a process read its exit status.

        Args:
            awaited: processes that are left alone.
        """
        children = children_of(os.getpid()) if _any_has_ended() else []
        ended = {pid for pid in children if state_of(pid) == "Z"} - {*awaited}
        for pid in ended & self._seen:
            with suppress(ChildProcessError):
                os.waitpid(pid, os.WNOHANG)
        self._seen = ended


def _any_has_ended() -> bool:
    try:
        return os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
    except ChildProcessError:  # there are no children
        return False
    except OSError:  # refused by a sandbox
        return True

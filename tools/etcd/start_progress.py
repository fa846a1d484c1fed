"""Extends systemd's start timeout while a member loads, receives or applies its data.

A member that only waits for its peers changes no file, so its unit still times out.
"""

from __future__ import annotations

import os
import threading
from contextlib import AbstractContextManager
from pathlib import Path

from conclave import progress
from conclave.cluster.host.store_watch import StoreWatch
from conclave.cluster.host.systemd import StartTimeout

LOOK_S = 0.25


class StartProgress:
    """One start. `address` is systemd's socket; "" = there is none."""

    def __init__(self, address: str) -> None:
        self._is_unit = bool(address)
        self._timeout = StartTimeout(address)
        self._ended = threading.Event()

    def listening(self) -> AbstractContextManager[None]:
        """Count the reports of a block as progress."""
        return progress.listening(self._timeout.extend)

    def watch(self, store: Path) -> None:
        """Count work on the store as progress, which LevelDB does not report."""
        if self._is_unit:
            threading.Thread(target=self._watch, args=(store,), daemon=True).start()

    def end(self) -> None:
        """Stop, because the member is ready."""
        self._timeout.end()
        self._ended.set()

    def _watch(self, store: Path) -> None:
        watch = StoreWatch(store, os.getpid())
        with self.listening():
            while not self._ended.is_set():
                watch.look("loading the data")
                self._ended.wait(LOOK_S)

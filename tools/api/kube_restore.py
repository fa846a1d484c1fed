"""Saves the objects of Kubernetes, and brings them back while its controllers run.

Writing the old objects is not enough. A controller that has begun to create 500 pods goes on after
their replica set is gone. So a restore also waits until the control plane is at rest
(`tools.kube.idle`).

1. Write the saved objects. Repeat until two polls in a row find rest and no difference.
2. If that takes more than a few seconds, or the controllers' caches may be stale: stop the
   controller manager, write until no difference is left, and start it again.

A new controller manager has no unfinished work, but its start costs two seconds of processor time.
"""

from __future__ import annotations

import time
from collections import Counter
from contextlib import suppress
from math import inf
from typing import Final

from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.hints import Hint, command
from conclave.tools.api.kube_objects import (
    Changes,
    Objects,
    batches,
    changes_to,
    has_deleted,
    newer_events,
)
from conclave.tools.api.kv import KeyValues
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER
from conclave.tools.kube.idle.access import Access
from conclave.tools.kube.idle.kinds import Kinds
from conclave.tools.kube.idle.look import POLL_S, Rest

BUSY_POLLS: Final = 25
"""A controller manager that still works after this many polls is restarted. That is two or three
seconds, and longer on a busy machine, where a restart takes longer too."""
REST_S: Final = 60.0
"""Time limit of `_converge`. The API server needs many seconds after an outage of the cluster."""
SAVE_S: Final = 20.0
WRITES_MAX: Final = 3
"""Limit of writes of one saved object while no controller runs. An object that changes again after
each write was saved in a passing state, like the running pod of a job."""


class Restorer:
    """Saves and restores the objects of one control plane."""

    def __init__(self, access: Access, rest: Rest, kinds: Kinds) -> None:
        self._client = access.client
        self._read = access.objects
        self._rest = rest
        self._kinds = kinds
        self._trusted = self._disruption_marker()
        """The marker at the start or last restore. If it has changed, caches may be stale."""
        self._last_written: list[bytes] = []

    def save(self) -> Objects:
        """Return all objects, once the control plane is at rest or after `SAVE_S`."""
        self._kinds.discover()
        with suppress(WaitTimeout):
            self._rest.wait(SAVE_S)
        return self._read()

    def restore(self, saved: Objects) -> None:
        """Make the saved objects the only ones.

        Raises:
            WaitTimeout: another program creates objects again and again.
        """
        history, found = self._disruption_marker(), self._read()
        # Watches are broken for a while after a fault. The garbage collector remembers deleted
        # owners, and would delete what they own after their return.
        trusted = history == self._trusted and not has_deleted(saved, found)
        paused = any(
            (each["name"], each["state"]) == (CONTROLLER_MANAGER.name, "paused")
            for each in self._client.status()["services"]
        )
        if paused or not trusted or not self._converge(saved, looks_max=BUSY_POLLS):
            self._restore_without_controllers(saved)
        self._trusted = history
        self._kinds.discover()
        self._write(newer_events(saved, self._read()))

    def _restore_without_controllers(self, saved: Objects) -> None:
        with self._kinds.without_controllers():
            if not self._converge(saved, writes_max=WRITES_MAX):
                names = ", ".join(key.decode(errors="replace") for key in self._last_written[:5])
                raise WaitTimeout(
                    f"objects are still changing after {REST_S:g} s: a program is recreating them,"
                    f" or the API server is not responding; last restored: {names or 'nothing'}",
                    hint=Hint(
                        "stop your controller before restore; ", command("logs", "apiserver")
                    ),
                )

    def _converge(self, saved: Objects, *, looks_max: float = inf, writes_max: float = inf) -> bool:
        """Write the saved objects until they stay unchanged; False = not within the limits."""
        deadline, writes = time.monotonic() + REST_S, Counter[bytes]()
        looks, clean, at_rest, self._last_written = 0, 0, False, []
        while True:
            changes = {
                key: value
                for key, value in changes_to(saved, self._read()).items()
                if value is None or writes[key] < writes_max
            }
            self._write(changes)
            writes.update(changes.keys())
            self._last_written = [*changes] or self._last_written
            clean = clean + 1 if at_rest and not changes else 0
            if clean == 2:
                return True
            if not clean and (looks >= looks_max or time.monotonic() > deadline):
                return False
            if looks:
                time.sleep(POLL_S)
            looks, at_rest = looks + 1, not self._rest.work(self._rest.revisions())

    def _disruption_marker(self) -> tuple[object, ...]:
        """A value that changes when the cluster has a fault, or the API server restarts."""
        status = self._client.status()
        servers = [each for each in status["services"] if each["name"] == APISERVER.name]
        pids = [each["pid"] for each in status["nodes"]] + [each["pid"] for each in servers]
        return status["term"], status["leaderless_ms"], status["fault_hits"], pids

    def _write(self, changes: Changes) -> None:
        for batch in batches(changes):
            put = {key: value for key, value in batch.items() if value is not None}
            KeyValues(self._client).txn(put=put, delete=batch.keys() - put.keys())

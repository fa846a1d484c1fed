"""Follows the objects of Kubernetes during one run, by one watch of etcd."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from threading import Lock, Thread
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.tools.api.kv import KeyValues
from conclave.tools.drill.plan.hiding import Secrets
from conclave.tools.drill.run.cluster_secrets import SECRETS, secrets_in
from conclave.tools.explore.backend.kube.writes import Write
from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored, read_stored
from conclave.tools.kube.rest.access import OBJECTS

NEAR_DAYS: Final = 2
HISTORY_MAX: Final = 20_000
"""Creations, deletions and writes that are kept."""


class Store:
    """The objects from now on, until `close`."""

    def __init__(self, client: ClusterClient) -> None:
        self._kv = kv = KeyValues(client)
        # Changes after this revision may be in the first read too. They are then applied twice.
        self._watcher = kv.watch(prefix=OBJECTS, since=kv.revision())
        first = kv.get_prefix(OBJECTS)
        self._seen = {_for_secrets(key, value) for key, value in first.items()}
        """The key of each object so far, and each version of each Secret."""
        read = ((key, _object_in(value)) for key, value in first.items())
        self._present = {key: stored for key, stored in read if stored}
        self._created = deque[Stored](maxlen=HISTORY_MAX)
        self._deleted = deque[Stored](maxlen=HISTORY_MAX)
        self._before = tuple(self._present.values())
        self._writes = deque[Write](maxlen=HISTORY_MAX)
        """Since the beginning of the current step."""
        self._snapshot: Snapshot | None = None
        self._error: ClusterError | None = None
        self._lock = Lock()
        Thread(target=self._follow, daemon=True).start()

    def close(self) -> None:
        """End the watch. That takes a moment, for which the next run need not wait."""
        Thread(target=self._watcher.close, daemon=True).start()

    def snapshot(self) -> Snapshot:
        """Return the objects. It is the same value as long as none has changed.

        Raises:
            ClusterError: the watch has failed.
        """
        with self._lock:
            if self._error is not None:
                raise self._error
            if self._snapshot is None:
                self._snapshot = Snapshot(
                    present=tuple(self._present.values()),
                    deleted=tuple(self._deleted),
                    created=tuple(self._created),
                    days=_near_days(),
                    before=self._before,
                    dropped=[it.before for it in self._writes if it.before and not it.after],
                    revision=self._writes[-1].revision if self._writes else 0,
                )
            return self._snapshot

    def begin_step(self, before: Snapshot) -> None:
        """Let the history of later snapshots begin at this one."""
        with self._lock:
            self._before, self._snapshot = tuple(before.present), None
            while self._writes and self._writes[0].revision <= before.revision:
                self._writes.popleft()

    def writes(self) -> list[Write]:
        """Return the writes since the beginning of the current step."""
        with self._lock:
            return list(self._writes)

    def secrets(self) -> Secrets:
        """Return all values that Secrets have had."""
        with self._lock:
            return secrets_in(self._seen)

    def resync(self) -> None:
        """Write the objects that this run has created again, unchanged. Controllers get an event
        for each, as at their periodic resync.

        Raises:
            ClusterError: etcd has refused a write.
        """
        with self._lock:
            new = {each.uid for each in self._created}
            own = {
                key: it.text
                for key, it in self._present.items()
                if it.is_compared and it.uid in new
            }
        for key, text in own.items():
            self._kv.txn(when={key: text}, put={key: text})

    def _follow(self) -> None:
        try:
            while True:
                with suppress(WaitTimeout):
                    for change in self._watcher:
                        self._apply(change.key, change.value, change.revision)
                    return
        except ClusterError as error:
            self._error = error

    def _apply(self, key: bytes, value: bytes | None, revision: int) -> None:
        stored = _object_in(value) if value else None
        with self._lock:
            before = self._present.pop(key, None)
            if stored is not None:
                self._present[key] = stored
                self._seen.add(_for_secrets(key, value or b""))
                if before is None:
                    self._created.append(stored)
            elif before is not None:
                self._deleted.append(before)
            if stored or before:
                self._writes.append(Write(revision, before, stored))
                self._snapshot = None


def _for_secrets(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    return key, value if key.startswith(SECRETS) else b""


def _near_days() -> set[str]:
    today = datetime.now(UTC).date()
    return {str(today + timedelta(each)) for each in range(-NEAR_DAYS, NEAR_DAYS + 1)}


def _object_in(value: bytes) -> Stored | None:
    stored = read_stored(value)
    return None if stored is None or stored.is_never_compared else stored

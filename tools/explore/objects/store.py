"""The objects of Kubernetes during one run, and the writes that have led to them."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from datetime import date, timedelta
from threading import Lock
from typing import Final, NamedTuple

from conclave.tools.explore.objects.snapshot import Snapshot
from conclave.tools.explore.objects.stored import Stored, read_stored
from conclave.tools.scenario.run.cluster_secrets import DEFINITIONS, SECRETS, secrets_in
from conclave.tools.scenario.secret.hiding import Secrets

NEAR_DAYS: Final = 2
HISTORY_MAX: Final = 20_000
"""Creations, deletions and writes that are kept."""


class Write(NamedTuple):
    """A change in etcd. None stands for an object that does not exist."""

    revision: int
    before: Stored | None
    after: Stored | None


class Store:
    """A copy of etcd's keys and values from `first` on. Any thread may use it."""

    def __init__(self, first: Mapping[bytes, bytes], today: date) -> None:
        self._days = {str(today + timedelta(it)) for it in range(-NEAR_DAYS, NEAR_DAYS + 1)}
        self._seen = {_for_secrets(key, value) for key, value in first.items()}
        """The key of each object so far, and each version of each Secret and definition."""
        read = ((key, read_stored(value)) for key, value in first.items())
        self._present = {key: stored for key, stored in read if stored}
        self._created = deque[Stored](maxlen=HISTORY_MAX)
        self._deleted = deque[Stored](maxlen=HISTORY_MAX)
        self._before = tuple(self._present.values())
        self._writes = deque[Write](maxlen=HISTORY_MAX)
        """Since the beginning of the current step."""
        self._first_conditions: dict[tuple[str, str], bool] = {}
        """By UID and type: whether a condition was true when the run first wrote it."""
        self._snapshot: Snapshot | None = None
        self.revision = 0
        """Of the last change that it has taken, of any key."""
        self._lock = Lock()

    def snapshot(self) -> Snapshot:
        """Return the objects. It is the same value as long as none has changed."""
        with self._lock:
            if self._snapshot is None:
                self._snapshot = Snapshot(
                    present=tuple(self._present.values()),
                    deleted=tuple(self._deleted),
                    created=tuple(self._created),
                    days=self._days,
                    before=self._before,
                    dropped=[it.before for it in self._writes if it.before and not it.after],
                    revision=self._writes[-1].revision if self._writes else 0,
                    raised={key for key, is_true in self._first_conditions.items() if is_true},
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

    def new_objects(self) -> dict[bytes, str]:
        """Return the keys and values of the compared objects that this run has created."""
        with self._lock:
            new = {each.uid for each in self._created}
            present = self._present.items()
            return {key: it.text for key, it in present if it.is_compared and it.uid in new}

    def apply(self, key: bytes, value: bytes | None, revision: int) -> None:
        """Take a change of etcd; None = a deletion."""
        stored = read_stored(value) if value else None
        with self._lock:
            self.revision = revision
            before = self._present.pop(key, None)
            if stored is not None:
                self._present[key] = stored
                self._seen.add(_for_secrets(key, value or b""))
                for name, is_true in () if stored.is_of_kubernetes else stored.conditions:
                    self._first_conditions.setdefault((stored.uid, name), is_true)
                if before is None:
                    self._created.append(stored)
            elif before is not None:
                self._deleted.append(before)
            if stored or before:
                self._writes.append(Write(revision, before, stored))
                self._snapshot = None


def _for_secrets(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    return key, value if key.startswith((SECRETS, DEFINITIONS)) else b""

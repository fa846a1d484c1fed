"""Saves the objects of Kubernetes, and brings them back while its controllers run.

Writing the old objects is not enough. A controller that has begun to create 500 pods goes on after
their replica set is gone. So a restore also waits until the controllers are *at rest*: the API
server's cache has all writes, and the work queues of the controller manager are empty.

1. Write the saved objects. Repeat until two polls in a row find rest and no difference.
2. If that takes more than a few seconds, or the controllers' caches may be stale: stop the
   controller manager, write until no difference is left, and start it again.

A new controller manager has no unfinished work, but its start costs two seconds of processor time.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from http import HTTPStatus
from math import inf
from pathlib import Path
from typing import Final

from conclave.cluster.model.errors import WaitTimeout
from conclave.node.client.connection import ClientError
from conclave.node.client.http import http_get
from conclave.tools.api.handle import Nodes
from conclave.tools.api.kube_objects import (
    OBJECTS,
    Changes,
    Objects,
    batches,
    changes_to,
    newer_events,
)
from conclave.tools.api.kv import KeyValues
from conclave.transport.tls.files import ClientFiles

API_SERVER: Final = "apiserver"
CONTROLLER_MANAGER: Final = "controller-manager"
HAS_PROCESS: Final = ("starting", "running", "paused")
BUSY_POLLS: Final = 15
"""A controller manager that still works after this many polls is restarted. That is two or three
seconds, and longer on a busy machine, where a restart takes longer too."""
REST_S: Final = 60.0
"""Time limit of `_converge`. The API server needs many seconds after an outage of the cluster."""
SAVE_S: Final = 20.0
POLL_S: Final = 0.05
ANSWER_S: Final = 5.0
WRITES_MAX: Final = 3
"""Limit of writes of one saved object while no controller runs. An object that changes again after
each write was saved in a passing state, like the running pod of a job."""
CONSISTENT_READ: Final = "/apis/apps/v1/replicasets?limit=1"
"""The API server answers this request only when its watch cache has all earlier writes."""
QUEUE_COUNTER: Final = re.compile(
    r"^workqueue_(adds_total|work_duration_seconds_count)\{.*\} (\S+)$", re.MULTILINE
)


class Restorer:
    """Saves and restores the objects of one control plane.

    Args:
        folder: holds the certificates and tokens of the control plane.
    """

    def __init__(self, cluster: Nodes, folder: Path) -> None:
        self._cluster = cluster
        self._tls = ClientFiles(cacert=str(folder / "ca.crt"))
        self._token = (folder / "admin.token").read_text()
        self._trusted = self._disruption_marker()
        """The marker at the start or last restore. If it has changed, caches may be stale."""
        self._last_written: list[bytes] = []

    def save(self) -> Objects:
        """Return all objects, once the controllers are at rest or after `SAVE_S`."""
        deadline, found = time.monotonic() + SAVE_S, self._read()
        while True:
            before, at_rest = found, self._is_at_rest()
            found = self._read()
            if (at_rest and not changes_to(before, found)) or time.monotonic() > deadline:
                return found

    def restore(self, saved: Objects) -> None:
        """Make the saved objects the only ones.

        Raises:
            WaitTimeout: another program creates objects again and again.
        """
        history, found = self._disruption_marker(), self._read()
        # Watches are broken for a while after a fault. The garbage collector remembers deleted
        # owners, and would delete what they own after their return.
        trusted = history == self._trusted and all(key in found for key in changes_to(saved, found))
        paused = CONTROLLER_MANAGER in self._ports("paused")
        if paused or not trusted or not self._converge(saved, looks_max=BUSY_POLLS):
            self._restore_without_controllers(saved)
        self._trusted = history
        self._write(newer_events(saved, self._read()))

    def _restore_without_controllers(self, saved: Objects) -> None:
        runs = CONTROLLER_MANAGER in self._ports(*HAS_PROCESS)
        if runs:
            self._cluster.stop(CONTROLLER_MANAGER, timeout=POLL_S)
        try:
            stays = self._converge(saved, writes_max=WRITES_MAX)
        finally:
            if runs:  # it does not become ready without an API server
                self._cluster.start(CONTROLLER_MANAGER, wait=API_SERVER in self._ports("running"))
        if not stays:
            names = ", ".join(key.decode(errors="replace") for key in self._last_written[:5])
            raise WaitTimeout(
                f"the objects are not at rest after {REST_S:g} s: a program creates them again, or "
                f"the API server does not answer; last restored: {names or 'nothing'}",
                hint="stop your controller before restore; conclave logs apiserver",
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
            looks, at_rest = looks + 1, self._is_at_rest()

    def _is_at_rest(self) -> bool:
        """Whether the API server has passed on all writes, and no controller has work. A program
        that does not run counts as at rest."""
        time.sleep(POLL_S)
        ports = self._ports(*HAS_PROCESS)
        server, manager = ports.get(API_SERVER), ports.get(CONTROLLER_MANAGER)
        try:
            if server:
                self._get(server, CONSISTENT_READ, {"Authorization": f"Bearer {self._token}"})
            return not manager or not has_work(self._get(manager, "/metrics", {}))
        except ClientError:
            return False

    def _disruption_marker(self) -> tuple[object, ...]:
        """A value that changes when the cluster has a fault, or the API server restarts."""
        status = self._cluster.client.status()
        servers = [each for each in status["services"] if each["name"] == API_SERVER]
        pids = [each["pid"] for each in status["nodes"]] + [each["pid"] for each in servers]
        return status["term"], status["leaderless_ms"], status["fault_hits"], pids

    def _ports(self, *states: str) -> dict[str, int]:
        """The ports of the services that are in one of these states, by name."""
        services = self._cluster.client.status()["services"]
        return {each["name"]: each["port"] for each in services if each["state"] in states}

    def _get(self, port: int, path: str, headers: dict[str, str]) -> str:
        server = f"https://127.0.0.1:{port}"
        status, body = http_get(server, path, self._tls, ANSWER_S, headers=headers)
        if status != HTTPStatus.OK:
            raise ClientError(f"{path}: status {status}")
        return body.decode()

    def _read(self) -> Objects:
        return KeyValues(self._cluster.client).get_prefix(OBJECTS)

    def _write(self, changes: Changes) -> None:
        for batch in batches(changes):
            put = {key: value for key, value in batch.items() if value is not None}
            KeyValues(self._cluster.client).txn(put=put, delete=batch.keys() - put.keys())


def has_work(metrics: str) -> bool:
    """Return whether the controllers have taken more items into their queues than they have
    finished, by the metrics of the controller manager."""
    totals = Counter[str]()
    for name, value in QUEUE_COUNTER.findall(metrics):
        totals[name] += round(float(value))
    return totals["adds_total"] != totals["work_duration_seconds_count"]

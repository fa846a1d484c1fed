"""Sends the warning events of fake nodes to Kubernetes, where `kubectl describe` shows them."""

from __future__ import annotations

import traceback
from collections.abc import Callable
from datetime import UTC, datetime
from hashlib import sha256
from http import HTTPStatus
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import KubeError, Refused
from conclave.tools.kube.fake_nodes.node import timestamp

REMEMBERED_MAX: Final = 10_000
MESSAGE_LENGTH_MAX: Final = 1_024
API_VERSIONS: Final = {
    **dict.fromkeys(
        ("Namespace", "Node", "Pod", "PersistentVolume", "PersistentVolumeClaim"), "v1"
    ),
    **dict.fromkeys(("Deployment", "StatefulSet", "DaemonSet"), "apps/v1"),
    **dict.fromkeys(("Job", "CronJob"), "batch/v1"),
    "APIService": "apiregistration.k8s.io/v1",
}
"""The API version of each kind of object that fake nodes read."""


class Events:
    """Sends each warning once.

    Args:
        on_failure: called with the error of a failed request. Other modules call it too.
    """

    def __init__(self, client: KubeClient, on_failure: Callable[[KubeError], None]) -> None:
        self.on_failure = on_failure
        self._client = client
        self._sent: dict[str, None] = {}
        """Names of events, oldest first."""

    async def warn(self, kind: str, thing: Document, reason: str, message: str) -> bool:
        """Send a warning about an object; returns whether it is new. A failure is not raised."""
        about = {key: thing["metadata"].get(key, "") for key in ("namespace", "name", "uid")}
        digest = sha256(repr((about, reason, message)).encode()).hexdigest()
        name = f"{about['name'][:200].rstrip('.-')}.{digest[:16]}"
        if name in self._sent:
            return False
        now = timestamp(datetime.now(UTC))
        event = {
            "metadata": {"name": name},
            "involvedObject": {"apiVersion": API_VERSIONS[kind], "kind": kind, **about},
            "type": "Warning",
            "reason": reason,
            "message": message[:MESSAGE_LENGTH_MAX],
            "source": {"component": "fake-nodes"},
            "count": 1,
            "firstTimestamp": now,
            "lastTimestamp": now,
        }
        path = f"/api/v1/namespaces/{about['namespace'] or 'default'}/events"
        try:
            await self._client.create(path, event)
        except KubeError as error:
            if not (isinstance(error, Refused) and error.status == HTTPStatus.CONFLICT):
                self.on_failure(error)
                return True
        self._sent[name] = None
        if len(self._sent) > REMEMBERED_MAX:
            del self._sent[next(iter(self._sent))]
        return True

    async def unreadable(self, kind: str, thing: Document, error: Exception) -> None:
        """Report an exception that an object has caused. The log gets its traceback."""
        message = f"fake nodes cannot read this object: {type(error).__name__}: {error}"
        if await self.warn(kind, thing, "Unreadable", message):
            traceback.print_exception(error)

"""The other client of the fault `conflict`. It uses the API server, as any controller does."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import closing
from http import HTTPStatus
from pathlib import Path
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.records import is_change
from conclave.tools.explore.objects.fields import stored_fields
from conclave.tools.explore.objects.store import Store
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.kube.client import MERGE, KubeClient
from conclave.tools.kube.errors import Refused
from conclave.tools.kube.kubeconfig import load_kubeconfig

NAME: Final = "conclave.test/other-client"
ATTEMPTS: Final = 20


class OtherFinalizer:
    """A finalizer on the object at a path. Methods raise `ClusterError`."""

    def __init__(self, client: ClusterClient, kubeconfig: Path, path: str) -> None:
        self._server = load_kubeconfig(kubeconfig)
        self._path = path
        self._store = Store(client)

    def add(self) -> str:
        """Add it, and return why the API server has refused that; "" = it has not."""
        try:
            asyncio.run(self._write([NAME]))
        except Refused as error:
            return error.message
        return ""

    def removed_by(self, records: Sequence[Record]) -> Record | None:
        """Return the request that has removed it. A step may do that too, and has no record."""
        writes = self._store.writes()
        revisions = {it.revision for it in writes if _has(it.before) and not _has(it.after)}
        return next((it for it in records if is_change(it) and it.revision in revisions), None)

    def remove(self) -> None:
        """Remove it, if the object still has it."""
        if any(map(_has, self._store.snapshot().present)):
            asyncio.run(self._write([]))

    def close(self) -> None:
        """Stop following the object."""
        self._store.close()

    async def _write(self, own: list[str]) -> None:
        with closing(KubeClient(self._server)) as api:
            for left in reversed(range(ATTEMPTS)):
                found = (await api.get(self._path))["metadata"]
                others = [each for each in found.get("finalizers", ()) if each != NAME]
                metadata = {"resourceVersion": found["resourceVersion"], "finalizers": others + own}
                try:
                    await api.patch(self._path, {"metadata": metadata}, MERGE)
                    return
                except Refused as error:
                    if error.status != HTTPStatus.CONFLICT or not left:
                        raise


def _has(stored: Stored | None) -> bool:
    if stored is None or NAME not in stored.text:
        return False
    return NAME in stored_fields(stored.kind, stored.text).get("metadata.finalizers", "")

"""A restore of keys for the management socket. It runs in the supervisor's worker."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import closing
from typing import Any

from conclave.cluster.client.etcd_access import as_owner
from conclave.cluster.model.restored_keys import RestoredKeys
from conclave.cluster.operations.keys.request import Request
from conclave.cluster.operations.keys.restore import KeyRestore, check_permitted


def restore_keys(order: Mapping[str, Any]) -> RestoredKeys:
    """Plan and apply the order of `KeyCommands`. Raises like `KeyRestore`."""
    status, login = order["status"], tuple(order["login"]) if order["login"] else None
    check_permitted(status)
    key = bytes.fromhex(order["key"])
    request = Request(key=key, connection=("-c", status["cluster"]), **order["request"])
    with (
        as_owner("read the keys", status, order["token"], login) as client,
        closing(KeyRestore(client, request, status, order["at"])) as restore,
    ):
        planned = restore.make_plan()
        return planned if order["dry_run"] else restore.apply()

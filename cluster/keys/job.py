"""Turns the parameters of `kv.restore` into a `KeyRestore`, and runs it."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import replace
from typing import Final

import msgspec

from conclave.cluster.client.etcd_access import serving_endpoints
from conclave.cluster.client.interruption import add_response
from conclave.cluster.client.permission import check_unconfined
from conclave.cluster.keys.backup_choice import state_for
from conclave.cluster.keys.objects import deletion
from conclave.cluster.keys.objects.selected import selection_for
from conclave.cluster.keys.request import Connection, Request, request_of
from conclave.cluster.keys.restore import KeyRestore
from conclave.cluster.keys.sources import History
from conclave.cluster.methods.data import RestoreKeys
from conclave.cluster.model.errors import ClusterError, Conflict, Interrupted
from conclave.cluster.model.external import check_quorum
from conclave.cluster.model.restored_keys import ListedKey, RestoredKeys, RevisionAt
from conclave.cluster.operations.access import Access
from conclave.cluster.settings.tls import files_of
from conclave.node.client.etcd_client import EtcdClient
from conclave.transport.tls import ClientFiles

UNDONE: Final = "no key was restored"


def run(
    access: Access,
    params: RestoreKeys,
    at: RevisionAt | None,
    uninterrupted: Callable[[], AbstractContextManager[object]],
) -> RestoredKeys:
    """Make the plan, and apply it unless this is a dry run. Raises like `KeyRestore`."""
    status = access.status
    check_unconfined(status, "kv restore")
    if status is not None:
        check_quorum(status, "kv restore")
    if params.tmpdir:
        tempfile.tempdir = params.tmpdir
    request = request_of(params, _options_for_hints(access, params))
    if at:
        request = msgspec.structs.replace(request, revision=at["revision"])
    endpoints = serving_endpoints(status) if status else access.endpoints
    with ExitStack() as stack:
        trusted = _trusted_client(_as_asked(access, params), endpoints, request)
        client, warnings = stack.enter_context(trusted)
        try:
            history, notes = History(client, request), []
            if params.seeks_deletion and not params.snapshot:
                selection_for(history, request).check_present()  # before a search for its end
                backups = status and deletion.own_backups(request, status["cluster"], access.data)
                found = deletion.in_cluster(history, request, backups or None)
                params = msgspec.structs.replace(params, revision=found.revision)
                request = msgspec.structs.replace(request, revision=found.revision)
                notes, warnings = found.notes, [*warnings, *found.warnings]
            state = state_for(params, at, history, status)
            restore = KeyRestore(client, request, status, at, warnings, state, notes)
            plan = stack.enter_context(closing(restore)).make_plan()
        except (KeyboardInterrupt, SystemExit) as interruption:
            add_response(interruption, {"error": Interrupted().document()})
            raise
        if params.list_to:
            _write_list(restore.planned_keys(), params.list_to)
        if params.dry_run:
            return plan
        return restore.apply(uninterrupted)


@contextmanager
def _trusted_client(
    access: Access, endpoints: Sequence[str], request: Request
) -> Iterator[tuple[EtcdClient, list[str]]]:
    """A client, and warnings. A restore would give the altered history of one member to all."""
    with access.logged_in(endpoints) as client:
        if access.status and access.status["engine"] != "etcd":  # nodes compare their own states
            yield client, []
            return
    from conclave.cluster.backups.snapshots.trust import trusted  # few clusters need it

    found = trusted(access, endpoints, client.token, UNDONE)
    if found.dispute and not request.snapshot:
        raise Conflict(
            f"{UNDONE}: {found.dispute}",
            hint="start the missing members, or take the keys from a backup with --from",
        )
    with access.open(found.endpoints, client.token) as client:
        yield client, [*found.avoided, *filter(None, [found.doubts[found.endpoints[0]]])]


def _as_asked(access: Access, params: RestoreKeys) -> Access:
    """A certificate names a user, whose rights then replace those of the supervisor."""
    own = (files_of(access.status) if access.status else None) or ClientFiles()
    cert, key = (params.cert, params.cert_key or "") if params.cert else (own.cert, own.key)
    timeout_ms = params.request_timeout_ms
    return replace(
        access,
        token="" if params.cert else access.token,
        cluster_login=None if params.cert else access.cluster_login,
        tls=ClientFiles(cacert=params.cacert or own.cacert, cert=cert, key=key),
        timeout_s=access.timeout_s if timeout_ms is None else timeout_ms / 1e3,
    )


def _options_for_hints(access: Access, params: RestoreKeys) -> Connection:
    """The options with which a command reaches the same members as the same user."""
    options = {
        "c": access.status and access.status["cluster"],
        "endpoints": ",".join(access.endpoints),
        "user": access.login and access.login[0],
        "cacert": params.cacert,
        "cert": params.cert,
        "key": params.cert_key,
    }
    return tuple((name, str(value)) for name, value in options.items() if value)


def _write_list(keys: Iterable[ListedKey], path: str) -> None:
    try:
        with open(path, "xb") as file:
            file.writelines(msgspec.json.encode(key) + b"\n" for key in keys)
    except OSError as error:
        raise ClusterError(f"cannot write the list of keys to {path}: {error.strerror}") from error

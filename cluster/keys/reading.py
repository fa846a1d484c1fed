"""Reads keys as they were, from the sources of a restore: `conclave kv get --at` and `--from`."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterable
from math import inf
from operator import attrgetter
from pathlib import Path
from tempfile import gettempdir
from typing import Final, NamedTuple

from conclave.cluster.backups.state import State, build
from conclave.cluster.client.confirmation import read_confirmed
from conclave.cluster.client.etcd_access import serving_endpoints
from conclave.cluster.keys import backup_choice
from conclave.cluster.keys.request import Request
from conclave.cluster.keys.sources import Compacted, History, Snapshot
from conclave.cluster.methods.data import FromSource, OnKeys
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.restored_keys import PastKey, PastKeys, RevisionAt
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import kv_pb2, rpc

SORT_FIELDS: Final = ("key", "version", "create_revision", "mod_revision", "value")
"""By the number of a `sort_target`."""
DOCUMENT_BYTES_MAX: Final = 8 << 20
"""The keys and values in a response of the management socket."""


class Past(NamedTuple):
    """Keys, and where they are from."""

    response: rpc.RangeResponse
    """Its header has the revision of the keys. That of a snapshot has no IDs."""
    snapshot: str | None
    at: RevisionAt | None
    warnings: list[str]

    def document(self) -> PastKeys:
        kvs, size = list[PastKey](), 0
        for each in self.response.kvs:
            if (size := size + each.ByteSize()) > DOCUMENT_BYTES_MAX and kvs:
                break
            kvs.append(
                {
                    "key_base64": b64encode(each.key).decode(),
                    "value_base64": b64encode(each.value).decode(),
                    "create_revision": each.create_revision,
                    "mod_revision": each.mod_revision,
                    "version": each.version,
                }
            )
        return {
            "revision": self.response.header.revision,
            "snapshot": self.snapshot,
            "at": self.at,
            "kvs": kvs,
            "count": self.response.count,
            "more": len(kvs) < self.response.count,
            "warnings": self.warnings,
        }


def range_of(params: OnKeys) -> rpc.RangeRequest:
    """Raises `BadRequest`, as `checked_key` does."""
    key, range_end = Request(key=params.checked_key(), prefix=params.prefix).range
    return rpc.RangeRequest(key=key, range_end=range_end)


def read(
    access: Access, source: FromSource, at: RevisionAt | None, asked: rpc.RangeRequest, cluster: str
) -> Past:
    """`at` is as for `state_for`. `cluster` is the name for `latest`, if there is no supervisor."""
    request = Request(
        key=asked.key,
        revision=at["revision"] if at else source.revision or 0,
        snapshot=source.snapshot or "",
        skip_hash_check=source.skip_hash_check,
    )
    status, state = access.status, None
    if source.snapshot:
        if wanted := backup_choice.named_state(source):
            name, data = (status["cluster"], access.data) if status else (cluster, None)
            state = build(wanted, name, data, Path(gettempdir()))
        return _from_snapshot(request, state, asked)
    if status is None:
        raise BadRequest("a time needs a cluster or a snapshot", hint="use --rev N, or add --from")
    with access.logged_in(serving_endpoints(status)) as client:
        history = History(client, request)
        if state := backup_choice.state_for(source, at, history, status):
            return _from_snapshot(request, state, asked)
        if history.is_compacted(request.revision):
            error = Compacted(request.revision)
            error.advice = Hint("add --from SNAPSHOT, or choose a later time")
            raise error
        asked.revision = request.revision
        response, warnings = read_confirmed(status, client, EtcdClient.range, asked)
    response.header.revision = request.revision or response.header.revision
    return Past(response, None, at, list(warnings))


def _from_snapshot(request: Request, state: State | None, asked: rpc.RangeRequest) -> Past:
    snapshot = Snapshot(request, state.snapshot if state else None)
    found = snapshot.between(asked.key, asked.range_end, snapshot.newest)
    response = _response(asked, found)
    response.header.revision = snapshot.newest
    if state is None:
        return Past(response, request.snapshot, None, snapshot.warnings)
    return Past(response, backup_choice.source_name(state), state.at, state.warnings)


def _response(asked: rpc.RangeRequest, found: Iterable[kv_pb2.KeyValue]) -> rpc.RangeResponse:
    """As a server would respond: `count` ignores the filters and the limit."""
    is_sorted = asked.sort_target != asked.KEY or asked.sort_order == asked.DESCEND
    limit, count, kvs = asked.limit or inf, 0, list[kv_pb2.KeyValue]()
    for each in found:
        count += 1
        is_wanted = (
            asked.min_mod_revision <= each.mod_revision <= (asked.max_mod_revision or inf)
            and asked.min_create_revision <= each.create_revision
            and each.create_revision <= (asked.max_create_revision or inf)
        )
        if is_wanted and not asked.count_only and (is_sorted or len(kvs) <= limit):
            keeps_value = not asked.keys_only or asked.sort_target == asked.VALUE
            kvs.append(each if keeps_value else _without_value(each))
    if is_sorted:
        by = attrgetter(SORT_FIELDS[asked.sort_target])
        kvs.sort(key=by, reverse=asked.sort_order == asked.DESCEND)
    shown = kvs[: asked.limit or None]
    shown = list(map(_without_value, shown)) if asked.keys_only else shown
    return rpc.RangeResponse(kvs=shown, count=count, more=len(kvs) > limit)


def _without_value(pair: kv_pb2.KeyValue) -> kv_pb2.KeyValue:
    """A copy, because a message keeps the memory of a cleared field."""
    return kv_pb2.KeyValue(**{f.name: it for f, it in pair.ListFields() if f.name != "value"})

"""`conclave kv get --at` and `--from`: reads keys as they were."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import nullcontext
from typing import Any

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.entry.operations import Operations
from conclave.cluster.methods.data import FromSource
from conclave.cluster.methods.method import parse_params
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.operations.access import Access
from conclave.node.proto import rpc
from conclave.tools.cli.backup.access import accessing
from conclave.tools.cli.backup.source import check_time, snapshot_param, state_params
from conclave.tools.cli.framework.chosen_cluster import chosen_name
from conclave.tools.cli.framework.session import Session
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.view.restore_view import time_line


def read_past(
    session: Session, options: Mapping[str, Any], request: Mapping[str, Any]
) -> tuple[rpc.RangeResponse, dict[str, Any]]:
    """The response, and the fields that name its source in JSON. A snapshot needs no cluster."""
    check_time(options)
    if options["endpoints"] and (options["snapshot"] or options["history"] is not None):
        flag = "--from" if options["snapshot"] else "--history"
        raise BadRequest(f"{flag} and --endpoints are mutually exclusive", hint="omit --endpoints")
    given = state_params({**options, "rev": options["rev"] or None})
    given |= {"snapshot": snapshot_param(options), "skip_hash_check": options["skip_hash_check"]}
    source = parse_params("kv get", given, FromSource)
    with (
        nullcontext(Access()) if source.snapshot else accessing(session, options) as access,
        Operations(ClusterClient(chosen_name(session))) as operations,
        WorkBar("reading the keys", shown=session.draws),
    ):
        past = operations.read_keys(access, source, rpc.RangeRequest(**request))
    session.warn(past.warnings)
    if past.at:
        session.note(time_line(past.at))
    return past.response, {"snapshot": past.snapshot, "at": past.at, "warnings": past.warnings}

"""Turns the options of `conclave snapshot save` into the member that gives the snapshot."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from conclave.cluster.client.permission import client_for
from conclave.cluster.model.hints import AS_ROOT
from conclave.cluster.operations.backups.newest import Newest, Stalled, newest
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.tools.cli.framework.chosen_cluster import status_after_election
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.options.connection import connected, load_token, status_command
from conclave.tools.cli.options.tls_options import destination


@contextmanager
def chosen_member(session: Session, options: Mapping[str, Any]) -> Iterator[Newest]:
    """The most current member among `--endpoints`, or else of the chosen cluster.

    Raises:
        Failure: as `connected`.
    """
    timeout_s = options["timeout"] / 1_000
    if not options["endpoints"]:
        status_after_election(session, timeout_s)
    endpoints, tls, status = destination(session, options)
    with connected(session, options) as any_member:
        token = any_member.token or load_token(session, options)

        def connect(endpoint: str) -> EtcdClient:
            return client_for(status, [endpoint], timeout_s=timeout_s, tls=tls, token=token)

        try:
            with newest(status["endpoints"] if status else endpoints, connect, status) as member:
                yield member
        except CallFailed as error:
            if not error.text.endswith("permission denied"):  # etcd 3.5 has no status for it
                raise
            cause, data = "a snapshot requires the role root", {"grpc_status": error.status}
            raise Failure(error.text, cause=cause, hint=AS_ROOT, data=data) from error
        except Stalled as error:
            error.hint = f"{status_command(options)}, or rerun the command with a longer --timeout"
            raise

"""Turns the connection options into the `Access` of a job that runs in this process."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.hints import AS_ROOT, Hint, again, either
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import CallFailed
from conclave.tools.cli.framework.chosen_cluster import connect, status_after_election
from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.options.connection import explaining_calls, status_command
from conclave.tools.cli.options.tls_options import destination
from conclave.tools.cli.options.user_options import read_login


@contextmanager
def accessing(session: Session, options: Mapping[str, Any]) -> Iterator[Access]:
    """The access to `--endpoints`, or else to the chosen cluster.

    Raises:
        Failure: a request of the block has failed.
    """
    timeout_s = options["timeout"] / 1_000
    if not options["endpoints"]:
        status_after_election(session, timeout_s)
    endpoints, tls, status = destination(session, options)
    access = Access(status, login=read_login(options), tls=tls, timeout_s=timeout_s)
    if status is None:
        access = replace(access, endpoints=endpoints)
    elif access.login is None:
        token, login = connect(session).credentials()
        access = replace(access, token=token, cluster_login=login)
    with explaining_calls(options, endpoints, status):
        yield access


@contextmanager
def accessing_snapshot(session: Session, options: Mapping[str, Any]) -> Iterator[Access]:
    """As `accessing`, with the reasons for which a snapshot may fail."""
    with accessing(session, options) as access:
        try:
            yield access
        except CallFailed as error:
            if not error.text.endswith("permission denied"):  # etcd 3.5 has no status for it
                raise
            cause, data = "a snapshot requires the role root", {"grpc_status": error.status}
            raise Failure(error.text, cause=cause, hint=AS_ROOT, data=data) from error
        except WaitTimeout as error:
            wait_longer = Hint(again(), ", with a longer --timeout")
            error.advice = either(status_command(options), wait_longer)
            raise

"""Turns the arguments of `conclave snapshot` into those of `cluster.operations.backups`."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from conclave.cluster.client.permission import client_for
from conclave.cluster.model.hints import AS_ROOT
from conclave.cluster.operations.backups.newest import Newest, Stalled, newest
from conclave.cluster.operations.backups.read import Input
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.tools.cli.framework.chosen_cluster import status_after_election
from conclave.tools.cli.framework.exit import Exit, Failure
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


def input_of(file: str) -> Input:
    """A path, or stdin for `-`.

    Raises:
        Failure: stdin is a terminal.
    """
    if file != "-" or (Path(file).is_file() and _stdin_is_empty()):  # `save -` can create ./-
        return Path(file)
    if sys.stdin.isatty():
        raise Failure(
            "cannot read a snapshot from a terminal",
            code=Exit.USAGE,
            hint="name a file, or pipe the snapshot into the command",
        )
    return sys.stdin.buffer


def _stdin_is_empty() -> bool:
    return sys.stdin.isatty() or not sys.stdin.buffer.peek(1)  # type: ignore[union-attr]

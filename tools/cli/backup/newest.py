"""Chooses the member of which `conclave snapshot save` takes a snapshot.

A member that serves a linearizable read has every acknowledged write, so the first such member is
taken. Without a quorum there is none. The highest revision then decides. For a cluster of
conclave's, the stores count too: a stopped node may be ahead, and a log ahead of its node.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from conclave.cluster.client.permission import client_for
from conclave.cluster.host.log_file import size_of
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import USER_NAME_EMPTY, ClusterError
from conclave.cluster.model.node_choice import serving_first
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient, Unreachable
from conclave.node.proto import rpc
from conclave.tools.cli.framework.chosen_cluster import status_after_election
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.options.connection import connected, load_token, status_command
from conclave.tools.cli.options.tls_options import destination
from conclave.tools.settings.quantity import format_bytes
from conclave.transport.grpc import Status

SNAPSHOT_BYTES_MIN = 1 << 20


class Newest(NamedTuple):
    """The chosen member, and the bytes of its snapshot."""

    node: str
    has_quorum: bool
    pieces: Iterable[bytes]


@contextmanager
def newest(session: Session, options: Mapping[str, Any]) -> Iterator[Newest]:
    """Choose among `--endpoints`, or else among the nodes of the chosen cluster.

    Raises:
        Failure: as `connected`.
    """
    timeout_s = options["timeout"] / 1_000
    if not options["endpoints"]:
        status_after_election(session, timeout_s)
    endpoints, tls, status = destination(session, options)
    nodes = {node["client"]: node for node in status["nodes"]} if status else {}
    if status is not None:
        by_lag = sorted(endpoints, key=lambda at: (at in nodes and nodes[at]["lag"]) or 0)
        endpoints = serving_first(status, by_lag)
    with connected(session, options) as any_member:
        token = any_member.token or load_token(session, options)

        def connect(endpoint: str) -> EtcdClient:
            return client_for(status, [endpoint], timeout_s=timeout_s, tls=tls, token=token)

        running = [at for at in endpoints if at not in nodes or nodes[at]["state"] == "running"]
        chosen, revision, has_quorum = _most_current(running, connect)
        if status and not has_quorum and (stored := _newer_store(status, revision)):
            yield stored
            return
        chosen = chosen or endpoints[0]  # its error explains the failure
        with connect(chosen) as client:
            name = nodes[chosen]["name"] if chosen in nodes else chosen
            try:
                yield Newest(name, has_quorum, client.snapshot())
            except CallFailed as error:
                if error.status == Status.DEADLINE_EXCEEDED:
                    raise _stalled(name, error, options) from error
                raise
            except Unreachable as error:
                if status and status["engine"] == "conclave":
                    _check_space(Path(status["directory"], name), error)
                raise


def _stalled(name: str, error: CallFailed, options: Mapping[str, Any]) -> Failure:
    """Explain a timeout. A snapshot needs neither a leader nor a quorum."""
    return Failure(
        error.text,
        code=Exit.TIMED_OUT,
        cause=f"{name} has sent nothing for {options['timeout'] / 1_000:g} s: it is paused or "
        "overloaded, or its disk or its network is stalled",
        hint=f"{status_command(options)}, or rerun the command with a longer --timeout",
        data={"grpc_status": error.status},
    )


def _check_space(folder: Path, error: Unreachable) -> None:
    """Explain a lost connection, if the node had no room to build its snapshot."""
    with suppress(OSError):
        needed = SNAPSHOT_BYTES_MIN + sum(map(size_of, folder.glob("db/*")))
        if shutil.disk_usage(folder).free < needed:
            raise Failure(
                f"{folder.name} has not sent its snapshot: {error}",
                code=Exit.NOT_RUNNING,
                cause=f"the node builds it in {folder}, whose disk is nearly full",
                hint=f"free {format_bytes(needed)} there, then rerun the command",
            ) from error


def _most_current(
    endpoints: Iterable[str], connect: Callable[[str], EtcdClient]
) -> tuple[str, int, bool]:
    """Return an endpoint, its revision, and whether a quorum has confirmed it; "" = none serves."""
    best, highest = "", 0
    for endpoint in endpoints:
        with suppress(ClientError), connect(endpoint) as client:
            member = client.status()
            if member.isLearner:
                continue  # it refuses to send a snapshot
            if member.leader and _is_confirmed(client):
                return endpoint, member.header.revision, True
            if member.header.revision > highest:
                best, highest = endpoint, member.header.revision
    return best, highest, False


def _is_confirmed(client: EtcdClient) -> bool:
    """Whether a member serves a linearizable read. etcd checks the user after the quorum.

    Raises:
        CallFailed: its data is corrupt.
    """
    try:
        client.range(rpc.RangeRequest(key=b"health", count_only=True))
    except CallFailed as error:
        if error.status == Status.DATA_LOSS:
            raise
        return error.status == Status.PERMISSION_DENIED or error.text.endswith(USER_NAME_EMPTY)
    except ClientError:
        return False
    return True


def _newer_store(status: StatusDocument, revision: int) -> Newest | None:
    """The store that a recovery would take, if it is readable and has a higher revision."""
    # Imported here: most backups have a quorum.
    from conclave.cluster.operations.stores.prepare import source_in
    from conclave.cluster.operations.stores.site import Site

    with suppress(ClusterError):
        site = Site(Path(status["directory"]), status)
        with site.explaining():
            source = source_in(site, site.paths.data)
        if source.summary.revision > revision and (revision or status["state"] != "READY"):
            return Newest(Path(source.name).name, False, source.snapshot.pieces())
    return None

"""Chooses the member that gives a snapshot.

The members of a real etcd are compared first (`trust`).

A voter that serves a linearizable read has every acknowledged write, so the first such member is
taken. Without a quorum there is none. The highest revision then decides, also among learners. For a
cluster of conclave's, the stores count too: a stopped node may be ahead, and a log ahead of its
node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import USER_NAME_EMPTY, ClusterError, Conflict, WaitTimeout
from conclave.cluster.model.external import expected_cluster_id, replaced_hint
from conclave.cluster.model.hints import command
from conclave.cluster.model.node_choice import serving_first
from conclave.cluster.observe.agreement import NO_MAJORITY
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.client.token import REJECTED
from conclave.transport.grpc import Status

NO_QUORUM: Final = "there is no quorum, so the snapshot may lack acknowledged writes"
OF_LEARNER: Final = "the member is a learner, so the snapshot may lack acknowledged writes"
Connect = Callable[[str], EtcdClient]
"""Returns a client of one endpoint."""


class Newest(NamedTuple):
    """The chosen member, and the bytes of its snapshot."""

    node: str
    doubt: str
    """Why it may lack acknowledged writes, or is disputed; "" = a quorum has confirmed it."""
    pieces: Iterable[bytes]
    warnings: tuple[str, ...] = ()
    """The members that were avoided, and why the data of this one may be wrong."""
    suspects: tuple[str, ...] = ()
    """The members that were found in conflict with others."""


@contextmanager
def newest(access: Access, *, stores: bool = True) -> Iterator[Newest]:
    """Choose among the members. Without `stores`, no node's files are read.

    Raises:
        Conflict: each member differs from the majority, or has the CORRUPT alarm.
        ClientError: the chosen member has failed.
        WaitTimeout: it sends nothing. A snapshot needs neither a leader nor a quorum.
    """
    status = access.status
    endpoints = serving_first(status, status["endpoints"]) if status else access.endpoints
    with access.logged_in(endpoints) as any_member:
        token = any_member.token

    def connect(endpoint: str) -> EtcdClient:
        return access.open([endpoint], token)

    listed = sorted(status["nodes"] if status else (), key=lambda n: n.get("reachable", True))
    nodes = {node["client"]: node for node in listed}  # several may advertise one URL
    if status is not None:
        by_lag = sorted(endpoints, key=lambda at: (at in nodes and nodes[at]["lag"]) or 0)
        by_lag.sort(key=lambda at: at in nodes and nodes[at]["role"] == "learner")
        endpoints = serving_first(status, by_lag)
    avoided: list[str] = []
    doubts: dict[str, str] = {}
    dispute, suspects = "", list[str]()
    if status is None or status["engine"] == "etcd":  # conclave's nodes compare their own states
        from conclave.cluster.backups.snapshots.trust import trusted

        found = trusted(access, endpoints, token, "no snapshot was taken")
        endpoints, avoided, doubts, dispute, suspects = found
    running = [at for at in endpoints if at not in nodes or nodes[at]["state"] == "running"]
    chosen, revision, doubt = _most_current(running, connect)
    if stores and status and doubt and (stored := _newer_store(status, revision)):
        yield stored
        return
    chosen = chosen or endpoints[0]  # its error explains the failure
    name = nodes[chosen]["name"] if chosen in nodes else chosen
    unchecked = doubts.get(chosen, "")
    is_said = dispute or (doubt and unchecked.endswith(NO_MAJORITY))
    warnings = tuple(filter(None, [*avoided, "" if is_said else unchecked]))
    with connect(chosen) as client:
        try:
            if status:
                _check_cluster(client, chosen, status)
            yield Newest(name, dispute or doubt, client.snapshot(), warnings, tuple(suspects))
        except CallFailed as error:
            if error.status != Status.DEADLINE_EXCEEDED:
                raise
            cause = (
                f"{name} has sent nothing for {client.timeout_s:g} s: it is paused or overloaded, "
                "or its disk or its network is stalled"
            )
            data = {"cause": cause, "grpc_status": error.status}
            raise WaitTimeout(error.text, hint=command("status"), data=data) from error


def _check_cluster(client: EtcdClient, endpoint: str, status: StatusDocument) -> None:
    """Another cluster may have taken the endpoint since the supervisor's last poll."""
    expected = expected_cluster_id(status)
    if expected is not None and (found := client.status().header.cluster_id) != expected:
        text = f"{endpoint} belongs to a different cluster, {found:x}"
        raise Conflict(text, hint=replaced_hint(status["cluster"]))


def _most_current(endpoints: Iterable[str], connect: Connect) -> tuple[str, int, str]:
    """Return an endpoint, its revision, and the doubt about it; "" = no endpoint serves."""
    best, highest, only_learners = "", 0, True
    for endpoint in endpoints:
        with suppress(ClientError), connect(endpoint) as client:
            member = client.status()
            if member.leader and not member.isLearner and _is_confirmed(client):
                return endpoint, member.header.revision, ""
            only_learners &= member.isLearner
            if member.header.revision > highest:
                best, highest = endpoint, member.header.revision
    return best, highest, OF_LEARNER if best and only_learners else NO_QUORUM


def _is_confirmed(client: EtcdClient) -> bool:
    """Whether a member serves a linearizable read. etcd checks the user after the quorum.

    Raises:
        CallFailed: its data is corrupt.
    """
    try:
        client.linearizable_header()
    except CallFailed as error:
        if error.status == Status.DATA_LOSS:
            raise
        is_about_user = error.text.endswith((USER_NAME_EMPTY, REJECTED))
        return is_about_user or error.status == Status.PERMISSION_DENIED
    except ClientError:
        return False
    return True


def _newer_store(status: StatusDocument, revision: int) -> Newest | None:
    """The store that a recovery would take, if it is readable and has a higher revision."""
    # Imported here: most backups have a quorum.
    from conclave.cluster.stores.contents.site import Site
    from conclave.cluster.stores.contents.survey import source_in

    with suppress(ClusterError):
        site = Site(Path(status["directory"]), status)
        with site.explaining():
            source = source_in(site, site.paths.data)
        if source.summary.revision > revision and (revision or status["state"] != "READY"):
            return Newest(Path(source.name).name, NO_QUORUM, source.snapshot.pieces())
    return None

"""Connects a Python program to the members of a cluster through etcd's API.

The cluster's status names the serving members and the certificates. With the supervisor's token, a
program needs no etcd user. This is a separate module because importing the messages of that API
takes time.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

from conclave.cluster.client.permission import client_for
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import (
    USER_NAME_EMPTY,
    BadRequest,
    ClusterError,
    Degraded,
    OutcomeUnknown,
)
from conclave.cluster.model.external import ETCDCTL
from conclave.cluster.model.hints import AS_ROOT, Hint, command
from conclave.cluster.model.node_choice import endpoints_of, serving_first, without_objected
from conclave.cluster.settings.tls import files_of
from conclave.node.client.etcd_client import (
    AnswerLost,
    CallFailed,
    ClientError,
    EtcdClient,
)
from conclave.transport.grpc import Status

if TYPE_CHECKING:
    from conclave.cluster.client.client import ClusterClient

CALL_S = 5.0
UNANSWERED = (Status.DEADLINE_EXCEEDED, Status.UNAVAILABLE, Status.CANCELLED)
"""Errors that do not say whether the request had an effect, such as "request timed out"."""
REFUSALS: dict[str, Hint | str] = {
    USER_NAME_EMPTY: AS_ROOT,
    "permission denied": AS_ROOT,
    "invalid user ID or password": "check the user's name and password",
}
"""The end of etcd's error → the hint."""


def open_client(
    status: StatusDocument,
    endpoints: Sequence[str],
    *,
    token: str = "",
    timeout_s: float = CALL_S,
) -> EtcdClient:
    """A client of some members of the cluster with this status."""
    return client_for(status, endpoints, timeout_s=timeout_s, tls=files_of(status), token=token)


def connect(status: StatusDocument, token: str, timeout_s: float) -> EtcdClient:
    """Return a client of the running voters, the leader first.

    Raises:
        Degraded: no voter runs.
    """
    return open_client(status, serving_endpoints(status), token=token, timeout_s=timeout_s)


def connect_through(cluster: ClusterClient, status: StatusDocument, timeout_s: float) -> EtcdClient:
    """As `connect`, with the supervisor's rights. The token of an external etcd is renewed."""
    token, login = cluster.credentials()
    endpoints, tls = serving_endpoints(status), files_of(status)
    return client_for(status, endpoints, timeout_s=timeout_s, tls=tls, token=token, login=login)


@contextmanager
def failing_to(what: str) -> Iterator[None]:
    """Turn the errors of the requests of some maintenance into a `ClusterError`."""
    try:
        yield
    except ClientError as error:
        text = f"failed to {what}: {error}"
        if is_unanswered(error):
            raise Degraded(text, hint=command("health")) from error
        hints = (hint for end, hint in REFUSALS.items() if str(error).endswith(end))
        raise ClusterError(text, hint=next(hints, command("status"))) from error


def serving_endpoints(status: StatusDocument) -> list[str]:
    """The endpoints of the running voters, the leader's first unless it is cut off. Paused nodes
    would accept a connection and not answer.

    Raises:
        Degraded: no voter runs.
    """
    if capabilities_of(status).follows_members:  # an advertised URL may lead to another cluster
        return serving_first(status, endpoints_of(status))
    voters = [
        node for node in status["nodes"] if node["state"] == "running" and node["role"] != "learner"
    ]
    if not voters:
        raise Degraded("no node is serving clients", hint=command("start", "all"))
    voters.sort(key=lambda node: node["name"] != status["leader"])
    return serving_first(status, without_objected(status, [node["client"] for node in voters]))


@contextmanager
def cluster_errors(what: str, *, writes: bool = False) -> Iterator[None]:
    """Turn the errors of etcd's API into those of the Python API. `what` names the request.

    Raises:
        OutcomeUnknown: a write has no answer.
        Degraded: no member could answer.
        BadRequest: the request is invalid.
        ClusterError: the members refused it; data: `grpc_status`.
    """
    try:
        yield
    except ClientError as error:
        raise _to_cluster_error(what, error, writes) from error


def is_unanswered(error: BaseException | None) -> bool:
    """Whether a request was sent, and its error does not say whether it had an effect."""
    return isinstance(error, AnswerLost) or (
        isinstance(error, CallFailed) and error.status in UNANSWERED
    )


def _to_cluster_error(what: str, error: ClientError, writes: bool) -> ClusterError:
    text = f"{what}: {error}"
    if isinstance(error, CallFailed) and error.status not in UNANSWERED:
        data = {"grpc_status": int(error.status)}
        if error.text.endswith(USER_NAME_EMPTY):
            hint = f"this request has no etcd user; to allow it: {ETCDCTL} auth disable"
            return ClusterError(text, hint=hint, data=data)
        kind = BadRequest if error.status == Status.INVALID_ARGUMENT else ClusterError
        return kind(text, data=data)
    if writes and is_unanswered(error):
        return OutcomeUnknown(
            f"{text}; it may or may not have been committed", hint="read the key to find out"
        )
    return Degraded(text, hint=command("status"))

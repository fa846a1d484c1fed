"""The failures of requests to etcd, in the same words for gRPC and for the JSON gateway."""

from __future__ import annotations

from collections.abc import Sequence

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import USER_NAME_EMPTY, ClusterError
from conclave.cluster.model.hints import FREE_SPACE_HINT, NOSPACE, Hint, command, then
from conclave.tools.cli.framework.exit import Exit, Failure

DEADLINE_EXCEEDED = 4
UNAVAILABLE = 14
"""gRPC status codes. They are defined here, because importing the codec would be slow."""
HEALTH_MS = 2_000
SHOW_STATUS = command("status")
FREE_SPACE_THERE = then(
    *(f"etcdctl --endpoints URL {each}" for each in ("compact REVISION", "defrag", "alarm disarm"))
)


def call_failure(
    status: int,
    text: str,
    hint: Hint = SHOW_STATUS,
    login: str = "--user",
    *,
    external: bool = False,
    cluster: str = "",
) -> Failure:
    """A gRPC error as a failure, with etcd's own message. `hint` is for errors of the cluster.

    Args:
        login: the command's option for a user.
        external: the endpoints may not be those of the chosen cluster.
        cluster: the name of the chosen cluster, whose health may show the cause; "" = none.
    """
    data = {"grpc_status": status}
    if status in (DEADLINE_EXCEEDED, UNAVAILABLE):
        code = Exit.TIMED_OUT if status == DEADLINE_EXCEEDED else Exit.DEGRADED
        cause = observed_cause(cluster) if cluster else ""
        return Failure(text, code=code, cause=cause, hint=hint, data=data)
    if text.endswith(USER_NAME_EMPTY):
        return Failure(text, hint=f"{login} NAME[:PASSWORD]", data=data)
    if text.endswith("database space exceeded"):
        # A connected cluster that permits a write also permits a repair.
        remedy = FREE_SPACE_THERE if external and not cluster else FREE_SPACE_HINT
        return Failure(text, cause=NOSPACE, hint=remedy, data=data)
    return Failure(text, data=data)


def observed_cause(cluster: str) -> str:
    """What the supervisor now finds wrong with the members; "" = nothing, or it is not known."""
    from conclave.cluster.supervisor.health import obstacles  # only a failure needs it

    try:
        health = ClusterClient(cluster, timeout_ms=HEALTH_MS).status()["health"]
    except ClusterError:
        return ""
    return "; ".join(each["text"] for each in obstacles(health))


def unreachable(cause: str, endpoints: Sequence[str], hint: Hint = SHOW_STATUS) -> Failure:
    """The failure if no endpoint accepts the connection, or if it is lost."""
    return Failure(
        "no endpoint is reachable",
        code=Exit.NOT_RUNNING,
        cause=cause,
        hint=hint,
        data={"endpoints": endpoints},
    )


def add_unknown_outcome(failure: Failure) -> None:
    """Say that a write without a response may have had its effect."""
    unknown = "the write may or may not have been committed"
    failure.cause = "; ".join(filter(None, (failure.cause, unknown)))

"""Which commands an external etcd permits, and what to do instead of the others. Pure.

A *connected cluster* is an external etcd that `conclave connect` has named. A command that is not
listed here is refused there.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from conclave.cluster.model.errors import BadRequest, Degraded

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument

OBSERVATION: Final = frozenset(
    {"ping", "status", "health", "leader", "history", "wait", "resolve", "faults", "logs"}
    | {"diagnose", "dashboard", "token", "authenticate", "down"}
    | {"alarm.list", "snapshot.save", "snapshot.status", "snapshot.list", "kv.revision"}
)
MAINTENANCE: Final = frozenset(
    {"compact", "defrag", "alarm.disarm", "transfer", "restart", "kv.restore"}
)
MEMBERS: Final = "conclave does not manage the members of an external etcd"
DATA: Final = "conclave does not manage the data of an external etcd"
RECONFIGURATION: Final = "follow 'Runtime reconfiguration' in etcd's operations guide"
RECOVERY: Final = "follow 'Disaster recovery' in etcd's operations guide (etcdutl snapshot restore)"
PROCEDURES: Final[Mapping[str, tuple[str, str]]] = {
    **{
        verb: (MEMBERS, f"{RECONFIGURATION} (etcdctl member {verb})")
        for verb in ("add", "promote", "remove")
    },
    "replace": (MEMBERS, f"{RECONFIGURATION} (etcdctl member remove, then member add)"),
    "reconfigure": (MEMBERS, "change their flags, then conclave restart all --rolling"),
    "save": (DATA, "conclave snapshot save FILE"),
    **dict.fromkeys(("restore", "recover", "install", "snapshot.restore"), (DATA, RECOVERY)),
}
"""Commands that no permission allows, each with the reason and a hint."""
DRILL_HINT: Final = "faults and test loads need a drill: conclave drill run DRILL --target FILE"


def check_procedure(method: str) -> None:
    """Raise `BadRequest` for a command that changes the members or replaces the data."""
    if method in PROCEDURES:
        reason, hint = PROCEDURES[method]
        raise BadRequest(f"{method}: {reason}", hint=hint)


def check_permitted(method: str, cluster: str, allows_maintenance: bool) -> None:
    """Raise `BadRequest` for a command that a connected cluster does not permit."""
    command = method.replace(".", " ")
    if method not in OBSERVATION | MAINTENANCE:
        raise refusal(command, cluster)
    if method in MAINTENANCE and not allows_maintenance:
        raise only_observed(command, cluster)


def only_observed(what: str, cluster: str) -> BadRequest:
    """The error for a change of a connected cluster that does not allow maintenance."""
    return BadRequest(
        f"{what} is not allowed: cluster {cluster!r} is connected only for observation",
        hint=f"conclave connect {cluster} --allow-maintenance",
    )


def check_quorum(status: StatusDocument, command: str) -> None:
    """Raise `Degraded` if a connected cluster has no quorum. Its members would only time out."""
    if "connection" in status and status["state"] != "READY":
        raise Degraded(f"{command} requires a quorum", hint="conclave health")


def known_endpoints(status: StatusDocument) -> list[str]:
    """The endpoints for programs. Without any, a program would use its default, another etcd.

    Raises:
        Degraded: a connected cluster has none.
    """
    if "connection" in status and not status["endpoints"]:
        raise Degraded(
            f"no member responds, so cluster {status['cluster']!r} has no known endpoint",
            hint=f"conclave health -c {status['cluster']}",
        )
    return status["endpoints"]


def check_not_connected(status: StatusDocument | None, what: str) -> None:
    """Raise `BadRequest` if a cluster is a connected one."""
    if status is not None and "connection" in status:
        raise refusal(what, status["cluster"])


def refusal(what: str, cluster: str) -> BadRequest:
    text = f"{what} is not allowed: cluster {cluster!r} is an external etcd"
    return BadRequest(text, hint=DRILL_HINT)


def replaced_hint(cluster: str) -> str:
    """The hint if another cluster responds at the endpoints of a connected one."""
    return f"if the cluster was replaced: conclave rm {cluster} --yes, then connect again"

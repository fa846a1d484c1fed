"""What a status says about an external etcd, and what to do instead of the commands it refuses.

`cluster.methods.table` says which capability each command needs. Pure.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from conclave.cluster.model.capabilities import Capabilities, capabilities_of
from conclave.cluster.model.errors import BadRequest, Degraded, Unsafe
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.node_choice import without_objected
from conclave.wording import listed

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument

ETCDCTL: Final = "etcdctl --endpoints URL"
"""For hints. Without endpoints, a pasted command would reach any etcd at port 2379."""
MEMBERS: Final = "conclave does not manage the members of an external etcd"
DATA: Final = "an external etcd has no saved states"
RECONFIGURATION: Final = "follow 'Runtime reconfiguration' in etcd's operations guide"
RECOVERY: Final = "follow 'Disaster recovery' in etcd's operations guide (etcdutl snapshot restore)"
PROCEDURES: Final[Mapping[str, tuple[str, Hint]]] = {
    **{
        verb: (MEMBERS, Hint(f"{RECONFIGURATION} ({ETCDCTL} member {verb})"))
        for verb in ("add", "promote", "remove")
    },
    "reconfigure": (MEMBERS, then("change their flags", command("restart", "all", rolling=True))),
    "save": (DATA, command("snapshot.save", "FILE")),
    "restore": (DATA, command("snapshot.restore", "FILE")),
}
"""Commands that a connected cluster never permits, each with the reason and a hint."""
NOT_ON_TARGETS: Final[Mapping[str, str]] = {
    **dict.fromkeys(
        ("replace", "recover", "snapshot.restore", "install", "plan"),
        "that needs a connected cluster",
    ),
    "authenticate": "the target file names the user",
    **dict.fromkeys(("repair", "repair.pause", "repair.resume"), "a drill undoes its own faults"),
    "slow": "the target has no command for this fault",
    "failpoint": "failpoints are not supported on a target",
    "link": "a target's member can only be isolated from all other members; use 'partition'",
}
"""The reasons for the other commands that a target refuses."""
DRILL_HINT: Final = Hint(
    "faults and test loads need a drill: ", command("drill.run", "DRILL", target="FILE")
)


def not_permitted(
    method: str, cluster: str, capabilities: Capabilities, *, is_maintenance: bool
) -> BadRequest:
    """The error for a command that needs a capability which a cluster lacks.

    Args:
        is_maintenance: whether `connect --allow-maintenance` permits the command.
    """
    if method in PROCEDURES:
        reason, hint = PROCEDURES[method]
        return BadRequest(f"{method}: {reason}", hint=hint)
    if capabilities.needs_consent:
        return BadRequest(f"{method}: {NOT_ON_TARGETS[method]}", hint=command("status"))
    if capabilities.runs_members:
        return BadRequest(
            f"{method}: cluster {cluster!r} is not a connected one", hint=command("ls")
        )
    explain = only_observed if is_maintenance else refusal
    return explain(method.replace(".", " "), cluster)


def only_observed(what: str, cluster: str) -> BadRequest:
    """The error for a change of a connected cluster that does not allow maintenance."""
    return BadRequest(
        f"{what} is not allowed: cluster {cluster!r} is connected only for observation",
        hint=command("connect", cluster, allow_maintenance=True),
    )


def objection_of(status: StatusDocument) -> str:
    """Why no drill may go on; "" = it may. Only a target has objections."""
    return status["target"]["objection"] if "target" in status else ""


def expected_cluster_id(status: StatusDocument) -> int | None:
    """The ID that a response must have, because another cluster may take over an endpoint.

    Returns 0 if no member has responded yet, and None if the supervisor guards the endpoints.
    """
    return int(status["connection"]["cluster_id"], 16) if "connection" in status else None


def certificate_expiry(status: StatusDocument) -> str | None:
    """When the first certificate in use expires; None = there is none, or it is a drill's."""
    source = status.get("connection") or status["tls"]
    return source["not_after"] if source and "target" not in status else None


def check_may_maintain(status: StatusDocument, what: str) -> None:
    """Raise `BadRequest` if a cluster is connected only for observation."""
    if not capabilities_of(status).maintains:
        raise only_observed(what, status["cluster"])


def check_may_write(status: StatusDocument) -> None:
    """Check that the user may write any key.

    Raises:
        BadRequest: the cluster is connected only for observation.
        Unsafe: it is a target, where only the drill's own keys may be written.
    """
    check_may_maintain(status, "a write")
    if capabilities_of(status).needs_consent:
        raise Unsafe("the dashboard cannot modify keys on a target: this etcd is shared")


def check_may_drill(status: StatusDocument) -> None:
    """Raise `BadRequest` if a drill on a cluster needs a target file."""
    check_may_disturb(status, "a drill without --target")


def check_quorum(status: StatusDocument, what: str) -> None:
    """Raise `Degraded` if a connected cluster has no quorum. Its members would only time out."""
    if capabilities_of(status).follows_members and status["state"] != "READY":
        raise Degraded(f"{what} requires a quorum", hint=command("health").on(status["cluster"]))


def known_endpoints(status: StatusDocument) -> list[str]:
    """The endpoints for programs. Without any, a program would use its default, another etcd.

    Raises:
        Degraded: a connected cluster has none.
    """
    if capabilities_of(status).follows_members and not status["endpoints"]:
        raise Degraded(
            f"no member responds, so cluster {status['cluster']!r} has no known endpoint",
            hint=command("health").on(status["cluster"]),
        )
    return without_objected(status, status["endpoints"])


def check_may_disturb(status: StatusDocument | None, what: str) -> None:
    """Raise `BadRequest` if a cluster permits neither faults nor test loads."""
    if status is not None and not capabilities_of(status).injects_faults:
        raise refusal(what, status["cluster"])


def refusal(what: str, cluster: str) -> BadRequest:
    text = f"{what} is not allowed: cluster {cluster!r} is an external etcd"
    return BadRequest(text, hint=DRILL_HINT)


def data_loss_hint(cluster: str, *, can_restore: bool) -> Hint:
    """The two ways out if the history of a connected cluster has changed."""
    accept = command("connect", cluster, accept_data_loss=True)
    if can_restore:
        restore = command("snapshot.restore", "BACKUP").on(cluster)
        return Hint("restore a backup: ", restore, "; or accept the present data: ", accept)
    return Hint("restore a backup with etcdutl, or keep the present data; then accept it: ", accept)


def replaced_hint(cluster: str) -> Hint:
    """The hint if another cluster responds at the endpoints of a connected one."""
    return Hint("if the cluster was restored or replaced: ", command("connect", cluster))


def new_password_hint(cluster: str) -> Hint:
    """The hint if a connected cluster rejects the stored password."""
    return then("supply the new password", command("connect", cluster))


def no_logs(members: list[str]) -> BadRequest:
    """The error for the logs of these members of a connected cluster; [] = of any."""
    return BadRequest(
        f"conclave has no log of {listed(members) or 'any member'}, because it does not run the "
        "members of an external etcd",
        hint=Hint(
            "on the member's machine, journalctl -u etcd or crictl logs; ",
            command("events"),
            " shows what the supervisor has seen",
        ),
    )

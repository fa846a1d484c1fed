"""Orders the nodes for a client that has no endpoint of its own: those that serve come first. Pure.

A node that is paused or cut off still accepts connections, and a write that it has received must
not be sent again. So the first choice has to be right. Health notices a partition only after an
election timeout, so the active faults count too.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from conclave.cluster.model.quorum import quorum_of

if TYPE_CHECKING:
    from conclave.cluster.model.document import NodeDocument, StatusDocument


def endpoints_of(status: StatusDocument) -> list[str]:
    """Endpoints for clients: members with a vote, because learners refuse most requests."""
    learners = [node["client"] for node in status["nodes"] if node["role"] == "learner"]
    return without_objected(status, [each for each in status["endpoints"] if each not in learners])


def objections(status: StatusDocument) -> dict[str, str]:
    """Why members of a real etcd must give no data, by their names. It goes on serving wrong data,
    whereas a node of conclave refuses its clients."""
    reasons = status["health"]["reasons"] if status["engine"] == "etcd" else ()
    codes = ("corrupt", "differs", "foreign")
    return {e["member"]: e["text"] for e in reasons if e["member"] and e["code"] in codes}


def without_objected(status: StatusDocument, endpoints: list[str]) -> list[str]:
    """Leave out the members with an objection, unless no other is left to disarm an alarm."""
    names = objections(status)
    objected = {node["client"] for node in status["nodes"] if node["name"] in names}
    return [each for each in endpoints if each not in objected] or endpoints


def data_warnings(status: StatusDocument, endpoints: Sequence[str]) -> list[str]:
    """Why the data at these endpoints may be wrong."""
    names = objections(status)
    used = (node["name"] for node in status["nodes"] if node["client"] in endpoints)
    disputes = (
        e for e in status["health"]["reasons"] if e["code"] == "differs" and not e["member"]
    )
    return [*(names[name] for name in used if name in names), *(each["text"] for each in disputes)]


def serving_first(status: StatusDocument, endpoints: Sequence[str]) -> list[str]:
    """Sort the endpoints of a cluster. Those that are equally good keep their order."""
    obstacles = {node["client"]: _obstacles(status, node) for node in status["nodes"]}
    return sorted(endpoints, key=lambda endpoint: obstacles.get(endpoint, ()))


def is_electing(status: StatusDocument) -> bool:
    """Whether a quorum is about to elect a leader. A write that a follower forwards to the old one
    may be lost."""
    able = {node["name"] for node in status["nodes"] if _reaches_quorum(status, node)}
    return bool(able) and status["leader"] not in able and not status["external_members"]


def _obstacles(status: StatusDocument, node: NodeDocument) -> tuple[bool, ...]:
    """Return the reasons against a node, the strongest first."""
    cut = _cut_from(status, node["name"])
    names = {each["name"] for each in status["nodes"]}
    cut_from_clients = bool(cut - names)
    return (
        node["state"] != "running" or not node.get("reachable", True),
        cut_from_clients,
        not _reaches_quorum(status, node),
        node["health"] == "unavailable",
        status["leader"] in cut,
        node["health"] == "degraded",
    )


def _reaches_quorum(status: StatusDocument, node: NodeDocument) -> bool:
    voters = [each for each in status["nodes"] if each["role"] != "learner"]
    running = {each["name"] for each in voters if each["state"] == "running"}
    reached = running - _cut_from(status, node["name"])
    return node["state"] == "running" and len(reached) >= quorum_of(len(voters))


def _cut_from(status: StatusDocument, name: str) -> set[str]:
    """Return the nodes and clients whose link to or from this node carries nothing."""
    cut = set()
    for fault in status["faults"]:
        ends = set(fault["target"].split(":"))
        if name in ends and fault.get("cuts"):
            cut |= ends - {name}
    return cut

"""Orders the nodes for a client that has no endpoint of its own: those that serve come first. Pure.

A node that is paused or cut off still accepts connections, and a write that it has received must
not be sent again. So the first choice has to be right. Health notices a partition only after an
election timeout, so the active faults count too.
"""

from __future__ import annotations

from collections.abc import Sequence

from conclave.cluster.model.document import NodeDocument, StatusDocument


def serving_first(status: StatusDocument, endpoints: Sequence[str]) -> list[str]:
    """Sort the endpoints of a cluster. Those that are equally good keep their order."""
    obstacles = {node["client"]: _obstacles(status, node) for node in status["nodes"]}
    return sorted(endpoints, key=lambda endpoint: obstacles.get(endpoint, ()))


def _obstacles(status: StatusDocument, node: NodeDocument) -> tuple[bool, ...]:
    """Return the reasons against a node, the strongest first."""
    cut = _cut_from(status, node["name"])
    names = {each["name"] for each in status["nodes"]}
    voters = {each["name"] for each in status["nodes"] if each["role"] != "learner"}
    cut_from_clients = bool(cut - names)
    in_minority = 2 * len(voters - cut) <= len(voters)
    return (
        node["state"] != "running",
        cut_from_clients,
        in_minority,
        node.get("health") == "unavailable",
        status["leader"] in cut,
        node.get("health") == "degraded",
    )


def _cut_from(status: StatusDocument, name: str) -> set[str]:
    """Return the nodes and clients whose link to or from this node carries nothing."""
    cut = set()
    for fault in status["faults"]:
        ends = set(fault["target"].split(":"))
        if name in ends and any(word in fault["text"] for word in ("blocked", "loss 100%")):
            cut |= ends - {name}
    return cut

"""Reads the state and the settings of a healthy cluster."""

import json
from base64 import b64decode
from dataclasses import dataclass
from pathlib import Path

from tests.sequences.operations.model import State
from tests.sequences.operations.shell import Shell, Violation


class Unsettled(Violation):
    """A read has failed, or two reads disagree. This is a violation only if it lasts."""


@dataclass(frozen=True)
class Observation:
    state: State
    settings: dict[str, object]
    member_ids: dict[str, str]
    revision: int
    clients: dict[str, str]
    """For each voter, the beginning of a line that runs etcdctl on it."""

    @property
    def etcdctl(self) -> str:
        return self.clients[self.state.voters[0]]


def observe(shell: Shell, status: dict) -> Observation:
    members, tls = status["health"]["members"], status["tls"] or {}
    voters = tuple(each["name"] for each in members if each["voter"])
    learners = tuple(each["name"] for each in members if not each["voter"])
    nodes = {node["name"]: node for node in status["nodes"]}
    options = " ".join(f"--{key}={tls[key]}" for key in ("cacert", "cert", "key") if tls.get(key))

    def client_of(node: str) -> str:
        return f"etcdctl --endpoints={nodes[node]['client']} {options} --user=root:secret"

    def etcdctl(node: str, words: str) -> str:
        result = shell.query(f"{client_of(node)} {words} 2>tmp/error || ! tail -2 tmp/error")
        if result.code:
            raise Unsettled(f"{node} is healthy, but does not serve\n{result.output}")
        return result.output

    if status.get("operation"):
        raise Violation(f"the cluster is healthy, but {status['operation']} is unfinished")
    if nodes.keys() != {*voters, *learners}:
        raise Violation(f"the nodes are {[*nodes]}, but the members are {voters + learners}")
    listed = etcdctl(voters[0], "member list")
    if (listed.count(", false"), listed.count(", true")) != (len(voters), len(learners)):
        raise Unsettled(f"etcdctl lists other members than {voters} and {learners}\n{listed}")
    reads = {node: json.loads(etcdctl(node, "get k --prefix -w json")) for node in voters}
    copies = {node: values_of(read) for node, read in reads.items()}
    if len(set(copies.values())) > 1:
        raise Unsettled(f"the voters have different data: {copies}")
    settings = status["settings"] | {
        "engine": status["engine"],
        "directory": status["directory"],
        "CA": hash(Path(tls["cacert"]).read_bytes()) if tls else None,
        "client-cert-auth": tls.get("client_cert_auth"),
        "authentication": "Status: true" in etcdctl(voters[0], "auth status"),
    }
    return Observation(
        State(voters, learners, copies[voters[0]]),
        settings,
        {name: node["id"] for name, node in nodes.items()},
        reads[voters[-1]]["header"]["revision"],
        {node: client_of(node) for node in voters},
    )


def values_of(read: dict) -> frozenset[str]:
    """The values in etcdctl's output. Each value of a sequence equals its key."""
    return frozenset(b64decode(pair["value"]).decode() for pair in read.get("kvs", ()))

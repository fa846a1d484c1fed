"""Reads the state, the settings and the files of a healthy cluster."""

from dataclasses import dataclass
from pathlib import Path

from tests.operations.model import State
from tests.operations.shell import WORK, Shell, Violation


class Unsettled(Violation):
    """A read has failed, or two reads disagree. This is a violation only if it lasts."""


@dataclass(frozen=True)
class Observation:
    state: State
    settings: dict[str, object]
    member_ids: dict[str, str]
    stores: dict[int, Path]
    """The database directories by inode, which a store keeps when it is set aside."""


def observe(shell: Shell, status: dict) -> Observation:
    members, tls = status["health"]["members"], status["tls"] or {}
    voters = tuple(each["name"] for each in members if each["voter"])
    learners = tuple(each["name"] for each in members if not each["voter"])
    nodes = {node["name"]: node for node in status["nodes"]}
    options = " ".join(f"--{key}={tls[key]}" for key in ("cacert", "cert", "key") if tls.get(key))

    def etcdctl(node: str, words: str) -> str:
        line = f"etcdctl --endpoints={nodes[node]['client']} {options} --user=root:secret {words}"
        result = shell.query(f"{line} 2>tmp/error || ! tail -2 tmp/error")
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
    # Each value equals its key.
    copies = {node: etcdctl(node, "get k --prefix --print-value-only") for node in voters}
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
        State(voters, learners, frozenset(copies[voters[0]].split())),
        settings,
        {name: node["id"] for name, node in nodes.items()},
        stores_in(Path(status["directory"])),
    )


def stores_in(data: Path) -> dict[int, Path]:
    found = [*data.glob("n*/db"), *data.glob("removed/**/db")]
    return {path.stat().st_ino: path for path in found if path.is_dir() and any(path.iterdir())}


def user_files() -> dict[Path, bytes]:
    """The backup, and the notes that the user keeps in and beside the data directory."""
    places = ("backup.db", "volume/notes", "volume/data/notes", "disk/home/notes")
    return {WORK / each: (WORK / each).read_bytes() for each in places if (WORK / each).exists()}

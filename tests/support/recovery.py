"""Disasters for a `LiveCluster`, and the checks after them."""

import shutil

import pytest

from conclave.cluster.methods.data import key_params
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc

BOTH_ENGINES = pytest.mark.parametrize("engine", ["--engine=conclave", "--engine=etcd"])


def conclave(cluster, *words):
    return cluster.home("-c", cluster.name, *map(str, words))


def document(cluster, *words):
    """The document of a command that has to succeed."""
    found = cluster.home.document("-c", cluster.name, *map(str, words))
    assert "message" not in found, found
    return found


def follow(cluster, hint):
    """Run a hint as it is printed."""
    ran = cluster.home.shell(hint.replace(", then ", " && "))
    assert ran.returncode == 0, f"{hint}: {ran.stderr}"


def client_of(cluster):
    endpoint, token = cluster.node(cluster.leader)["client"], cluster.client.token()["token"]
    return EtcdClient([endpoint], tls=cluster.tls, token=token, timeout_s=30)


def put(cluster, *names):
    with client_of(cluster) as client:
        for name in names:
            client.put(rpc.PutRequest(key=name.encode(), value=b"v"))


def keys(cluster):
    with client_of(cluster) as client:
        found = client.range(rpc.RangeRequest(key=b"\0", range_end=b"\0"))
    return {each.key.decode() for each in found.kvs}


def lose_disks(cluster, *nodes):
    cluster.client.kill(nodes)
    for node in nodes:
        shutil.rmtree(cluster.data / node / "db")


def files_of(folder):
    """The content of the stores of all nodes in a directory."""
    files = [*folder.glob("n*/db/**/*"), *folder.glob("n*/db.mark")]
    return {path.relative_to(folder): hash(path.read_bytes()) for path in files if path.is_file()}


def shape_of(cluster):
    """The properties that a recovery or a restore keeps."""
    status = cluster.status()
    voters = {member["name"]: member["voter"] for member in status["health"]["members"]}
    return voters, status["endpoints"], status["tls"], status["settings"]


def restore_snapshot(client, path, **params):
    """Restore through the management socket alone."""
    return client.call("snapshot.restore", path=str(path), **params)


def restore_keys(client, key, **params):
    return client.call("kv.restore", **key_params(key), **params)

"""Makes one member of a real etcd on loopback differ from the others."""

import shutil

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from tests.support.etcd_cluster import free_ports
from tests.support.polling import until

RIGHT, WRONG = b"value-is-right", b"value-is-WRONG"


def value_at(etcd, member, key=b"secret"):
    """The value in a linearizable read; b"" = there is none, None = the member does not serve."""
    try:
        with EtcdClient([etcd.endpoints[member]], timeout_s=1.0) as client:
            return b"".join(each.value for each in client.range(rpc.RangeRequest(key=key)).kvs)
    except ClientError:
        return None


def put(etcd, member, key, value):
    until(lambda: value_at(etcd, member) is not None, f"m{member} to serve")
    with EtcdClient([etcd.endpoints[member]]) as client:
        client.put(rpc.PutRequest(key=key, value=value))


def alter(etcd, directory, member, old=RIGHT, new=WRONG):
    """Change the value of the key `secret` in a member's file."""
    until(lambda: value_at(etcd, member) == old, "the value")
    with EtcdClient([etcd.endpoints[member]]) as client:
        list(client.snapshot())  # it commits the member's pending transaction
    etcd.kill(member)
    file = directory / f"m{member}/member/snap/db"
    file.write_bytes(file.read_bytes().replace(old, new))
    etcd.start(member)
    until(lambda: value_at(etcd, member) == new, "the altered value")
    until(lambda: all(value_at(etcd, each) for each in range(len(etcd.endpoints))), "all members")


def force_new_cluster(etcd, member):
    """Another port for the peers stands for a cut network."""
    etcd.kill(member)
    elsewhere = f"--listen-peer-urls=http://127.0.0.1:{free_ports(1)[0]}"
    etcd.start(member, "--force-new-cluster", elsewhere)
    put(etcd, member, b"secret", WRONG)


def found_own_cluster(etcd, directory, member):
    etcd.kill(member)
    shutil.rmtree(directory / f"m{member}")
    alone = f"--initial-cluster=m{member}={etcd.peer_urls[member]}"
    etcd.start(member, alone, "--initial-cluster-token=other")
    put(etcd, member, b"secret", WRONG)

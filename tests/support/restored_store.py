"""A client that writes and deletes Kubernetes objects as the API server does, and restores them."""

import pytest

from conclave.cluster.keys import jobs
from conclave.cluster.methods.data import RestoreKeys
from conclave.cluster.model.errors import Conflict, PartlyDone
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.machine.interval import prefix_range
from conclave.node.proto import rpc
from tests.support.stored_objects import built_in, namespace

SHOP = namespace("shop")
PRICES = built_in("ConfigMap", "shop", "prices")


class Store(EtcdClient):
    def __init__(self, address):
        super().__init__([address], timeout_s=30)
        self.access = Access(endpoints=[address], timeout_s=30)

    def write(self, *pairs):
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=k, value=v)) for k, v in pairs]
        return self.txn(rpc.TxnRequest(success=puts)).header.revision

    def remove(self, *pairs):
        for key, _ in pairs:
            revision = self.delete_range(rpc.DeleteRangeRequest(key=key)).header.revision
        return revision

    def lose(self, *pairs, uid=""):
        """Create the namespace, and delete it as Kubernetes does. Returns the good revision."""
        revision = self.write(namespace("shop", uid=uid), *pairs)
        self.write(namespace("shop", uid=uid, deleting=True))
        self.remove(*pairs, SHOP)
        return revision

    def pairs(self):
        key, range_end = prefix_range(b"")
        return {e.key: e for e in self.range(rpc.RangeRequest(key=key, range_end=range_end)).kvs}

    def values(self):
        return {key: each.value for key, each in self.pairs().items()}

    def revisions(self, *pairs):
        found = self.pairs()
        return [found[key].mod_revision for key, _ in pairs]

    def restore(self, **params):
        params = {"namespace": None if "key" in params else "shop"} | params
        return jobs.restore_keys(self.access, RestoreKeys(**params))

    def refusals(self, **params):
        with pytest.raises((PartlyDone, Conflict)) as failure:
            self.restore(**params)
        keys = failure.value.data["keys"]
        return {e["key"].encode(): f"{e['reason']}; {e['hint']}" for e in keys if "hint" in e}


def is_rising(numbers):
    return numbers == sorted(set(numbers))

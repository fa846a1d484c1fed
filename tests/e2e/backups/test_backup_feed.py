"""The recorder keeps up with short leases and with large deletions."""

import time

import pytest

from conclave.cluster.backups.archive import Archive
from conclave.cluster.backups.destination.directory import Directory
from conclave.cluster.backups.destination.encryption import Identity
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.e2e.conftest import ENGINES
from tests.support.home import at_home
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, pytest.mark.long]


@pytest.fixture(params=ENGINES)
def home(request, tmp_path):
    with at_home(tmp_path) as made:
        schedule = "--backup-every", "1h", "--backup-to", "backups"
        made.done("up", "-n", "1", "--ports", "auto", *ENGINES[request.param], *schedule)
        flush(made)
        yield made


@pytest.fixture
def client(home):
    with EtcdClient(home.client().status()["endpoints"], timeout_s=60.0) as opened:
        yield opened


def flush(home):
    until(lambda: home.client().call("snapshot.flush")["saved"], "the saved changes", 30)


def test_lease_that_ends_between_two_polls_has_its_ttl(home, client, tmp_path):
    ttls = {lease: 100 * lease for lease in range(1, 11)}
    for lease, ttl_s in ttls.items():
        client.put(rpc.PutRequest(key=b"key", lease=client.lease_grant(ttl_s, lease)))
        time.sleep(0.2)  # the life of the lease
        client.lease_revoke(lease)
    ttls[client.lease_grant(77)] = 77
    flush(home)

    archive = Archive(Directory(tmp_path / "backups"))
    files = archive.after(archive.backups[0])
    batches = [batch for each in files for batch in archive.batches(each, Identity(None))]
    assert {lease: ttl_s for each in batches for lease, ttl_s in each.granted.items()} == ttls


def test_large_deletion_is_recorded(home, client):
    for first in range(0, 100_000, 125):
        puts = (rpc.PutRequest(key=b"/visitors/%016d" % n) for n in range(first, first + 125))
        client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=each) for each in puts]))
    deleted = client.delete_range(rpc.DeleteRangeRequest(key=b"/", range_end=b"0"))

    flush(home)

    assert home.client().status()["backups"]["revision"] == deleted.header.revision

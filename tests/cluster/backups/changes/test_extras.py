"""The TTLs of leases, from a real etcd."""

import pytest

from conclave.cluster.backups.changes.extras import Extras
from conclave.node.client.etcd_client import EtcdClient
from tests.support.etcd_cluster import EtcdCluster

pytestmark = pytest.mark.long


@pytest.fixture
def client(clusters, tmp_path):
    with (
        EtcdCluster(tmp_path, 1, ["--unsafe-no-fsync"]) as etcd,
        EtcdClient(etcd.endpoints, timeout_s=10.0) as opened,
    ):
        yield opened


def begun(client):
    extras = Extras(dict, status_is_logged=True)
    extras.begin(client)
    return extras


def resumed(earlier):
    extras = Extras(dict, status_is_logged=True)
    extras.resume(earlier.lease_sum, earlier.users)
    return extras


def completed(extras, client):
    extras.poll(client)
    while not extras.is_complete:
        extras.poll(client)
    return extras.news()


def test_next_recorder_reads_the_ttls_that_were_still_missing(client):
    first, ttls = begun(client), {lease: 1000 + lease for lease in range(1, 601)}
    for lease, ttl_s in ttls.items():
        client.lease_grant(ttl_s, lease)
    first.note_leases(set(ttls))

    assert completed(resumed(first), client)["granted"] == ttls


def test_next_recorder_notices_other_leases_with_the_same_sum_of_ids(client):
    for lease in (1, 2):
        client.lease_grant(100, lease)
    first = begun(client)
    assert completed(resumed(first), client) == {}
    for lease in (1, 2):
        client.lease_revoke(lease)
    client.lease_grant(300, 3)

    assert completed(resumed(first), client) == {"leases": [3], "granted": {3: 300}}


def test_lease_that_was_gone_gets_its_ttl_when_it_is_granted_again(client):
    extras = begun(client)
    extras.note_leases({7})
    extras.read_ttls(client)
    client.lease_grant(700, 7)

    assert completed(extras, client) == {"granted": {7: 700}}


def test_lease_that_ends_between_two_resumed_recorders_is_not_kept(client):
    second = resumed(begun(client))
    second.note_leases({client.lease_grant(700, 7)})
    second.read_ttls(client)
    client.lease_revoke(7)

    assert completed(resumed(second), client) == {"leases": []}

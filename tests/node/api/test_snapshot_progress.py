"""A node that prepares a snapshot shows its progress to conclave's client, and to no other."""

import time
from hashlib import sha256

import pytest

from conclave import progress
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.node.storage.backup import Backup
from tests.node.api.test_streams import SNAPSHOT, put_many
from tests.support.api_client import messages


@pytest.fixture
def slow_conversion(monkeypatch):
    """Each slice takes 20 ms, so the slices shrink to one record."""
    work = Backup.work
    monkeypatch.setattr(Backup, "work", lambda *arguments: time.sleep(0.02) or work(*arguments))


def test_conversion_may_take_longer_than_the_timeout(served, client, slow_conversion):
    put_many(client, 100)
    steps = []

    with progress.listening(steps.append), EtcdClient([served.address], timeout_s=2) as own:
        content = b"".join(own.snapshot())

    assert sha256(content[:-32]).digest() == content[-32:]
    prepared = [step.done for step in steps if step.activity != progress.RECEIVING]
    assert prepared[0] < prepared[-1]


def test_other_clients_get_a_blob_in_each_response(client, slow_conversion):
    responses = list(messages(client.stream(SNAPSHOT, [b""]), rpc.SnapshotResponse))

    assert responses
    assert all(response.blob for response in responses)

"""A client that stops reading a snapshot does not keep disk space for an unlimited time."""

import time
from hashlib import sha256

import pytest

from conclave.node.api import maintenance
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.storage.spool import Spool
from conclave.store.room import Room


@pytest.fixture
def pieces(served, client, monkeypatch):
    """A snapshot that is larger than the sockets' buffers. It begins at its first piece."""
    monkeypatch.setattr(maintenance, "STALL_SECONDS_MAX", 0.2)
    for number in range(24):
        client.put(b"big%d" % number, bytes(1_000_000))
    with EtcdClient([served.address], timeout_s=10) as own:
        yield own.snapshot()


@pytest.fixture
def spool(served, tmp_path):
    made = Spool(Room(tmp_path))
    served.member.open_spool = lambda: made
    return made


def test_stalled_stream_that_needs_the_state_is_ended(served, pieces):
    next(pieces)

    served.wait(lambda: served.member.backups[0].closed)

    with pytest.raises(CallFailed, match="the client has not read the snapshot"):
        list(pieces)


def test_stream_with_a_spool_outlasts_that_limit(served, pieces, spool):
    first, until = next(pieces), time.monotonic() + 0.5

    served.wait(lambda: time.monotonic() > until)

    content = b"".join([first, *pieces])
    assert sha256(content[:-32]).digest() == content[-32:]


def test_stream_ends_if_the_members_need_the_space_of_its_spool(served, pieces, spool):
    next(pieces)

    served.call(spool.discard)

    with pytest.raises(CallFailed, match="temporary file"):
        list(pieces)

"""A slow link to S3 only takes longer, and a dead one is noticed. The limits are scaled down."""

import os
import socket
import time
from math import inf

import pytest

from conclave import progress
from conclave.cluster.backups.destination import bucket
from conclave.cluster.backups.destination.errors import DestinationError
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.destination.s3 import transport
from tests.support.s3_server import BUCKET

STALL_S = 0.8
CONTENT = os.urandom(2 << 20)


@pytest.fixture
def destination(s3, monkeypatch, tmp_path):
    monkeypatch.setattr(bucket, "STALL_S", STALL_S)
    monkeypatch.setattr(transport, "HIDDEN_BYTES_PER_S", inf)
    (tmp_path / "draft").write_bytes(CONTENT)
    s3.contents["old"] = CONTENT
    return destination_at(f"s3://{BUCKET}")


@pytest.fixture(params=["upload", "download"])
def transfer(request, s3, destination, tmp_path):
    """Returns the content that has arrived."""
    if request.param == "upload":
        return lambda: destination.adopt(tmp_path / "draft", "new") or s3.contents["new"]
    return lambda: destination.read("old", 0, len(CONTENT))


def test_transfer_outlasts_the_limit_and_reports_progress(s3, transfer):
    s3.bytes_per_s, steps, began_s = len(CONTENT) / (2.5 * STALL_S), [], time.monotonic()

    with progress.listening(steps.append):
        assert transfer() == CONTENT

    assert time.monotonic() - began_s > 2 * STALL_S
    assert (len(steps) > 10, steps[-1].done) == (True, len(CONTENT))


def test_stalled_transfer_fails(s3, transfer, monkeypatch, export):
    monkeypatch.setattr(bucket, "STALL_S", 0.2)
    export(AWS_REGION=s3.region)  # a changed variable renews the client
    s3.is_stalled = True

    with pytest.raises(DestinationError, match=f"no response from {s3.endpoint}: timed out"):
        transfer()


def test_server_that_does_not_respond_is_asked_twice(destination, monkeypatch):
    monkeypatch.setattr(bucket, "STALL_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{silent.getsockname()[1]}")
        with pytest.raises(DestinationError, match="timed out"):
            destination.sizes()

        silent.setblocking(False)
        for _ in range(2):
            silent.accept()[0].close()
        with pytest.raises(BlockingIOError):
            silent.accept()


def test_broken_download_goes_on_where_it_has_ended(s3, destination):
    s3.sent_bytes_max = len(CONTENT) // 4

    assert (destination.read("old", 0, len(CONTENT)), len(s3.requests)) == (CONTENT, 4)


def test_closed_port_is_named(destination, export):
    export(AWS_ENDPOINT_URL="http://127.0.0.1:1")

    with pytest.raises(DestinationError, match=r"from http://127.0.0.1:1: Connection refused"):
        destination.sizes()

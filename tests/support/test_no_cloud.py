"""The guard against requests to a cloud. Its tests raise audit events, and open no connection."""

import os
import sys

import pytest

from conclave.cluster.backups.destination.s3.session import Session
from tests.support.no_cloud import CLOSED, VARIABLES, CloudReached, isolate


@pytest.mark.parametrize("host", ["169.254.169.254", "fd00:ec2::254", "s3.eu-west-1.amazonaws.com"])
def test_cloud_is_neither_resolved_nor_connected(host):
    with pytest.raises(CloudReached):
        sys.audit("socket.getaddrinfo", host, 443, 0, 0, 0)
    with pytest.raises(CloudReached):
        sys.audit("socket.connect", None, (host, 443))


def test_variables_of_the_user_are_replaced():
    environment = {"AWS_PROFILE": "prod", "AWS_ENDPOINT_URL_S3": "x", "AZURE_KEY": "k", "LANG": "C"}

    isolate(environment)

    assert environment == {"LANG": "C", **VARIABLES}
    assert VARIABLES.items() <= os.environ.items()


def test_client_without_an_endpoint_gets_a_closed_port(monkeypatch):
    monkeypatch.setenv("AWS_SKIP_SIGNATURE", "true")

    assert Session("s3://bucket").client().meta.endpoint_url == CLOSED

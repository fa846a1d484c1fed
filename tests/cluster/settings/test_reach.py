"""The settings `listen` and `advertise`."""

from __future__ import annotations

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.reach import Reach, find_reach, read_advertise
from conclave.cluster.settings.tls import ClusterTls

LOOPBACK = "127.0.0.1"


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("", "", 0),
        ("etcd.example", "etcd.example", 0),
        ("etcd.example:2400", "etcd.example", 2400),
        ("10.0.0.1:2400", "10.0.0.1", 2400),
        ("fd00::1", "fd00::1", 0),
        ("[fd00::1]:2400", "fd00::1", 2400),
    ],
)
def test_advertised_address_is_read(text: str, host: str, port: int) -> None:
    assert read_advertise(text) == (host, port)


@pytest.mark.parametrize(
    "text", ["http://a:1", "a b", "a:0", "a:70000", "a:port", ":2379", "a/b", "-a"]
)
def test_advertised_address_of_another_form_is_refused(text: str) -> None:
    with pytest.raises(BadRequest, match="must be HOST or HOST:PORT"):
        ClusterConfig(advertise=text)


def test_address_of_another_machine_is_refused() -> None:
    with pytest.raises(BadRequest, match="does not have this address") as refused:
        find_reach("198.18.0.1", "", LOOPBACK)

    assert LOOPBACK in refused.value.hint


def test_name_is_no_address_to_listen_on() -> None:
    with pytest.raises(BadRequest, match="not an IP address"):
        ClusterConfig(listen="localhost")


def test_ports_outside_follow_the_first_one() -> None:
    reach = Reach(host="example", first_port=5000)

    assert [reach.endpoint(number, 2379) for number in (1, 3)] == ["example:5000", "example:5002"]


def test_ports_outside_are_those_of_the_nodes_by_default() -> None:
    assert Reach(host="fd00::1").endpoint(3, 32379) == "[fd00::1]:32379"


def test_all_addresses_include_loopback() -> None:
    assert find_reach("127.0.0.1,0.0.0.0", "example", LOOPBACK).addresses == ("0.0.0.0",)


def test_real_etcd_that_listens_to_the_network_needs_certificates() -> None:
    with pytest.raises(BadRequest, match="--client-cert-auth"):
        ClusterConfig(engine="etcd", listen="0.0.0.0")

    ClusterConfig(engine="etcd", listen="0.0.0.0", tls=ClusterTls(own=True, client_cert_auth=True))
    ClusterConfig(engine="etcd", listen="0.0.0.0", open_to_network=True)

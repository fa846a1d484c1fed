"""The command line of an etcd, built from the cluster's configuration."""

from __future__ import annotations

from dataclasses import replace

import pytest

from conclave.cluster.engine.command import MemberAddress, chosen_flags, command_line
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.engine_defaults import chosen_limits, default_config
from conclave.transport.tls import ServerFiles

CONFIG = default_config("demo", "etcd")
PLACE = MemberAddress(
    name="n2",
    data="/data/n2/db",
    client_url="http://127.0.0.1:22379",
    client_listener="http://127.0.0.1:40000",
    peer_url="http://127.0.0.1:22380",
    peer_socket="n2:1",
)
PEERS = {"n1": "http://127.0.0.1:2380", "n2": "http://127.0.0.1:22380"}
KNOWN = frozenset({"quota-backend-bytes", "experimental-corrupt-check-time", "auth-token-ttl"})


def told(tls: ServerFiles | None = None, *, joins: bool = False) -> set[str]:
    return set(
        command_line(
            "/etcd", CONFIG, PLACE, PEERS, token="t", joins=joins, tls=tls, known=frozenset()
        )
    )


def test_member_gets_its_addresses_and_its_peers() -> None:
    flags = told()

    assert {
        "/etcd",
        "--data-dir=/data/n2/db",
        "--listen-client-urls=http://127.0.0.1:40000",
        "--advertise-client-urls=http://127.0.0.1:22379",
        "--listen-peer-urls=unix://n2:1",
        "--initial-advertise-peer-urls=http://127.0.0.1:22380",
        "--initial-cluster=n1=http://127.0.0.1:2380,n2=http://127.0.0.1:22380",
        "--initial-cluster-state=new",
    } <= flags
    assert "--initial-cluster-state=existing" in told(joins=True)


def test_default_times_are_etcds() -> None:
    assert {"--heartbeat-interval=100", "--election-timeout=1000"} <= told()


def test_tls_is_passed_on() -> None:
    files = ServerFiles(cert_file="/c", key_file="/k", trusted_ca_file="/ca", client_cert_auth=True)

    assert {"--cert-file=/c", "--trusted-ca-file=/ca", "--client-cert-auth=true"} <= told(files)


def test_only_chosen_limits_are_passed_on_under_the_names_of_the_release() -> None:
    config = replace(
        CONFIG, quota_backend_bytes=1 << 20, corrupt_check_time_ms=2_000, auth_token_ttl_ms=60_000
    )

    assert chosen_limits(CONFIG) == []
    assert chosen_flags(config, KNOWN) == {
        "quota-backend-bytes": "1048576",
        "experimental-corrupt-check-time": "2000ms",
        "auth-token-ttl": "60",
    }


def test_limit_that_the_release_lacks_is_refused() -> None:
    with pytest.raises(BadRequest, match="--max-concurrent-streams"):
        chosen_flags(replace(CONFIG, max_concurrent_streams=7), KNOWN)

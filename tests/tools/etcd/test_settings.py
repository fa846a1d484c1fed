"""The settings that follow from all flags, the identity of members, and their record."""

from __future__ import annotations

from pathlib import Path

import pytest

from conclave.node.config import Limits, Ticks
from conclave.node.flags.errors import Refused
from conclave.node.flags.flag import read
from conclave.node.flags.flag_table import FLAGS
from conclave.node.flags.url import Url, read_members, read_urls, texts
from conclave.node.options.founding_id import cluster_id, member_id
from conclave.node.peers.addresses import Introduced, Introduction
from conclave.tools.etcd.bootstrap import node_config
from conclave.tools.etcd.data_directory import DataDirectory, Record
from conclave.tools.etcd.identity import (
    ClusterIdentity,
    InitialMember,
    check_new,
    joined_cluster,
    new_cluster,
)
from conclave.tools.etcd.settings import Settings, build_settings
from conclave.transport.tls.files import ServerFiles

ONE, TWO, THREE = (f"http://127.0.0.1:{port}" for port in (1, 2, 3))

HTTPS = [f"--{what}-client-urls=https://127.0.0.1:1" for what in ("listen", "advertise")]


def settled(*arguments: str) -> Settings:
    return build_settings(read(arguments, {}, FLAGS))


def test_defaults_are_etcds() -> None:
    settings = settled()

    assert settings.directory == Path("default.etcd")
    assert settings.members == {"default": read_urls("http://localhost:2380")}
    assert [url.address for url in settings.peer_listen_urls] == ["127.0.0.1:2380"]
    assert settings.ticks == Ticks(tick_ms=10, heartbeat=10, election=100)
    assert settings.limits == Limits(cors="loopback")


def test_name_alone_names_the_cluster_too() -> None:
    settings = settled("--name=a", "--initial-advertise-peer-urls=http://localhost:9")

    assert settings.members == {"a": read_urls("http://localhost:9")}
    assert settings.directory == Path("a.etcd")


@pytest.mark.parametrize(
    ("heartbeat", "election", "ticks"),
    [
        (100, 1000, Ticks(tick_ms=10, heartbeat=10, election=100)),
        (10, 100, Ticks(tick_ms=10, heartbeat=1, election=10)),
        (5, 50, Ticks(tick_ms=5, heartbeat=1, election=10)),
        (1, 5, Ticks(tick_ms=1, heartbeat=1, election=5)),
        (123, 50_000, Ticks(tick_ms=10, heartbeat=12, election=5000)),
    ],
)
def test_times_become_ticks(heartbeat: int, election: int, ticks: Ticks) -> None:
    arguments = [f"--heartbeat-interval={heartbeat}", f"--election-timeout={election}"]

    assert settled(*arguments).ticks == ticks


def test_limits_that_are_named_count() -> None:
    limits = settled(
        "--snapshot-count=100",
        "--max-request-bytes=1000",
        "--max-txn-ops=7",
        "--quota-backend-bytes=-1",
        "--corrupt-check-time=5s",
        "--watch-progress-notify-interval=1m",
        "--max-concurrent-streams=9",
        "--grpc-keepalive-min-time=1s",
        "--grpc-keepalive-interval=1m",
        "--grpc-keepalive-timeout=2s",
    ).limits

    assert (limits.snapshot_count, limits.log_entries_kept) == (100, 50)
    assert (limits.max_request_bytes, limits.max_txn_ops) == (1000, 7)
    assert limits.quota_backend_bytes == -1
    assert (limits.max_concurrent_streams, limits.grpc_keepalive_min_time_ms) == (9, 1_000)
    assert (limits.grpc_keepalive_interval_ms, limits.grpc_keepalive_timeout_ms) == (60_000, 2_000)
    assert (limits.corrupt_check_time_ms, limits.watch_progress_notify_interval_ms) == (
        5_000,
        60_000,
    )


def test_keepalive_of_zero_is_off() -> None:
    limits = settled("--grpc-keepalive-interval=0s", "--grpc-keepalive-min-time=0s").limits

    assert limits.grpc_keepalive_interval_ms > 86_400_000
    assert limits.grpc_keepalive_min_time_ms == 1


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["--listen-peer-urls=https://127.0.0.1:2380"], "KeyFile and CertFile are not presented"),
        (["--listen-peer-urls=http://127.0.0.1:1,https://localhost:1"], "with and without TLS"),
        (["--initial-cluster=a=b"], "error setting up initial cluster"),
        (["--log-outputs=default,x"], "is not supported"),
        (["--listen-client-http-urls=http://127.0.0.1:2379"], "cannot bind both"),
        (["--cors=shop.example"], "--cors 'shop.example' is not an origin"),
        (["--log-format=xml"], "--log-format"),
        (["--listen-peer-urls="], "--listen-peer-urls is empty"),
        (["--advertise-client-urls=http://:1"], "unexpected empty host"),
        (["--auth-token=jwt"], "sign-method must be one of"),
        (["--auto-compaction-mode=never"], "auto-compaction-mode"),
        (["--auto-compaction-retention=soon"], "auto-compaction-retention"),
        (["--listen-metrics-urls=https://127.0.0.1:3"], "must be provided for metrics secure url"),
        ([*HTTPS, "--cert-file=c"], "must be provided for client url https://127.0.0.1:1"),
        ([*HTTPS, "--cert-file=c", "--key-file=k", "--client-cert-auth"], "--trusted-ca-file"),
        (["--tls-min-version=TLS1.1"], "unexpected TLS version"),
        (["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], "is greater than max version"),
        (["--cipher-suites=RC5"], 'unexpected TLS cipher suite "RC5"'),
        (
            ["--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"],
            "cannot be configured",
        ),
        ([*HTTPS, "--cert-file=c", "--key-file=k", "--client-crl-file=r"], "--trusted-ca-file"),
        (
            [*HTTPS, "--cert-file=c", "--key-file=k", "--client-cert-allowed-hostname=h"],
            "--trusted-ca-file",
        ),
    ],
)
def test_refused(arguments: list[str], text: str) -> None:
    with pytest.raises(Refused, match=text):
        settled(*arguments)


def test_unreadable_retention_is_not_called_too_large() -> None:
    with pytest.raises(Refused) as refused:
        settled("--auto-compaction-retention=soon")

    assert refused.value.hint == ""


@pytest.mark.parametrize(
    ("arguments", "most", "kept"),
    [
        ([], 10_000, 5_000),
        (["--snapshot-count=3"], 3, 1),
        (["--snapshot-count=50", "--snapshot-catchup-entries=50"], 100, 50),
        (["--snapshot-catchup-entries=20000"], 30_000, 20_000),
    ],
)
def test_log_is_kept_as_long_as_the_flags_say(arguments: list[str], most: int, kept: int) -> None:
    limits = settled(*arguments).limits

    assert (limits.snapshot_count, limits.log_entries_kept) == (most, kept)


def test_history_is_compacted_as_the_flags_say() -> None:
    periodic = settled("--auto-compaction-retention=30m").limits
    revision = settled("--auto-compaction-mode=revision", "--auto-compaction-retention=1000").limits

    assert (periodic.auto_compaction_mode, periodic.retention()) == ("periodic", 1800)
    assert (revision.auto_compaction_mode, revision.retention()) == ("revision", 1000)


def test_tokens_and_passwords_are_as_the_flags_say() -> None:
    jwt = "jwt,sign-method=HS256,priv-key=/k,ttl=1h"
    parsed = settled(f"--auth-token={jwt}", "--auth-token-ttl=60", "--bcrypt-cost=5").limits

    assert (parsed.auth_token, parsed.auth_token_ttl_ms, parsed.bcrypt_cost) == (jwt, 60_000, 5)
    assert settled("--bcrypt-cost=3").limits.bcrypt_cost == 10


def test_certificate_counts_where_a_url_asks_for_it() -> None:
    certificates = ["--cert-file=c", "--key-file=k"]
    authority = ["--trusted-ca-file=a", "--client-cert-auth"]

    assert settled(*certificates).tls is None
    assert settled(*HTTPS, *certificates).tls == ServerFiles(cert_file="c", key_file="k")
    assert settled(*HTTPS, *certificates, *authority).tls == ServerFiles(
        cert_file="c", key_file="k", trusted_ca_file="a", client_cert_auth=True
    )


def test_flags_that_keep_clients_out_reach_the_member() -> None:
    rules = [
        "--client-crl-file=r",
        "--client-cert-allowed-hostname=a.example,10.0.0.1",
        "--tls-min-version=TLS1.2",
        "--tls-max-version=TLS1.3",
        "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "--enable-grpc-gateway=false",
    ]
    settings = settled(*HTTPS, "--cert-file=c", "--key-file=k", "--trusted-ca-file=a", *rules)

    assert settings.tls == ServerFiles(
        cert_file="c",
        key_file="k",
        trusted_ca_file="a",
        crl_file="r",
        allowed_hostnames=("a.example", "10.0.0.1"),
        version_min="TLS1.2",
        version_max="TLS1.3",
        ciphers=("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",),
    )
    assert not settings.limits.gateway


def test_certificate_is_made_where_none_is_given() -> None:
    own = settled(*HTTPS, "--auto-tls", "--data-dir=/d")
    parsed = settled(*HTTPS, "--auto-tls", "--cert-file=c", "--key-file=k")

    assert own.generated_certs == Path("/d/fixtures/client")
    assert own.tls == ServerFiles(
        cert_file="/d/fixtures/client/server.crt", key_file="/d/fixtures/client/server.key"
    )
    assert parsed.generated_certs is None
    assert parsed.tls == ServerFiles(cert_file="c", key_file="k")
    assert settled("--auto-tls").generated_certs is None


@pytest.mark.parametrize(
    ("arguments", "announced"),
    [
        (["--listen-peer-urls=http://127.0.0.1:0"], True),
        (
            ["--listen-peer-urls=http://127.0.0.1:0", "--initial-advertise-peer-urls=http://h:1"],
            False,
        ),
        (["--initial-advertise-peer-urls=http://127.0.0.1:0"], True),
        ([], False),
    ],
)
def test_chosen_peer_port_is_announced_if_no_other_is_set(
    arguments: list[str], announced: bool
) -> None:
    assert (
        settled(*arguments, "--initial-cluster=default=http://127.0.0.1:0").announces_chosen_port
        is announced
    )


# Identity.


def members(*urls: str) -> dict[str, tuple[Url, ...]]:
    return read_members(",".join(f"n{at}={url}" for at, url in enumerate(urls, start=1)))


def test_ids_are_etcds() -> None:
    """Logged by a real etcd 3.5 for the cluster x=http://127.0.0.1:34002."""
    own = member_id(["http://127.0.0.1:34002"], "etcd-cluster")

    assert f"{own:x}" == "a3de47322c8e4fb8"
    assert f"{cluster_id([own]):x}" == "b79d3ebec5fa26c3"


def test_all_founders_come_to_the_same_cluster() -> None:
    lists = members(ONE, TWO, THREE)

    each = [new_cluster(lists, "t", name, urls) for name, urls in lists.items()]

    assert len({identity.cluster_id for identity in each}) == 1
    assert len({identity.members for identity in each}) == 1
    assert len({identity.member_id for identity in each}) == 3


def test_token_makes_another_cluster() -> None:
    lists = members(ONE)

    ids = [new_cluster(lists, token, "n1", lists["n1"]) for token in ("t", "u")]

    assert ids[0].cluster_id != ids[1].cluster_id
    assert ids[0].member_id != ids[1].member_id


@pytest.mark.parametrize(
    ("lists", "advertised", "text"),
    [
        (members(ONE), TWO, "--initial-cluster has n1=.* but missing"),
        (members(ONE), f"{ONE},{TWO}", "--initial-advertise-peer-urls has .* but missing"),
        (members(ONE, ONE), ONE, "duplicate url"),
        (members(ONE, "http://203.0.113.1:2"), ONE, "n2 at http://203.0.113.1:2 is unreachable"),
        (members(ONE, "https://203.0.113.1:2"), ONE, "n2 .* must run on one machine"),
        (members(ONE, f"unix:///run/{1:016x}", "unix://n3:1"), ONE, "n3 .* dial only loopback"),
        ({}, ONE, 'couldn\'t find local name "n1"'),
    ],
)
def test_contradictory_initial_cluster_is_refused(
    lists: dict[str, tuple[Url, ...]], advertised: str, text: str
) -> None:
    with pytest.raises(Refused, match=text):
        new_cluster(lists, "t", "n1", read_urls(advertised))


def test_single_member_may_have_any_host() -> None:
    lists = members("http://etcd0:2380")

    assert new_cluster(lists, "t", "n1", lists["n1"]).members[0].peer_urls == ("http://etcd0:2380",)


def introduction_of(*rows: tuple[int, str, str], cluster: int = 77) -> Introduction:
    each = tuple(Introduced(id=member, name=name, peer_urls=(url,)) for member, name, url in rows)
    return Introduction(cluster_id=cluster, members=each, origin=0)


def test_joiner_finds_itself_by_its_url() -> None:
    introduction = introduction_of((11, "n1", ONE), (22, "", TWO.replace("127.0.0.1", "localhost")))

    identity = joined_cluster(members(ONE, TWO), "n2", introduction)

    assert (identity.cluster_id, identity.member_id) == (77, 22)
    assert [member.name for member in identity.members] == ["n1", "n2"]


@pytest.mark.parametrize(
    ("introduction", "text"),
    [
        (introduction_of((11, "n1", ONE)), "error validating peerURLs"),
        (
            introduction_of((11, "n1", ONE), (22, "", TWO), (33, "n3", THREE)),
            "error validating peerURLs",
        ),
        (introduction_of((11, "n1", ONE), (22, "other", TWO)), "has already been bootstrapped"),
    ],
)
def test_unexpected_joiner_is_refused(introduction: Introduction, text: str) -> None:
    with pytest.raises(Refused, match=text):
        joined_cluster(members(ONE, TWO), "n2", introduction)


def test_known_member_must_not_start_empty() -> None:
    identity = new_cluster(members(ONE, TWO), "t", "n2", read_urls(TWO))
    own = identity.member_id

    check_new(identity, introduction_of((own, "", TWO), cluster=identity.cluster_id))
    check_new(identity, introduction_of((own, "n2", TWO), cluster=1))
    with pytest.raises(Refused, match="has already been bootstrapped"):
        check_new(identity, introduction_of((own, "n2", TWO), cluster=identity.cluster_id))


# Record, and configuration of the node.

FOUNDING = ClusterIdentity(
    77, 11, (InitialMember(11, "n1", (ONE,)), InitialMember(22, "n2", (TWO,)))
)


@pytest.fixture
def data_dir(tmp_path: Path) -> DataDirectory:
    data_dir = DataDirectory(tmp_path / "n1.etcd")
    data_dir.lock()
    return data_dir


def test_record_comes_back_as_it_was(data_dir: DataDirectory) -> None:
    before = data_dir.load()
    record = Record(identity=FOUNDING, join=True, served=True)
    data_dir.save(record)

    assert before is None
    assert data_dir.load() == record


@pytest.mark.parametrize(
    "content",
    ["", "[]", "{}", '{"format":99}', '{"format":1,"join":false,"served":false,"founding":{}}'],
)
def test_record_that_cannot_be_used_is_refused(data_dir: DataDirectory, content: str) -> None:
    (data_dir.database.parent / "conclave.json").write_text(content)

    with pytest.raises(Refused, match=r"conclave\.json"):
        data_dir.load()


@pytest.mark.parametrize(
    ("foreign", "text"), [("cluster.json", "up"), ("converting", "has not finished")]
)
def test_data_directory_of_another_program_is_refused(
    tmp_path: Path, foreign: str, text: str
) -> None:
    (tmp_path / foreign).mkdir(parents=True)

    with pytest.raises(Refused, match=text):
        DataDirectory(tmp_path).lock()


@pytest.mark.parametrize(
    ("record", "bootstrap", "campaigns"),
    [
        (Record(identity=FOUNDING, join=False), True, True),
        (Record(identity=FOUNDING, join=False, served=True), False, False),
        (Record(identity=FOUNDING, join=True), True, False),
    ],
)
def test_node_config_follows_from_the_record(
    data_dir: DataDirectory, record: Record, bootstrap: bool, campaigns: bool
) -> None:
    config = node_config(settled("--name=other"), data_dir, record)

    assert (config.cluster_id, config.member_id) == (77, 11)
    assert (config.bootstrap, config.campaign_first, config.join) == (
        bootstrap,
        campaigns,
        record.join,
    )
    assert config.spec.name == "other"
    assert config.spec.client_urls == texts(read_urls("http://localhost:2379"))
    assert [spec.peer_urls for spec in config.members] == [(ONE,), (TWO,)]

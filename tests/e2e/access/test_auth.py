"""Authentication in a running cluster: users, roles and tokens."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.e2e.conftest import WORKER
from tests.support.api_client import ApiClient, Failed
from tests.support.auth_client import (
    BAD_TOKEN,
    DENIED,
    KV,
    PASSWORDS,
    AuthClient,
    authenticate,
    enable,
    log_in,
    make_users,
)
from tests.support.etcd_process import running_etcd
from tests.support.etcdctl import Etcdctl
from tests.support.etcdutl import etcdutl
from tests.support.live_cluster import DEADLINE_S, LiveCluster, running_cluster

pytestmark = pytest.mark.e2e

CHEAP = ("--bcrypt-cost", "4")
"""The tests check some hundred passwords."""


@pytest.fixture(scope="module")
def with_users(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    with running_cluster(tmp_path_factory.mktemp("users"), f"{WORKER}-users", 3, *CHEAP) as cluster:
        with cluster.api("n1") as api:
            make_users(api)
            enable(api)
        yield cluster


@pytest.fixture
def guarded(with_users: LiveCluster) -> Iterator[LiveCluster]:
    """A shared cluster with root, alice and bob, and authentication enabled."""
    yield with_users
    with_users.heal()


def assert_judges(cluster: LiveCluster, node: str) -> None:
    """Check passwords, permissions and tokens at one member."""
    with ApiClient(cluster.node(node)["client"]) as api:
        alice, root = log_in(api, "alice"), log_in(api, "root")
        assert isinstance(alice.put(b"a/" + node.encode()), bytes)
        assert alice.put(b"b") == DENIED
        assert isinstance(root.put(b"b"), bytes)
        assert isinstance(authenticate(api, "alice", "wrong"), Failed)
        assert isinstance(AuthClient(api).put(b"b"), Failed)


def test_every_member_knows_users_and_their_tokens(guarded: LiveCluster) -> None:
    """A token is valid at all members at once."""
    for giver in guarded.names:
        with guarded.api(giver) as api:
            token = log_in(api, "alice").token
        for taker in guarded.names:
            with guarded.api(taker) as api:
                alice = AuthClient(api, token)
                assert isinstance(alice.put(b"a/1"), bytes)
                assert isinstance(alice.get(b"a/1", serializable=True), bytes)
                assert alice.get(b"b", serializable=True) == DENIED
    for node in guarded.names:
        assert_judges(guarded, node)


def test_watch_of_a_user_goes_on_when_all_members_were_restarted(guarded: LiveCluster) -> None:
    """The client logs in again, because restarted members have forgotten its token."""
    with EtcdClient(guarded.endpoints, timeout_s=DEADLINE_S) as client:
        client.log_in("alice", PASSWORDS["alice"])
        watch = client.watch(rpc.WatchCreateRequest(key=b"a/1"))
        assert next(watch).created
        guarded.client.kill(["all"])
        guarded.heal()
        with guarded.api("n2") as api:
            assert isinstance(log_in(api, "alice").put(b"a/1"), bytes)
        told = next(watch).events
        Etcdctl(guarded.endpoints).done("user", "revoke-role", "alice", "a", "--user=root:secret")
        guarded.client.kill(["all"])
        guarded.heal()
        last = next(watch)
    Etcdctl(guarded.endpoints).done("user", "grant-role", "alice", "a", "--user=root:secret")

    assert [bytes(event.kv.key) for event in told] == [b"a/1"]
    assert last.canceled
    assert "permission denied" in last.cancel_reason


def test_supervisor_needs_no_user(guarded: LiveCluster) -> None:
    """Readiness, transfer and membership changes need no user. A new member gets the users in its
    snapshot."""
    guarded.home.done("-c", guarded.name, "kill", "leader")
    guarded.heal()
    guarded.client.wait("ready")
    guarded.home.done("-c", guarded.name, "transfer", guarded.followers[0])
    guarded.home.done("-c", guarded.name, "add")
    guarded.client.wait("converged")
    assert_judges(guarded, "n4")
    guarded.home.done("-c", guarded.name, "replace", "n2")
    guarded.client.wait("converged")
    assert_judges(guarded, "n2")
    guarded.home.done("-c", guarded.name, "remove", "n4")

    guarded.client.wait("ready")
    for row in guarded.status()["nodes"]:
        assert_judges(guarded, row["name"])


def test_load_of_the_owner_needs_no_user(guarded: LiveCluster) -> None:
    ours = ("-c", guarded.name)
    guarded.home.done(*ours, "bench", "--total", "500")
    guarded.home.done(*ours, "bench", "keep-alive", "--clients", "4", "--total", "50")
    guarded.home.done(*ours, "bench", "watch", "--clients", "4", "--total", "50")


@pytest.mark.long
def test_load_of_a_user_may_do_what_that_user_may(guarded: LiveCluster) -> None:
    """The same with named endpoints, where conclave's own token is not used."""
    bench = ("-c", guarded.name, "bench", "--total", "10")
    elsewhere = ("--endpoints", guarded.endpoint("n1"))

    assert "user name is empty" in guarded.home(*bench, *elsewhere).stderr
    for place in ((), elsewhere):
        assert "permission denied" in guarded.home(*bench, *place, "--user", "alice:tea").stderr
        guarded.home.done(*bench, *place, "--user", "root:secret")


def test_lease_expires_with_authentication_enabled(guarded: LiveCluster) -> None:
    with guarded.api("n2") as api:
        alice = log_in(api, "alice")
        grant = rpc.LeaseGrantRequest(ID=5, TTL=2)
        alice.call("/etcdserverpb.Lease/LeaseGrant", grant, rpc.LeaseGrantResponse)
        assert isinstance(alice.put(b"a/brief", lease=5), bytes)

        def gone() -> bool:
            request = rpc.RangeRequest(key=b"a/brief")
            return not alice.call(f"{KV}/Range", request, rpc.RangeResponse).kvs

        guarded.await_true(gone, "the key goes with its lease")


def test_users_go_to_an_etcd_and_come_back(
    guarded: LiveCluster, fresh: Callable[..., LiveCluster], tmp_path: Path
) -> None:
    with guarded.api("n1") as api:
        assert isinstance(log_in(api, "alice").put(b"a/1", b"kept"), bytes)
    saved, again = tmp_path / "saved.db", tmp_path / "again.db"
    root = "--user=root:secret"
    Etcdctl([guarded.endpoints[1]]).done("snapshot", "save", str(saved), root)
    etcdutl("snapshot", "restore", str(saved), "--data-dir", str(tmp_path / "data"))
    with running_etcd(tmp_path) as etcd:
        there = Etcdctl([etcd.address])
        assert there.done("get", "a/1", "--user=alice:tea") == "a/1\nkept\n"
        assert "permission denied" in there.run(["get", "b", "--user=alice:tea"]).error
        assert "invalid user ID" in there.run(["get", "a/1", "--user=alice:coffee"]).error
        assert there.done("user", "list", root).split() == ["alice", "bob", "root"]
        there.done("user", "add", "carol:cocoa", root)
        there.done("user", "grant-role", "carol", "a", root)
        there.done("snapshot", "save", str(again), root)

    returned = fresh(3, "--from-snapshot", str(again))
    for endpoint in returned.endpoints:
        here = Etcdctl([endpoint])
        assert here.done("get", "a/1", "--user=carol:cocoa") == "a/1\nkept\n"
        assert "permission denied" in here.run(["put", "b", "x", "--user=carol:cocoa"]).error
        assert "user name is empty" in here.run(["get", "a/1"]).error
    assert_judges(returned, "n1")


@pytest.fixture
def key(tmp_path: Path) -> Path:
    path = tmp_path / "private.pem"
    private = ec.generate_private_key(ec.SECP256R1())
    path.write_bytes(private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return path


def test_signed_tokens_are_good_until_users_or_roles_change(
    fresh: Callable[..., LiveCluster], key: Path
) -> None:
    """Also after a restart, because the members store nothing."""
    option = f"jwt,sign-method=ES256,priv-key={key},ttl=1h"
    cluster = fresh(3, "--auth-token", option, *CHEAP)
    with cluster.api("n1") as api:
        make_users(api)
        enable(api)
        token = log_in(api, "alice").token
    cluster.client.kill(["all"])
    cluster.heal()

    for node in cluster.names:
        with cluster.api(node) as api:
            assert isinstance(AuthClient(api, token).put(b"a/1"), bytes)
            assert AuthClient(api, token).put(b"b") == DENIED
            assert AuthClient(api, token + "x").put(b"a/1") == BAD_TOKEN
    Etcdctl(cluster.endpoints).done("role", "add", "another", "--user=root:secret")
    with cluster.api("n2") as api:
        answer = AuthClient(api, token).put(b"a/1")
        assert isinstance(answer, Failed)
        assert answer.text == "etcdserver: revision of auth store is old"
    assert_judges(cluster, "n3")


def test_missing_token_key_is_refused_before_the_start(
    fresh: Callable[..., LiveCluster], tmp_path: Path
) -> None:
    option = f"jwt,sign-method=ES256,priv-key={tmp_path}/missing.pem"

    with pytest.raises(AssertionError, match=r"cannot read key file \S+missing\.pem: No such file"):
        fresh(1, "--auth-token", option)


def test_certificate_says_which_user_a_client_is(fresh: Callable[..., LiveCluster]) -> None:
    """The certificate made by `up` belongs to root. A token takes precedence."""
    cluster = fresh(3, "--tls", "--client-cert-auth", "--bcrypt-cost", "4")
    with cluster.api("n1") as api:
        make_users(api)
        enable(api)

    for node in cluster.names:
        with cluster.api(node) as api:
            assert isinstance(AuthClient(api).put(b"anything"), bytes)
            assert log_in(api, "alice").put(b"anything") == DENIED
    cluster.home.done("-c", cluster.name, "transfer", cluster.followers[0])
    cluster.client.wait("ready")
    cluster.home.done("-c", cluster.name, "kv", "put", "anything", "else")
    alice = ("--user", "alice:tea")
    refused = cluster.home("-c", cluster.name, "kv", "put", "anything", "else", *alice)
    assert "permission denied" in refused.stderr

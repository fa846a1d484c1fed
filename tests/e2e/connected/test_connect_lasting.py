"""A connection goes on while its etcd changes: its members, data, users and certificates."""

import json
import re
from datetime import UTC, datetime, timedelta

import pytest
from cryptography.hazmat.primitives import serialization

from conclave import Cluster
from conclave.cluster.backups.jobs import save_snapshot
from conclave.cluster.methods.data import SaveSnapshot
from conclave.cluster.model.errors import Conflict
from conclave.cluster.operations.access import Access
from conclave.cluster.settings.certificate import key_pem
from conclave.node.client.etcd_client import CallFailed, ClientError, EtcdClient
from conclave.node.client.http import http_get
from conclave.node.proto import rpc
from tests.support.certificates import ServerCertificates, expire, reissue
from tests.support.connected import await_health
from tests.support.etcd_choice import chosen_etcd
from tests.support.etcd_cluster import EtcdCluster, free_ports
from tests.support.home import at_home
from tests.support.polling import until

pytestmark = pytest.mark.e2e
FAST = ("--unsafe-no-fsync", "--bcrypt-cost=4")
ROOT = "root", "secret"
LONG = pytest.mark.long


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        made.environment["CONCLAVE_PASSWORD"] = ROOT[1]
        yield made


def connect(home, etcd, *options):
    backups = "--backup-every", "1s", "--backup-to", str(home.directory / "backups")
    home.done("connect", "prod", "--endpoints", etcd.endpoints[0], *backups, *options)


def backups(home):
    return home.client("prod").status()["backups"]


def await_backup_of_a_write(home, endpoints, login=None):
    with EtcdClient(endpoints, login=login) as client:
        revision = client.put(rpc.PutRequest(key=b"key", value=b"value")).header.revision
    until(lambda: (backups(home)["newest"] or {}).get("revision") == revision, "a backup", 40)


def succeeds(request):
    try:
        return request() or True
    except ClientError:
        return False


def metric(home, name):
    found = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", Cluster("prod").metrics(), re.M)
    return [float(each) for each in found]


def enable_auth(endpoints):
    with EtcdClient(endpoints) as client:
        client.change_auth("UserAdd", rpc.AuthUserAddRequest(name="root", password=ROOT[1]))
        client.change_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        client.change_auth("AuthEnable", rpc.AuthEnableRequest())


def add_user(endpoints, name):
    with EtcdClient(endpoints, login=ROOT) as client:
        client.change_auth("UserAdd", rpc.AuthUserAddRequest(name=name, password=name))


def jwt_flag(directory):
    key = ServerCertificates(directory / "jwt").authority.key
    private, public = directory / "jwt.key", directory / "jwt.pub"
    private.write_bytes(key_pem(key))
    form = serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    public.write_bytes(key.public_key().public_bytes(*form))
    return f"--auth-token=jwt,pub-key={public},priv-key={private},sign-method=ES256"


@pytest.mark.long
def test_schedule_outlives_the_first_endpoint_and_a_new_cluster_id(home, tmp_path):
    with EtcdCluster(tmp_path, 2, FAST) as etcd:
        connect(home, etcd, "--allow-maintenance")
        with EtcdClient(etcd.endpoints[1:]) as client:
            first = next(each.ID for each in client.members() if each.name == "m0")
            until(lambda: succeeds(lambda: client.member_remove(first)), "the removal", 30)
        until(lambda: len(home.client("prod").status()["nodes"]) == 1, "the new members", 30)
        home.done("down", "-c", "prod")
        home.done("up", "-c", "prod")
        await_backup_of_a_write(home, etcd.endpoints[1:])
        before = home.client("prod").status()

        etcd.stop()
        other = f"--initial-cluster=m1={etcd.peer_urls[1]}", "--initial-cluster-token=other"
        etcd.start(1, *other, f"--data-dir={tmp_path / 'other'}")
        home.done("down", "-c", "prod")
        etcd.await_write()
        home.done("up", "-c", "prod")

        reason = Cluster("prod").health()["reasons"][0]
        assert reason["hint"].endswith(": conclave connect prod")
        assert home("compact", "-c", "prod").returncode != 0
        last = backups(home)["newest"]["path"]
        assert backups(home)["newest"]["revision"] == before["backups"]["newest"]["revision"]
        with pytest.raises(Conflict):  # a job that began before the change
            save_snapshot(Access(before), SaveSnapshot(path=str(tmp_path / "late.db")))

        accepted = home.document("connect", "prod", "--backup-keep", "1")
        assert "now names cluster" in accepted["warnings"][0]
        assert accepted["status"]["connection"]["maintenance"]
        for _ in range(2):
            await_backup_of_a_write(home, etcd.endpoints[1:])
        assert (tmp_path / last).exists()
        assert "member.removed" in (tmp_path / "data/conclave/prod/events.jsonl").read_text()


@LONG
def test_backups_go_on_after_a_restore_to_a_shorter_log(home, tmp_path):
    """A member does not respond to a simple token from beyond the end of its log."""
    with EtcdCluster(tmp_path, 1, FAST) as etcd:
        enable_auth(etcd.endpoints)
        with EtcdClient(etcd.endpoints, login=ROOT) as client:
            (tmp_path / "old.db").write_bytes(b"".join(client.snapshot()))
            for _ in range(200):
                client.put(rpc.PutRequest(key=b"key"))
        connect(home, etcd, "--user", "root")
        await_backup_of_a_write(home, etcd.endpoints, ROOT)
        last = backups(home)["newest"]["path"]

        etcd.await_write = lambda: None  # it has no user
        etcd.restore(tmp_path / "old.db")
        until(lambda: succeeds(lambda: add_user(etcd.endpoints, "a")), "the restored etcd", 30)

        await_backup_of_a_write(home, etcd.endpoints, ROOT)
        await_health(home, "degraded", "cluster history-changed")
        assert (tmp_path / last).exists()


@LONG
def test_hint_for_a_corrupt_description_keeps_the_schedule(home, tmp_path):
    with EtcdCluster(tmp_path, 1, FAST) as etcd:
        connect(home, etcd)
        home.done("down", "-c", "prod")
        path = tmp_path / "data/conclave/prod/cluster.json"
        stored = json.loads(path.read_text())
        stored["config"]["target"] = "{"
        path.write_text(json.dumps(stored))

        hint = home.document("connect", "prod")["hint"]
        home.done(*hint.replace("URL", etcd.endpoints[0]).split()[1:])

        assert backups(home)["every_ms"] == 1_000


@pytest.mark.long
@pytest.mark.parametrize("is_owner", [True, False])
def test_attached_command_stays_through_a_second_connect(home, tmp_path, is_owner):
    with EtcdCluster(tmp_path, 1, FAST) as etcd:
        connect(home, etcd)
        if is_owner:
            home.done("down", "-c", "prod")
        with home.start("up", "-c", "prod", "--attach") as unit:
            try:
                assert unit.stdout.readline().startswith("Connected")
                (port,) = free_ports(1)

                home.done("connect", "prod", "--metrics-listen", str(port))

                def get(path):
                    return http_get(f"127.0.0.1:{port}", path, None, 5)

                page = until(lambda: succeeds(lambda: get("/metrics")), "the metrics", 10)[1]
                version = chosen_etcd().release.text
                assert f'conclave_node_info{{node="m0",version="{version}"}}' in page.decode()
                assert b'conclave_node_database_size_bytes{node="m0"}' in page
                assert [get(path)[0] for path in ("/livez", "/v1/status", "/")] == [200, 404, 404]
                assert (
                    home("connect", "prod", "--metrics-listen", etcd.endpoints[0]).returncode == 7
                )
                assert unit.poll() is None
            finally:
                unit.kill() if is_owner else unit.terminate()
        until(lambda: home("status", "-c", "prod").returncode == 3, "the supervisor's end", 30)


def test_client_renews_a_stale_token_for_each_kind_of_request(tmp_path):
    with EtcdCluster(tmp_path, 1, [*FAST, jwt_flag(tmp_path)]) as etcd:
        with EtcdClient(etcd.endpoints, login=ROOT) as client:
            client.put(rpc.PutRequest(key=b"key"))
            enable_auth(etcd.endpoints)
            requests = [
                lambda: client.range(rpc.RangeRequest(key=b"key")).count == 1,
                lambda: b"".join(client.snapshot()),
                lambda: not next(client.watch(rpc.WatchCreateRequest(key=b"key"))).canceled,
                lambda: client.put(rpc.PutRequest(key=b"key")).header.revision,
            ]
            for number, request in enumerate(requests):
                assert request()
                add_user(etcd.endpoints, f"user{number}")
                assert request()
                client.token = "unknown"
                client.close()
                assert request()

        with EtcdClient(etcd.endpoints, login=("root", "wrong")) as client:
            before = logins(etcd)
            for _ in range(5):
                with pytest.raises(CallFailed, match="authentication failed"):
                    client.status()
            assert logins(etcd) == before + 1


def logins(etcd):
    _, page = http_get(etcd.endpoints[0], "/metrics", None, 5)
    return int(
        re.search(rb'grpc_server_started_total\{grpc_method="Authenticate".* (\d+)', page)[1]
    )


@pytest.mark.parametrize("kind", ["jwt", pytest.param("simple", marks=LONG)])
def test_backups_and_commands_go_on_with_a_new_token(home, tmp_path, kind):
    flags = [*FAST, *([jwt_flag(tmp_path)] if kind == "jwt" else [])]
    with EtcdCluster(tmp_path, 1, flags) as etcd:
        connect(home, etcd, "--user", "root", "--allow-maintenance")
        enable_auth(etcd.endpoints)
        await_backup_of_a_write(home, etcd.endpoints, ROOT)
        for number, command in enumerate(["kv get key", "snapshot save one.db", "defrag all"]):
            if kind == "simple":
                etcd.kill(0)
                etcd.start(0)
            name = f"user{number}"
            until(lambda name=name: succeeds(lambda: add_user(etcd.endpoints, name)), "a user", 30)
            await_health(home, "healthy")
            assert Cluster("prod").kv.get("key") is not None
            home.done(*command.split(), "-c", "prod")
        await_backup_of_a_write(home, etcd.endpoints, ROOT)


@LONG
def test_changed_password_is_reported_without_a_storm_of_logins(home, tmp_path):
    with EtcdCluster(tmp_path, 1, FAST) as etcd:
        enable_auth(etcd.endpoints)
        connect(home, etcd, "--user", "root")
        with EtcdClient(etcd.endpoints, login=ROOT) as client:
            change = rpc.AuthUserChangePasswordRequest(name="root", password="new")
            client.change_auth("UserChangePassword", change)
        until(lambda: "cannot log in" in backups(home)["error"], "the rejection", 30)
        before, failures = logins(etcd), backups(home)["failures"]

        until(lambda: backups(home)["failures"] >= failures + 5, "more attempts", 90)

        assert logins(etcd) <= before + 3
        assert metric(home, "conclave_backup_failing") == [1]


@pytest.mark.long
def test_peer_certificate_is_watched_and_its_expiry_stops_a_restart(home, tmp_path):
    pki = ServerCertificates(tmp_path / "tls")
    signer, path = key_pem(pki.authority.key), tmp_path / "tls/peer.crt"
    etcd = EtcdCluster(tmp_path, 1, [*FAST, *pki.peer_flags("peer")])
    etcd.peer_urls = [each.replace("http:", "https:") for each in etcd.peer_urls]
    now = datetime.now(UTC).replace(microsecond=0)
    reissue(path, signer, since=now - timedelta(days=300), until=now + timedelta(days=3))
    member = {"endpoint": etcd.endpoints[0], "via": "local", "check": "true"}
    member |= {"stop": f"touch {tmp_path}/stopped", "start": "true"}
    (tmp_path / "prod.yaml").write_text(json.dumps({"members": {"m0": member}}))
    with etcd:
        home.done("connect", "prod", "--target", "prod.yaml", "--allow-maintenance")
        for source in (["-c", "prod"], ["--endpoints", etcd.endpoints[0]]):
            (warning,) = home.document("health", *source)["warnings"]
            assert (warning["member"], "(peer port) expires at" in warning["text"]) == ("m0", True)
        expiry = metric(home, "conclave_certificate_expiry_timestamp_seconds")
        assert expiry == [(now + timedelta(days=3)).timestamp()]

        expire(path, signer)

        refusal = home("restart", "all", "--rolling", "--force", "-c", "prod")
        assert "m0 could not return" in refusal.stderr, refusal
        assert not (tmp_path / "stopped").exists()
        await_health(home, "degraded", "m0 certificate-expired")
        reissue(path, signer, until=now + timedelta(days=300))
        await_health(home, "healthy")

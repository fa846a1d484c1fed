"""The credentials of backups in S3 change while the supervisor runs."""

import pytest

from conclave import Cluster
from conclave.cluster.model.errors import BadRequest
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.support.etcd_cluster import EtcdCluster
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.ports import free_block
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import BUCKET, SECRET_KEY

pytestmark = pytest.mark.e2e
URL = f"s3://{BUCKET}/prod"
SCHEDULE = ("--backup-every", "1h", "--backup-lag", "300ms", "--backup-to", URL)


@pytest.fixture
def s3():
    with imitated_s3() as server:
        yield server


@pytest.fixture
def home(tmp_path, s3):
    with at_home(tmp_path) as made:
        yield made


def run(home, variables, *arguments):
    """Run a command in a shell with more variables, and return its warnings."""
    before = home.environment
    home.environment = before | variables
    result = home(*arguments)
    home.environment = before
    assert result.returncode == 0, result.stderr
    return result.stderr


def up(home, variables, *options):
    return run(home, variables, "up", "-n", "1", "--ports", str(free_block(3)), *options)


def flush(home, name="default"):
    until(lambda: home.client(name).call("snapshot.flush")["saved"], "the saved changes", 30)


def hint_of_failure(home):
    return until(lambda: (found := home.client().status()["backups"])["error"] and found)["hint"]


def test_next_up_renews_the_key_and_no_change_is_lost(home, s3, tmp_path, monkeypatch):
    up(home, s3.environment, *SCHEDULE)
    cluster, before = Cluster("default"), home.client().status()
    flush(home)
    new = s3.rotate("second") | {"AWS_SECRET_ACCESS_KEY": "second-secret"}
    cluster.kv.put("unsaved", "1")
    assert "export new values of AWS_ACCESS_KEY_ID" in hint_of_failure(home)
    cluster.kv.put("unsaved", "2")
    cluster.compact()  # only the recorder has the first change now

    assert "keeps its credentials" not in run(home, new, "up")
    flush(home)

    role = {"AWS_ENDPOINT_URL": s3.endpoint, "AWS_METADATA_ENDPOINT": s3.endpoint}
    assert "keeps its credentials" not in run(home, role, "up")
    assert "InvalidAccessKeyId" in run(home, new | {"AWS_ACCESS_KEY_ID": "unrelated"}, "up")
    s3.keys.add("reader")
    s3.deny("PutObject", "prod/.conclave-trial-*")
    assert "keeps its credentials" in run(home, new | {"AWS_ACCESS_KEY_ID": "reader"}, "up")
    s3.denied.clear()
    cluster.kv.put("after", "3")
    flush(home)
    run(
        home,
        new,
        "service",
        "add",
        "app",
        "--run",
        'echo "is ${AWS_ACCESS_KEY_ID:-none}"; sleep 99',
    )
    until(lambda: "is none" in home.done("logs", "app"), "the service's line")

    for name, value in s3.rotate("third").items():
        monkeypatch.setenv(name, value)
    Cluster.up()
    cluster.kv.put("from Python", "4")
    flush(home)

    run(home, s3.environment, "snapshot", "status", URL, "--rev", "2")
    assert home.client().status()["nodes"][0]["pid"] == before["nodes"][0]["pid"]
    assert not [each for each in home.client().events() if each["type"] == "backup.gap"]
    files = [
        each for root in (tmp_path, home.runtime) for each in root.rglob("*") if each.is_file()
    ]
    for secret in (SECRET_KEY, "second-secret"):
        assert not [each for each in files if secret.encode() in each.read_bytes()]


def test_file_is_read_again_and_never_replaced_by_the_role(home, s3, tmp_path):
    def write_key(key_id):
        s3.keys = {key_id, "instance"}
        file.write_text(f"[default]\naws_access_key_id={key_id}\naws_secret_access_key=secret")

    (file := tmp_path / ".aws/credentials").parent.mkdir()
    for name in ("AWS_SHARED_CREDENTIALS_FILE", "AWS_EC2_METADATA_DISABLED"):
        del home.environment[name]
    home.environment |= {"HOME": str(tmp_path), "AWS_METADATA_ENDPOINT": s3.endpoint}
    write_key("first")
    up(home, {"AWS_ENDPOINT_URL": s3.endpoint}, *SCHEDULE)
    flush(home)

    file.unlink()
    Cluster("default").kv.put("key", "value")
    assert str(file) in hint_of_failure(home)
    with pytest.raises(BadRequest, match="profile"):
        home.client().call("snapshot.list")  # a new worker
    write_key("second")
    flush(home)

    assert {each.signer for each in s3.requests} == {"first", "second"}


@pytest.mark.long
def test_running_cluster_gets_the_variables_for_a_new_destination(home, s3):
    up(home, {})

    with imitated_s3() as other:
        other.rotate("other")
        for server, prefix in ((s3, "first"), (other, "second")):
            run(home, server.environment, "up", "--rolling", *SCHEDULE[:-1], f"{URL}/{prefix}")

            flush(home)
            assert any(key.endswith(".db.gz") for key in server.objects())
        home.done("down")


def test_connect_renews_the_key_and_passes_it_to_the_next_supervisor(home, s3, tmp_path):
    with EtcdCluster(tmp_path / "etcd", 1) as etcd, EtcdClient(etcd.endpoints) as client:
        endpoints = ",".join(etcd.endpoints)
        run(home, s3.environment, "connect", "prod", "--endpoints", endpoints, *SCHEDULE)
        flush(home, "prod")

        for variables, options in ((s3.rotate("second"), ()), ({}, ("--backup-keep", "3"))):
            run(home, variables, "connect", "prod", *options)
            client.put(rpc.PutRequest(key=b"key"))
            flush(home, "prod")

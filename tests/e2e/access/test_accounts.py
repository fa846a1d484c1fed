"""Other accounts of this machine at the ports of the nodes, the relay and the proxy."""

import json
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import psutil
import pytest

from tests.e2e.conftest import ENGINES
from tests.support.etcdctl import BINARY, PATIENT, Etcdctl
from tests.support.other_account import NEEDS_OTHER_ACCOUNT, UID, run_as_other, socket_of

pytestmark = [pytest.mark.e2e, NEEDS_OTHER_ACCOUNT]
PUT = b'POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}'
every_engine = pytest.mark.parametrize("engine", ENGINES)


def other(endpoint, *arguments):
    return run_as_other(BINARY, f"--endpoints={endpoint}", *PATIENT, *arguments)


def connect_as_other(endpoint):
    host, _, port = endpoint.rpartition(":")
    client = socket_of(UID)
    client.settimeout(20)
    client.connect((host, int(port)))
    return client


def tap(cluster):
    variables = cluster.home.document("env", "--trace", "shell", "-c", cluster.name)["variables"]
    return variables["ETCDCTL_ENDPOINTS"].split(",")[0]


@every_engine
def test_no_port_of_a_default_cluster_serves_another_account(fresh, engine):
    cluster = fresh(1, *ENGINES[engine])
    owner = Etcdctl([tap(cluster)]).done
    owner("put", "a", "secret")
    ports = {
        each.laddr.port
        for process in cluster.processes()
        for each in process.net_connections("tcp")
        if each.status == psutil.CONN_LISTEN
    }

    assert len(ports) == {"conclave": 2, "etcd": 4}[engine]
    for port in ports:
        read = other(f"127.0.0.1:{port}", "get", "a")
        assert "secret" not in read.stdout
        assert f"user ID {UID} is refused" in read.stderr
        with connect_as_other(f"127.0.0.1:{port}") as client:
            client.sendall(PUT)
            assert client.recv(1_000).startswith(b"HTTP/1.1 403")
    assert "--share" in cluster.home.done("logs", "n1", "-c", cluster.name)
    assert "secret" in owner("get", "a")


def test_request_of_a_client_that_has_closed_is_not_applied(fresh):
    cluster = fresh(1)
    cluster.client.pause(["n1"])
    with connect_as_other(cluster.endpoint("n1")) as client:
        client.sendall(PUT)
    cluster.client.resume(["n1"])

    cluster.await_true(
        lambda: "unknown account" in cluster.home.done("logs", "n1", "-c", cluster.name), "the log"
    )
    assert cluster.contents("n1") == []


@every_engine
def test_other_account_is_served_only_while_there_are_users(fresh, engine):
    cluster = fresh(1, *ENGINES[engine], "--bcrypt-cost", "4")
    endpoints = cluster.endpoint("n1"), tap(cluster)
    owner = Etcdctl(endpoints[:1]).done
    for command in ("user add root:secret", "user grant-role root root", "auth enable"):
        owner(*command.split())

    for endpoint in endpoints:
        assert other(endpoint, "--user=root:secret", "put", "a", "1").stdout == "OK\n"
    clients = [*map(connect_as_other, endpoints)]
    for client in clients:
        client.sendall(PUT)
        assert b"403" not in client.recv(10_000).partition(b"\r\n")[0]
    owner("--user=root:secret", "auth", "disable")
    for client in clients:
        with client, pytest.raises(ConnectionError):  # noqa: PT012
            while client.recv(10_000):
                pass
            raise ConnectionError


@every_engine
def test_shared_cluster_serves_another_account(fresh, engine):
    cluster = fresh(1, *ENGINES[engine], "--share")

    for endpoint in (cluster.endpoint("n1"), tap(cluster)):
        assert other(endpoint, "put", "a", "1").stdout == "OK\n"
    listens = [each.laddr.port for each in psutil.Process(cluster.pid("n1")).net_connections("tcp")]
    assert cluster.port("n1") in listens
    refused = cluster.home(*cluster.up_command, "--no-share")
    assert "share" in refused.stderr
    assert refused.returncode == 7


@every_engine
@pytest.mark.first_in_ci
def test_tls_without_client_certificates_admits_no_other_account(fresh, engine):
    cluster = fresh(1, *ENGINES[engine], "--tls")
    quickly = ("--insecure-transport=false", "--insecure-skip-tls-verify", "--command-timeout=2s")

    assert other(cluster.endpoint("n1"), *quickly, "put", "a", "1").returncode == 1
    assert "another account" in cluster.home.done("logs", "n1", "-c", cluster.name)
    cluster.assert_serves("n1")


def test_real_etcd_refuses_a_foreign_web_page(fresh):
    cluster = fresh(1, *ENGINES["etcd"], "--cors=https://app.example")

    def put_from(origin):
        url, body = f"http://{cluster.endpoint('n1')}/v3/kv/put", b'{"key":"YQ=="}'
        with urlopen(Request(url, body, {"Origin": origin}), timeout=20) as response:
            assert response.headers["Access-Control-Allow-Origin"] in ("*", origin)
            return json.load(response)["header"]["revision"]

    with pytest.raises(HTTPError, match="403"):
        put_from("https://other.example")
    assert (put_from("http://localhost:3000"), put_from("https://app.example")) == ("2", "3")

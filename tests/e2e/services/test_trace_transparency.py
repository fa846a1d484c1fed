"""A traced client sees what an untraced one sees: the same outcome.

Each test runs one client at a member's own endpoint, and at that of the proxy.
`make bench-transparency` compares the durations.
"""

from __future__ import annotations

import json
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from http.client import HTTPException
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.settings.tls import ClusterTls, prepare
from conclave.node.api.wrong_answers import ERRORS
from conclave.node.client.connection import Address
from conclave.node.proto import rpc
from conclave.transport.tls import ClientFiles
from tests.cluster.traffic.test_connection import accepts, wait_until
from tests.e2e.conftest import cluster_name
from tests.support.api_client import ApiClient
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import DEADLINE_S, LiveCluster, running_cluster
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network
from tests.support.port_clients import (
    BAD_LINKS,
    LARGE,
    MEDIUM,
    OK,
    OPTIONS,
    ROW,
    SMALL_WINDOW_BYTES,
    TIMEOUT,
    WINDOWS,
    Client,
    Port,
    by_grpc,
    by_gzip,
    by_json,
    by_small_window,
    ports_of,
    put_rows,
)

pytestmark = pytest.mark.e2e

SHORT_S = 0.3
"""The time limit of a call that cannot get a response."""
PUT, GET = rpc.PutRequest(key=b"k", value=b"v"), rpc.RangeRequest(key=b"k")
HANDSHAKE = "import ssl, sys; ssl.get_server_certificate(tuple(sys.argv[1:]))"
each_protocol = pytest.mark.parametrize("client", [by_grpc, by_json])


def outcome(ports: list[Port], client: Client, request: Any) -> str:
    """Return the outcome, which has to be the same at both ports."""
    direct, traced = (client(request, each) for each in ports)
    assert traced == direct
    return direct


@contextmanager
def watching(port: Port) -> Iterator[Callable[[], None]]:
    """Open a watch, and yield a function that waits for its end."""

    def wait() -> None:
        with suppress(ConnectionError, HTTPException):
            events.read()

    with port.http() as http:
        http.request("POST", "/v3/watch", '{"create_request": {"key": "YQ=="}}')
        events = http.getresponse()
        assert b"created" in events.readline()
        yield wait


@pytest.fixture(scope="module", params=OPTIONS)
def shared(
    clusters: None, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LiveCluster]:
    """One member of each engine, with a few large values."""
    directory, options = tmp_path_factory.mktemp("shared"), OPTIONS[request.param]
    with running_cluster(directory, cluster_name(request), 1, *options) as cluster:
        put_rows(cluster)
        yield cluster


# A member exits.


@pytest.mark.long
@pytest.mark.parametrize("side", [0, 1], ids=["direct", "traced"])
def test_port_refuses_once_a_connection_has_noticed_a_kill(cluster: LiveCluster, side: int) -> None:
    port = ports_of(cluster)[side]
    for _ in range(3):
        with watching(port) as wait_for_end, ThreadPoolExecutor() as pool:
            pool.submit(cluster.client.kill, ["n1"])
            wait_for_end()
            assert not accepts(port.endpoint)

        cluster.client.start(["n1"])
        assert accepts(port.endpoint)


def test_port_refuses_once_a_watch_has_noticed_a_stop(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(1)
    for port in ports_of(cluster) * 2:
        with watching(port) as wait_for_end, ThreadPoolExecutor() as pool:
            pool.submit(cluster.client.stop, ["n1"])
            wait_for_end()
            assert not accepts(port.endpoint)
        cluster.client.start(["n1"])


def test_killed_member_ends_silent_connections_and_refuses_new_ones(cluster: LiveCluster) -> None:
    ports = ports_of(cluster)
    silent = [Address.parse(port.endpoint).connect(DEADLINE_S) for port in ports]
    assert outcome(ports, by_json, GET) == OK  # so the earlier connections are accepted

    cluster.client.kill(["n1"])

    for connection in silent:
        with connection:
            connection.settimeout(DEADLINE_S)
            assert connection.recv(1) == b""
    assert outcome(ports, by_json, GET) == "ConnectionRefusedError"
    assert outcome(ports, by_grpc, GET).startswith("UNAVAILABLE: failed to connect")


def test_kill_resets_a_connection_with_an_unread_request(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(1)
    direct, traced = ports_of(cluster)
    with direct.http() as first, traced.http() as second:
        cluster.client.pause(["n1"])
        for http in (first, second):
            http.request("GET", "/version")
        wait_until(lambda: "/version" in cluster.home.done("trace", "app"))

        cluster.client.kill(["n1"])

        for http in (first, second):
            with pytest.raises(ConnectionResetError, match="reset by peer"):
                http.getresponse()


# Faults.


@pytest.mark.first_in_ci
@each_protocol
@pytest.mark.parametrize("way", ["", "client:n1", "n1:client"], ids=["paused", "there", "back"])
def test_silent_member_causes_a_timeout(cluster: LiveCluster, client: Client, way: str) -> None:
    ports = ports_of(cluster, timeout_s=SHORT_S)
    if way:
        cluster.client.link([way], blocked=True)
        wait_until(lambda: client(GET, ports[0]) != OK)  # the relay polls the faults
    else:
        cluster.client.pause(["n1"])

    assert outcome(ports, client, GET) == TIMEOUT


@pytest.mark.first_in_ci
@each_protocol
@pytest.mark.parametrize("fault", BAD_LINKS, ids=lambda fault: next(iter(fault)))
def test_bad_link_fails_no_request(
    cluster: LiveCluster, client: Client, fault: dict[str, Any]
) -> None:
    cluster.client.link(["client-n1"], **fault)

    assert outcome(ports_of(cluster), client, MEDIUM) == OK


@pytest.mark.first_in_ci
@each_protocol
@pytest.mark.parametrize("large", LARGE)
def test_large_message_arrives_under_delay(
    cluster: LiveCluster, client: Client, large: str
) -> None:
    cluster.client.link(["client-n1"], delay_ms=50)

    assert outcome(ports_of(cluster), client, LARGE[large]) == OK


@pytest.mark.first_in_ci
@pytest.mark.parametrize("window", WINDOWS)
def test_small_window_limits_the_bytes_per_round_trip(cluster: LiveCluster, window: str) -> None:
    """Noise only adds time, so the lower bound is exact."""
    delay_ms = 20
    least_s = len(ROW) // SMALL_WINDOW_BYTES * 2 * delay_ms / 1000
    ports, row = ports_of(cluster), rpc.RangeRequest(key=b"row/0")

    def read(request: Any, port: Port) -> str:
        began = time.monotonic()
        assert by_small_window(window, request, port) == OK
        return OK if time.monotonic() - began >= least_s else "too fast"

    cluster.client.link(["client-n1"], delay_ms=delay_ms)
    wait_until(lambda: read(row, ports[0]) == OK)  # the relay polls the faults

    assert outcome(ports, read, row) == OK


def test_faults_inside_members_have_the_same_effect(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(3)
    ports, hurried = ports_of(cluster), ports_of(cluster, timeout_s=SHORT_S)
    for client in (by_grpc, by_json):
        for answer, error in ERRORS.items():
            cluster.client.link(["client-n1"], answer=answer)
            assert error.text in outcome(ports, client, PUT)
            cluster.client.heal()

    cluster.client.partition([["n1"]])

    for client in (by_grpc, by_json):
        assert outcome(ports, client, rpc.RangeRequest(key=b"k", serializable=True)) == OK
    assert outcome(hurried, by_json, PUT) == TIMEOUT


# Streams.


def test_keep_alives_in_an_open_request_renew_the_lease(cluster: LiveCluster) -> None:
    for lease, port in enumerate(ports_of(cluster), 1):
        message = b'{"ID": %d, "TTL": 600}\n' % lease
        chunk = b"%x\r\n%b\r\n" % (len(message), message)
        with port.http() as http:
            http.request("POST", "/v3/lease/grant", message)
            http.getresponse().read()
            as_curl = {"Transfer-Encoding": "chunked", "Expect": "100-continue"}
            http.request("POST", "/v3/lease/keepalive", chunk, as_curl)
            with http.sock.dup() as sending, http.getresponse() as responses:
                for _ in range(3):
                    assert json.loads(responses.readline())["result"]["TTL"] == "600"
                    sending.sendall(chunk)


# Settings of the client port.


@pytest.mark.first_in_ci
@pytest.mark.parametrize("client", [by_grpc, by_gzip, by_json])
@pytest.mark.parametrize("size", [1_800_000, 2_500_000])
def test_request_beyond_a_limit_gets_the_same_error(
    cluster: LiveCluster, client: Client, size: int
) -> None:
    assert outcome(ports_of(cluster), client, rpc.PutRequest(key=b"l", value=bytes(size))) != OK


@pytest.mark.first_in_ci
@pytest.mark.parametrize("engine", OPTIONS)
def test_tokens_have_the_same_effect(fresh: Callable[..., LiveCluster], engine: str) -> None:
    cluster = fresh(1, *OPTIONS[engine])
    etcdctl = Etcdctl(cluster.endpoints)
    etcdctl.done("user", "add", "root:word")
    etcdctl.done("auth", "enable")
    with ports_of(cluster)[1].http() as http:
        http.request("POST", "/v3/auth/authenticate", '{"name": "root", "password": "word"}')
        valid = json.load(http.getresponse())["token"]

    for client in (by_grpc, by_json):
        assert outcome(ports_of(cluster, token=valid), client, PUT) == OK
        assert "invalid auth token" in outcome(ports_of(cluster, token="a.1"), client, PUT)
        assert "user name is empty" in outcome(ports_of(cluster), client, PUT)


@pytest.mark.first_in_ci
@pytest.mark.parametrize("engine", OPTIONS)
def test_certificates_have_the_same_effect(fresh: Callable[..., LiveCluster], engine: str) -> None:
    cluster = fresh(1, *OPTIONS[engine], "--tls", "--client-cert-auth")
    anonymous = ports_of(cluster, tls=ClientFiles(cacert=cluster.tls.cacert))
    distrustful, plain = ports_of(cluster, tls=ClientFiles()), ports_of(cluster, tls=None)

    assert outcome(ports_of(cluster), by_grpc, PUT) == OK
    if engine == "conclave":  # etcd's gateway would need a client certificate of its own
        assert outcome(ports_of(cluster), by_json, PUT) == OK
    for ports in (anonymous, distrustful, plain):
        assert outcome(ports, by_grpc, PUT).startswith("UNAVAILABLE")
    assert outcome(distrustful, by_json, PUT) == "SSLCertVerificationError"


@pytest.mark.first_in_ci
@pytest.mark.parametrize(
    "options",
    [("--client-cert-auth",), OPTIONS["etcd"]],  # etcd does not read its clients' CA again
    ids=list(OPTIONS),
)
def test_renewed_certificates_take_effect(
    fresh: Callable[..., LiveCluster], tmp_path: Path, options: tuple[str, ...]
) -> None:
    cluster = fresh(1, "--tls", *options)
    ports, directory = ports_of(cluster), Path(cluster.tls.cacert).parent
    assert outcome(ports, by_grpc, PUT) == OK
    old = ClientFiles(cacert=str(shutil.copy(cluster.tls.cacert, tmp_path / "old.crt")))
    new = prepare(ClusterTls(own=True, client_cert_auth=True), tmp_path, "new", "127.0.0.1")

    shutil.copytree(Path(new.client.cacert).parent, directory, dirs_exist_ok=True)
    wait_until(lambda: by_grpc(PUT, ports[0]) == OK)

    assert outcome(ports, by_grpc, PUT) == OK
    outdated = [replace(port, tls=old) for port in ports]
    assert outcome(outdated, by_json, PUT) == "SSLCertVerificationError"


@pytest.mark.first_in_ci
@ONLY_ROOT
@pytest.mark.parametrize("listen", ["", "::", "::1", "containers", "{gateway} --open-to-network"])
def test_ports_are_open_at_the_same_addresses(clusters: None, tmp_path: Path, listen: str) -> None:
    def reached(port: Port) -> list[object]:
        number = Address.parse(port.endpoint).port
        hosts = ("127.0.0.1", "127.0.0.2", "[::1]", other.gateway)
        with ApiClient(port.address, port.tls) as api:
            path = "/etcdserverpb.Cluster/MemberList"
            (member,) = api.call(path, rpc.MemberListRequest(), rpc.MemberListResponse).members
        remote = other.run(sys.executable, "-c", HANDSHAKE, other.gateway, str(number))
        return [
            [by_json(GET, replace(port, endpoint=f"{host}:{number}")) for host in hosts],
            [url.removesuffix(str(number)) for url in member.clientURLs],
            remote.returncode,
        ]

    with own_network(), OtherHost("machine") as other:
        options = f"--listen {listen}".format(gateway=other.gateway).split() if listen else ()
        with running_cluster(tmp_path, "listen", 1, "--tls", *options) as cluster:
            direct, traced = map(reached, ports_of(cluster))

    assert traced == direct

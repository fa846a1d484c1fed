"""The API server's egress proxy, over real sockets. No connection leaves this machine."""

import json
import socket
import ssl
import threading
from pathlib import Path

import pytest
import yaml

from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.control_plane.egress import (
    NO_CONTAINERS,
    Egress,
    direct_environment,
)
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.this_machine import addresses_here, is_here
from conclave.tools.kube.fake_addresses import KUBELET_PORT
from conclave.tools.kube.fake_nodes.node import node_address
from tests.support.other_host import ONLY_ROOT, own_network

ADDRESS = node_address("fake-1")
REQUEST = b"GET / HTTP/1.1\r\nHost: it\r\n\r\n"


@pytest.fixture
def connect(tmp_path):
    """Connect as the API server does: returns the connection, and the answer to CONNECT."""
    files = PlaneFiles(tmp_path)
    files.prepare("default")
    files.write_port(1)
    listener = socket.create_server(("127.0.0.1", 0))
    egress = Egress(files, listener)
    threading.Thread(target=egress.serve_forever, args=(0.01,), daemon=True).start()
    opened = []

    def connection_to(target):
        connection = socket.create_connection(listener.getsockname(), timeout=60)
        opened.append(connection)
        connection.sendall(f"CONNECT {target} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
        answer = b""
        while not answer.endswith(b"\r\n\r\n"):
            answer += connection.recv(1)
        return connection, answer.decode()

    yield connection_to
    for connection in opened:
        connection.close()
    egress.shutdown()
    egress.server_close()


def all_of(connection):
    content = b""
    while piece := connection.recv(65_536):
        content += piece
    return content


@pytest.mark.parametrize(
    "target", ["192.0.2.1:443", "10.1.0.7:443", "[2001:db8::1]:443", "webhook.example.com:443"]
)
def test_other_machines_are_refused_with_the_reason(connect, target):
    _, answer = connect(target)

    assert answer.startswith(
        "HTTP/1.1 502 conclave only allows Kubernetes to connect to this machine"
    )


def test_service_without_a_program_says_how_to_serve_it(connect):
    _, answer = connect("10.0.0.17:443")

    assert answer.startswith("HTTP/1.1 502 nothing is running behind this Service; to route it")


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "Hook.localhost", socket.gethostname()])
def test_program_on_this_machine_is_reached(connect, host):
    with socket.create_server(("127.0.0.1", 0)) as server:
        connection, answer = connect(f"{host}:{server.getsockname()[1]}")
        there, _ = server.accept()
        with there:
            connection.sendall(b"asked")
            asked = there.recv(5)
            there.sendall(b"answered")
        told = all_of(connection)

    assert answer.startswith("HTTP/1.1 200")
    assert (asked, told) == (b"asked", b"answered")


def test_port_without_a_program_is_a_refusal(connect):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
    _, answer = connect(f"127.0.0.1:{port}")

    assert answer.startswith("HTTP/1.1 502 Connection refused")


@pytest.mark.parametrize("target", ["198.18.0.1:80", f"{ADDRESS}:{KUBELET_PORT}"])
@pytest.mark.parametrize("secured", [False, True])
def test_fake_pods_and_kubelets_explain_themselves(connect, target, secured):
    connection, _ = connect(target)
    if secured:
        client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
        connection = client.wrap_socket(connection)
    connection.sendall(REQUEST)
    head, _, body = all_of(connection).partition(b"\r\n\r\n")

    if target.startswith(ADDRESS):  # `kubectl exec` prints a plain text
        assert head.startswith(b"HTTP/1.1 400")
        assert body == NO_CONTAINERS.encode()
        # `kubectl port-forward` reads it as YAML, and prints nothing of an object.
        assert yaml.safe_load(body) == NO_CONTAINERS
    else:
        assert head.startswith(b"HTTP/1.1 501")
        assert json.loads(body)["kind"] == "Status"
        assert json.loads(body)["message"] == NO_CONTAINERS


@pytest.mark.parametrize(
    ("query", "shown"),
    [
        ("web", b"one\ntwo\n"),
        ("web?tailLines=1", b"two\n"),
        ("web?tailLines=9", b"one\ntwo\n"),
        ("web?limitBytes=5", b"one\nt"),
        ("web?tailLines=1&timestamps=true", b"2026-01-01T00:00:00.000000000Z two\n"),
        ("web?previous=true", b'container "web" in pod "web" has no previous run'),
        ("crashes", b"one\ntwo\n"),
        ("crashes?previous=true", b"one\ntwo\n"),
        ("late", b'container "late" in pod "web" is waiting to start'),
    ],
)
def test_log_of_a_pod_is_its_annotation(connect, monkeypatch, query, shown):
    async def get(_, path):
        assert path == "/api/v1/namespaces/shop/pods/web"
        run = {"startedAt": "2026-01-01T00:00:00Z"}
        statuses = [
            {"name": "web", "state": {"running": run}},
            {"name": "crashes", "state": {"waiting": {}}, "lastState": {"terminated": run}},
        ]
        return {
            "metadata": {"name": "web", "annotations": {"conclave/logs": "one\ntwo"}},
            "spec": {"containers": [{"name": "web"}, {"name": "late"}]},
            "status": {"containerStatuses": statuses},
        }

    monkeypatch.setattr(KubeClient, "get", get)
    connection, _ = connect(f"{ADDRESS}:{KUBELET_PORT}")
    connection.sendall(f"GET /containerLogs/shop/web/{query} HTTP/1.1\r\n\r\n".encode())

    assert all_of(connection).partition(b"\r\n\r\n")[2] == shown


def test_hosts_file_names_only_addresses_of_this_machine(tmp_path):
    hosts = tmp_path / "hosts"
    hosts.write_text("127.0.0.7 other hook.test # far.test\n192.0.2.7 far.test\nbroken\n")

    assert addresses_here("hook.test.", hosts) == ["127.0.0.7"]
    assert addresses_here("far.test", hosts) == []


@ONLY_ROOT
def test_address_that_can_be_bound_need_not_be_here():
    with own_network():
        Path("/proc/sys/net/ipv4/ip_nonlocal_bind").write_text("1")

        assert not is_here("192.0.2.7")


def test_names_are_never_looked_up(monkeypatch):
    """Threads of earlier tests may look up other names meanwhile."""
    names = []

    def look_up(name, *_, **__):
        names.append(name)
        raise socket.gaierror

    monkeypatch.setattr(socket, "getaddrinfo", look_up)

    assert not is_here("webhook.example.com")
    assert "webhook.example.com" not in names


def test_proxies_and_the_surrounding_cluster_are_left_out(monkeypatch):
    names = ("http_proxy", "HTTPS_PROXY", "all_proxy", "KUBERNETES_SERVICE_HOST")
    for name in names:
        monkeypatch.setenv(name, "127.0.0.1")

    assert direct_environment().keys().isdisjoint(names)

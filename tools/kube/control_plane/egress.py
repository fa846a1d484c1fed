"""The proxy through which the API server connects to nodes, pods, services and webhooks.
Kubernetes calls this traffic egress.

The API server sends an HTTP CONNECT for `kubectl logs`, `kubectl exec`, `…/pods/NAME/proxy/` and
webhooks. The objects may be a copy of production's, and the addresses of fake pods and Services may
belong to other machines. So this proxy never connects beyond this machine. It decides by the
address:

- A Service or a pod is offered to each stand-in (`tools.kube.stand_in`), until one accepts it.
- A fake node or pod runs no containers. The proxy itself answers, with a log or an explanation.
- An address of this machine is connected.
- Any other address is refused with status 502.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import ssl
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from ipaddress import ip_address, ip_network
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from threading import Thread
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

import yaml

from conclave import syscalls
from conclave.cluster.host.places import SOCKET_PATH_MAX
from conclave.cluster.settings.variables import without_other_kubernetes
from conclave.node.kernel import name_process
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.control_plane.address import own_server
from conclave.tools.kube.control_plane.files import SERVICE_RANGE, PlaneFiles
from conclave.tools.kube.control_plane.this_machine import addresses_here
from conclave.tools.kube.errors import NOT_READY, KubeError
from conclave.tools.kube.fake_addresses import KUBELET_PORT, POOL
from conclave.tools.kube.fake_logs import log_pieces
from conclave.transport.readable import readable

SOCKET: Final = "egress.sock"
CONFIG: Final = "egress.yaml"
TRAFFIC: Final = ("cluster", "controlplane")
"""Kubernetes' names for its connections to nodes, pods and Services, and to webhooks with a URL."""
CONNECT_S: Final = 10.0
OFFER_S: Final = 4.0
"""A stand-in may be paused. A webhook's default timeout leaves time for another replica."""
FOLLOW_S: Final = 0.2
"""The time between two looks at a log that a client follows."""
ACCEPTED: Final = b"+"
PIECE_BYTES: Final = 1 << 16
TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a client that speaks TLS."""
PROXY_VARIABLES: Final = frozenset({"HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"})
"""In any letter case. The API server would ask such a proxy for the addresses of pods."""
ELSEWHERE: Final = "conclave only allows Kubernetes to connect to this machine"
NO_SERVICE: Final = (
    "nothing is running behind this Service; to route it to this machine, "
    "start a service with 'deployment', or use type ExternalName with externalName localhost"
)
NO_CONTAINERS: Final = "fake nodes run no containers, so there is nothing to connect to"
"""Must have no colon: kubectl would read the answer as YAML, and print nothing."""
LOGS: Final = "/containerLogs/"


class Egress(ThreadingUnixStreamServer):
    """Serves the connections of one API server, each in a thread."""

    daemon_threads = True

    def __init__(self, files: PlaneFiles, listener: socket.socket) -> None:
        super().__init__("", EgressHandler, bind_and_activate=False)
        self.socket.close()
        self.socket = listener
        self.files = files
        self.tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self.tls.load_cert_chain(files.path("server.crt"), files.path("server.key"))


class EgressHandler(BaseHTTPRequestHandler):
    """One connection of the API server."""

    server: Egress
    protocol_version = "HTTP/1.1"
    timeout = None
    _is_kubelet = False

    def do_CONNECT(self) -> None:
        """Connect to an address, if it belongs to this machine."""
        host, _, port = self.path.rpartition(":")
        host = host.strip("[]")
        fake = is_fake(host, int(port))
        self._is_kubelet = fake and int(port) == KUBELET_PORT
        is_offered = is_service(host) or (fake and not self._is_kubelet)
        there = _connect_stand_in(self.server.files, self.path) if is_offered else None
        if fake and there is None:
            self._accept()
            self._speak_tls()  # the next requests are answered below
            return
        self.close_connection = True
        addresses = [] if there else addresses_here(host)
        if there is None and not addresses:
            unserved = NOT_READY if self.server.files.stand_ins.exists() else NO_SERVICE
            self._refuse(unserved if is_service(host) else ELSEWHERE)
            return
        try:
            there = there or _connect_here(addresses, int(port))
        except OSError as error:
            self._refuse(str(error.strerror or error))
            return
        there.settimeout(None)
        with there:
            self._accept()
            Thread(target=_copy, args=(there, self.connection), daemon=True).start()
            _copy(self.connection, there)

    def __getattr__(self, name: str) -> Any:
        """Answer all other methods in the same way: `do_GET`, `do_POST`, …"""
        if name.startswith("do_"):
            return self.explain
        raise AttributeError(name)

    def explain(self) -> None:
        """Answer in the place of a fake pod, or of the kubelet of its node."""
        if not self._is_kubelet:
            status = {"kind": "Status", "apiVersion": "v1", "status": "Failure"}
            status |= {"reason": "NotImplemented", "message": NO_CONTAINERS}
            body = json.dumps(status | {"code": HTTPStatus.NOT_IMPLEMENTED}).encode()
            self._answer(HTTPStatus.NOT_IMPLEMENTED, "application/json", body)
            return
        url = urlsplit(self.path)
        try:
            if not url.path.startswith(LOGS):
                raise KubeError(NO_CONTAINERS)
            namespace, name, container = url.path.removeprefix(LOGS).split("/")[:3]
            client = KubeClient(own_server(self.server.files, ""))
            pod = asyncio.run(client.get(f"/api/v1/namespaces/{namespace}/pods/{name}"))
            options = dict(parse_qsl(url.query))
            pieces = log_pieces(pod, container, options, self.server.files)
        except KubeError as error:
            self._answer(HTTPStatus.BAD_REQUEST, "text/plain", error.message.encode())
            return
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Connection", "close")
        self.end_headers()
        with suppress(OSError):  # the client has stopped following
            for piece in pieces:
                self.wfile.write(piece)
                if not piece and readable(self.connection.fileno(), timeout_s=FOLLOW_S):
                    break

    def _answer(self, status: HTTPStatus, kind: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        """Log no requests. This process shares its log with the API server."""

    def _accept(self) -> None:
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")

    def _refuse(self, reason: str) -> None:
        self.wfile.write(f"HTTP/1.1 502 {reason}\r\nContent-Length: 0\r\n\r\n".encode())

    def _speak_tls(self) -> None:
        if self.connection.recv(1, socket.MSG_PEEK) == TLS_HANDSHAKE:
            self.request = self.server.tls.wrap_socket(self.connection, server_side=True)
            self.setup()
        self.close_connection = False


def is_fake(host: str, port: int) -> bool:
    """Whether an address is that of a fake pod, or of the kubelet of a fake node."""
    with suppress(ValueError):
        # A stored node may have a loopback address until it reports again.
        return ip_address(host) in POOL or (host, port) == ("127.0.0.1", KUBELET_PORT)
    return False


def is_service(host: str) -> bool:
    """Whether an address is that of a service in Kubernetes."""
    with suppress(ValueError):
        return ip_address(host) in ip_network(SERVICE_RANGE)
    return False


def _connect_here(addresses: Sequence[str], port: int) -> socket.socket:
    """Connect to the first address that accepts. Raises `OSError`."""
    for address in addresses[:-1]:
        with suppress(OSError):
            return socket.create_connection((address, port), CONNECT_S)
    return socket.create_connection((addresses[-1], port), CONNECT_S)


def begin(files: PlaneFiles) -> str:
    """Fork the proxy. It ends with this process, which the caller replaces by kube-apiserver.

    Returns:
        The path of the configuration for kube-apiserver.
    """
    path = _socket_path(files.folder)
    connection = {"proxyProtocol": "HTTPConnect", "transport": {"uds": {"udsName": path}}}
    config = {
        "apiVersion": "apiserver.k8s.io/v1beta1",
        "kind": "EgressSelectorConfiguration",
        "egressSelections": [{"name": name, "connection": connection} for name in TRAFFIC],
    }
    files.write(CONFIG, yaml.safe_dump(config).encode())
    (files.folder / SOCKET).unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(path)
    listener.listen()
    parent = os.getpid()
    if os.fork() == 0:
        try:
            syscalls.die_with_parent()
            if os.getppid() == parent:
                name_process("kube-egress")
                Egress(files, listener).serve_forever()
        finally:
            os._exit(1)
    listener.close()
    return files.path(CONFIG)


def direct_environment() -> dict[str, str]:
    """The environment of a part: without HTTP proxies, and without the cluster of a surrounding
    pod, from which the controller manager and the scheduler would read their client CAs."""
    kept = without_other_kubernetes(os.environ)
    return {key: text for key, text in kept.items() if key.upper() not in PROXY_VARIABLES}


@contextmanager
def socket_address(directory: Path) -> Iterator[str]:
    """Provide a short path of the socket in a stand-in's directory."""
    descriptor = os.open(directory, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{descriptor}/{SOCKET}"
    finally:
        os.close(descriptor)


def _connect_stand_in(files: PlaneFiles, target: str) -> socket.socket | None:
    """Return a connection to a program behind `IP:PORT`; None = none is ready."""
    for directory in sorted(files.stand_ins.glob("*")):
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(OFFER_S)
        with suppress(OSError), socket_address(directory) as address:
            connection.connect(address)
            connection.sendall(f"{target}\n".encode())
            if connection.recv(len(ACCEPTED)) == ACCEPTED:
                return connection
        connection.close()
    return None


def _socket_path(folder: Path) -> str:
    """The path of the socket. If it is too long for a socket address, the folder is opened, and the
    path leads through that descriptor, which the API server inherits."""
    path = str(folder / SOCKET)
    if len(os.fsencode(path)) <= SOCKET_PATH_MAX:
        return path
    descriptor = os.open(folder, os.O_PATH | os.O_DIRECTORY)
    os.set_inheritable(descriptor, True)
    return f"/proc/self/fd/{descriptor}/{SOCKET}"


def _copy(source: socket.socket, target: socket.socket) -> None:
    """Pass on what arrives, until the source ends."""
    with suppress(OSError):
        while piece := source.recv(PIECE_BYTES):
            target.sendall(piece)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)

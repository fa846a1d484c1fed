"""Clients that send one request to a member's own port, or to the proxy's port for it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any

import grpc

from conclave.node.api.json_message import encode
from conclave.node.client.connection import Address
from conclave.node.proto import rpc
from conclave.transport.grpc import CallEnded, GrpcClient, Status
from conclave.transport.http2.limits import Limits
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.context import client_context
from tests.cluster.traffic.test_connection import Peer
from tests.e2e.conftest import ENGINES
from tests.support.api_client import ApiClient
from tests.support.live_cluster import DEADLINE_S, LiveCluster

OK, TIMEOUT = "ok", "timeout"
OPTIONS = {"conclave": (), "etcd": (*ENGINES["etcd"], "--client-links")}
"""Of `up`, for each engine."""
ROWS, ROW = 6, b"x" * 1_000_000
SMALL_WINDOW_BYTES = 1 << 16
WINDOWS = ("stream_window_bytes", "connection_window_bytes")
BAD_LINKS = ({"delay_ms": 50}, {"jitter_ms": 20}, {"loss": 0.002}, {"rate_bytes": 300_000})
MEDIUM = rpc.PutRequest(key=b"l", value=ROW[:50_000])
LARGE = {
    "response": rpc.RangeRequest(key=b"row/", range_end=b"row0"),
    "request": rpc.PutRequest(key=b"l", value=ROW),
}


@dataclass(frozen=True)
class Port:
    """An endpoint, and how a client uses it."""

    endpoint: str
    tls: ClientFiles | None
    token: str = ""
    timeout_s: float = DEADLINE_S

    @property
    def address(self) -> str:
        return self.endpoint.removeprefix("https://")

    def http(self) -> closing[HTTPConnection]:
        if self.tls is None:
            return closing(HTTPConnection(self.address, timeout=self.timeout_s))
        context = client_context(self.tls)
        context.set_alpn_protocols(["http/1.1"])
        return closing(HTTPSConnection(self.address, timeout=self.timeout_s, context=context))


def ports_of(cluster: LiveCluster, **settings: Any) -> list[Port]:
    """The port of n1, and the proxy's port for it."""
    traced = cluster.client.trace_open("app")["variables"]["ETCDCTL_ENDPOINTS"].split(",")[0]
    return [
        replace(Port(each, cluster.tls), **settings) for each in (cluster.endpoint("n1"), traced)
    ]


def by_grpc(request: Any, port: Port, compression: grpc.Compression | None = None) -> str:
    method = type(request).__name__.removesuffix("Request")
    metadata = [("token", port.token)] if port.token else []
    with ApiClient(port.address, port.tls) as client:
        call = client.channel.unary_unary(f"/etcdserverpb.KV/{method}")
        try:
            call(request.SerializeToString(), port.timeout_s, metadata, compression=compression)
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED:
                return TIMEOUT
            # The rest of grpcio's own text has the address.
            return f"{error.code().name}: {error.details().partition('; last error')[0]}"
    return OK


def by_gzip(request: Any, port: Port) -> str:
    return by_grpc(request, port, grpc.Compression.Gzip)


def by_json(request: Any, port: Port) -> str:
    method = type(request).__name__.removesuffix("Request").lower()
    headers = {"Authorization": port.token} if port.token else {}
    with port.http() as http:
        try:
            http.request("POST", f"/v3/kv/{method}", encode(request), headers)
            response = http.getresponse()
            body = response.read()
        except TimeoutError:
            return TIMEOUT
        except (OSError, HTTPException) as error:
            return type(error).__name__
    return OK if response.status == 200 else f"{response.status}: {body.decode()}"


def by_small_window(window: str, request: Any, port: Port) -> str:
    """Read with 64 KiB for this window of HTTP/2, as npm's etcd3 does."""
    with Address.parse(port.endpoint).connect(DEADLINE_S) as connected:
        service = Peer(GrpcClient("a", limits=Limits(**{window: SMALL_WINDOW_BYTES})), connected)
        service.codec.unary("/etcdserverpb.KV/Range", request.SerializeToString())
        status = service.until(CallEnded).status
    return OK if status == Status.OK else str(status)


Client = Callable[[Any, Port], str]


def put_rows(cluster: LiveCluster) -> None:
    """Write the large values that `LARGE` reads."""
    with cluster.api("n1") as api:
        for number in range(ROWS):
            api.put(b"row/%d" % number, ROW)

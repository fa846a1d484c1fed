"""Reads or writes one key through a member's JSON gateway.

Protobuf and the gRPC codec take longer to import than the rest of `conclave kv get` takes to run.
This module needs only a socket and `json`. It serves the usual case, and returns None to leave a
request to the gRPC client, which has TLS, users, failover and the limits of a target. A write that
was sent is never left to that client.

Requests and responses have the fields of the protobuf messages. In JSON, bytes are base64, large
numbers are strings, and empty fields are missing. Source: protobuf's JSON mapping.
"""

from __future__ import annotations

import json
import socket
import time
from binascii import a2b_base64, b2a_base64
from collections.abc import Mapping
from contextlib import suppress
from io import BytesIO
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.node_choice import data_warnings, endpoints_of, serving_first
from conclave.tools.cli.framework.etcd_failures import (
    DEADLINE_EXCEEDED,
    UNAVAILABLE,
    add_unknown_outcome,
    call_failure,
    unreachable,
)
from conclave.tools.cli.own_tap import through_own_tap
from conclave.transport.http1_blocking import (
    Response,
    encode_request,
)

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument

REQUEST_BYTES_MAX = 64 * 1024
"""Larger requests go through gRPC, which costs the member less."""
RECEIVE_BYTES = 256 * 1024
NOT_FOUND = 404
CANCELLED = 1
UNANSWERED = (CANCELLED, DEADLINE_EXCEEDED, UNAVAILABLE)
"""gRPC status codes that do not say whether a request had an effect."""
Fields = Mapping[str, bytes | str | int]


class NotSent(Exception):
    """The gateway has not received the request, or does not exist."""


def read_key(status: StatusDocument, request: Fields, timeout_s: float) -> SimpleNamespace | None:
    """Return the fields of the RangeResponse; None = use gRPC.

    Raises:
        Failure: the member has refused the request, or the time is over.
    """
    if status["engine"] == "etcd":  # see `cluster.client.confirmation`
        return None
    try:
        found = _call(_endpoints(status), "range", request, timeout_s)
    except (NotSent, OSError):
        return None
    if "code" in found:
        raise call_failure(found["code"], found["message"], cluster=status["cluster"])
    return SimpleNamespace(
        header=_header(found["header"]),
        kvs=[_pair(each) for each in found.get("kvs", ())],
        count=int(found.get("count", 0)),
        more=found.get("more", False),
    )


def write_key(status: StatusDocument, request: Fields, timeout_s: float) -> SimpleNamespace | None:
    """Return the fields of the PutResponse; None = nothing was written, use gRPC.

    Raises:
        Failure: the write has failed. Its cause says if it may have been applied.
    """
    endpoints = _endpoints(status)
    try:
        found = _call(endpoints, "put", request, timeout_s)
    except NotSent:
        return None
    except OSError as error:
        failure = unreachable("the connection was lost before the response arrived", endpoints)
        add_unknown_outcome(failure)
        raise failure from error
    if "code" in found:
        failure = call_failure(found["code"], found["message"], cluster=status["cluster"])
        if found["code"] in UNANSWERED:
            add_unknown_outcome(failure)
        raise failure
    return SimpleNamespace(header=_header(found["header"]), prev_kv=_pair(found.get("prev_kv", {})))


def _endpoints(status: StatusDocument) -> list[str]:
    """The endpoints of a cluster, the best first; [] = it needs the gRPC client."""
    is_plain = status["tls"] is None and capabilities_of(status).runs_members
    if not is_plain or through_own_tap(status) is not status:
        return []
    endpoints = serving_first(status, endpoints_of(status))
    return [] if data_warnings(status, endpoints) else endpoints


def _call(endpoints: list[str], method: str, request: Fields, timeout_s: float) -> dict[str, Any]:
    """Send a request to the first endpoint. Returns its response, or `code` and `message`.

    Raises:
        NotSent: the request has had no effect.
        OSError: the connection was lost.
    """
    size = sum(len(value) for value in request.values() if isinstance(value, bytes))
    if not endpoints or size > REQUEST_BYTES_MAX or timeout_s <= 0:
        raise NotSent
    body = json.dumps(request, default=lambda data: b2a_base64(data, newline=False).decode())
    headers = {"Host": endpoints[0], "Connection": "close", "Content-Type": "application/json"}
    encoded = encode_request("POST", f"/v3/kv/{method}", headers, body.encode())
    try:
        response = Response(BytesIO(_exchange(endpoints[0], encoded, timeout_s)))
    except TimeoutError:
        return {"code": DEADLINE_EXCEEDED, "message": "context deadline exceeded"}
    with suppress(ValueError):
        found: dict[str, Any] = json.loads(response.body())
        return found
    if response.status == NOT_FOUND:  # etcd --enable-grpc-gateway=false
        raise NotSent
    raise ConnectionResetError


def _exchange(endpoint: str, request: bytes, timeout_s: float) -> bytes:
    """Send bytes on a new connection, and return all that arrive until it is closed."""
    end_s = time.monotonic() + timeout_s
    host, _, port = endpoint.rpartition(":")
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as connection:
        connection.settimeout(timeout_s)
        try:
            connection.connect((host.strip("[]"), int(port)))
        except OSError as error:
            raise NotSent from error
        connection.sendall(request)
        response = bytearray()
        while (left_s := end_s - time.monotonic()) > 0:
            connection.settimeout(left_s)
            if not (part := connection.recv(RECEIVE_BYTES)):
                return bytes(response)
            response += part
    raise TimeoutError


def _header(found: Mapping[str, str]) -> SimpleNamespace:
    names = ("cluster_id", "member_id", "revision", "raft_term")
    return SimpleNamespace(**{name: int(found.get(name, 0)) for name in names})


def _pair(found: Mapping[str, str]) -> SimpleNamespace:
    names = ("create_revision", "mod_revision", "version", "lease")
    return SimpleNamespace(
        key=a2b_base64(found.get("key", "")),
        value=a2b_base64(found.get("value", "")),
        **{name: int(found.get(name, 0)) for name in names},
    )

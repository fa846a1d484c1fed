"""A client whose streams use the JSON gateway, so that one test can run against both protocols.

The protobuf library converts the messages, not conclave. Like etcd3gw, the client expects one JSON
document in each HTTP chunk.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Iterable, Iterator
from typing import Any, Self

import grpc  # type: ignore[import-untyped]
from google.protobuf import json_format

from conclave.node.api.route import ROUTES
from conclave.node.api.service import messages_of
from tests.support.api_client import DEADLINE_SECONDS, ApiClient, Metadata

PATHS = {f"/{service}/{name}": f"/v3/{path}" for path, (service, name) in ROUTES.items()}
CODES = {code.value[0]: code for code in grpc.StatusCode}


class GatewayClient(ApiClient):
    """Unary calls still use gRPC. All requests of a stream are sent at once, in the body."""

    def __init__(self, address: str) -> None:
        super().__init__(address)
        self._streams: list[GatewayStream] = []

    def __exit__(self, *_: object) -> None:
        for stream in self._streams:
            stream.cancel()
        super().__exit__()

    def stream(self, path: str, requests: Iterable[bytes], metadata: Metadata = ()) -> Any:
        self._streams.append(GatewayStream(self.address, path, requests, metadata))
        return self._streams[-1]


class GatewayStream(grpc.RpcError):  # type: ignore[misc]
    """Behaves like a call of grpcio: it yields encoded messages, and raises itself on an error."""

    def __init__(
        self, address: str, path: str, requests: Iterable[bytes], metadata: Metadata
    ) -> None:
        request_type, self._response_type = messages_of(*path[1:].split("/"))
        body = "".join(json_format.MessageToJson(request_type.FromString(one)) for one in requests)
        headers = "".join(f"Grpc-Metadata-{name}: {value}\r\n" for name, value in metadata)
        head = f"POST {PATHS[path]} HTTP/1.1\r\nHost: {address}\r\n{headers}"
        host, _, port = address.rpartition(":")
        self._socket = socket.create_connection((host, int(port)), DEADLINE_SECONDS)
        self._socket.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        self._file = self._socket.makefile("rb")
        self._chunks = self._read_chunks()
        self._error = {"code": 0, "message": ""}

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> bytes:
        chunk = next(self._chunks)
        assert chunk.index(b"\n") == len(chunk) - 1
        line = json.loads(chunk)
        if "error" in line:
            self._error = line["error"]
            assert not list(self._chunks)
            raise self
        return json_format.ParseDict(line["result"], self._response_type()).SerializeToString()

    def code(self) -> Any:
        return CODES[self._error["code"]]

    def details(self) -> Any:
        return self._error["message"]

    def cancel(self) -> None:
        self._file.close()
        self._socket.close()

    def _read_chunks(self) -> Iterator[bytes]:
        """Raises ValueError if the response is cut off, or has a length."""
        while self._file.readline().strip():
            pass
        while size := int(self._file.readline(), 16):
            chunk = self._file.read(size)
            assert self._file.read(2) == b"\r\n"
            yield chunk

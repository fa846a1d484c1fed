"""gRPC server reflection: describes the services and messages to clients without .proto files.

    grpcurl -plaintext localhost:2379 describe etcdserverpb.KV

The answers come from the descriptors of the generated messages. v1 and v1alpha differ only in the
package name, so one handler serves both. An unanswerable request gets an error response, and the
stream continues. A file is sent once per stream, unless it is requested by name again.

Source: gRPC's reflection.proto, grpc-go reflection (closure of files, sorted services, texts).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import Any

from conclave.node.api.call import Stream, StreamCall
from conclave.node.api.errors import GrpcError
from conclave.node.proto import reflection
from conclave.node.proto.pool import POOL
from conclave.transport.grpc import Status
from conclave.transport.grpc.status import TEXT_CHARS_MAX

WAITING_MAX = 64
"""Requests that may wait while the client does not read. One more ends the stream."""

TOO_MANY_REQUESTS = GrpcError(Status.RESOURCE_EXHAUSTED, "too many pending reflection requests")

_NOT_FOUND = "proto: not found"

Request = reflection.ServerReflectionRequest
Response = reflection.ServerReflectionResponse
File = Any
"""A FileDescriptor. Its class depends on the implementation of protobuf."""


class ReflectionStream(Stream):
    """One client's requests, answered in order."""

    def __init__(self, services: Collection[str], call: StreamCall) -> None:
        self._services = sorted(services)
        self._call = call
        self._sent: set[str] = set()
        self._waiting: deque[reflection.ServerReflectionRequest] = deque()
        self._paused = False
        self._ends = False

    def received(self, message: bytes) -> None:
        """Answer now, or when the client reads again."""
        request = Request.FromString(message)
        if not self._paused:
            self._answer(request)
        elif len(self._waiting) < WAITING_MAX:
            self._waiting.append(request)
        else:
            self._call.fail(TOO_MANY_REQUESTS)

    def half_closed(self) -> None:
        """End after the last answer."""
        self._ends = True
        self._maybe_end()

    def pause(self) -> None:
        """The client does not read: queue its requests, because a short request may have a long
        answer."""
        self._paused = True

    def resume(self) -> None:
        self._paused = False
        while self._waiting and not self._paused:
            self._answer(self._waiting.popleft())
        self._maybe_end()

    def closed(self) -> None:
        self._waiting.clear()

    def _maybe_end(self) -> None:
        if self._ends and not self._waiting:
            self._call.finish()

    def _answer(self, request: reflection.ServerReflectionRequest) -> None:
        response = Response(valid_host=request.host, original_request=request)
        match request.WhichOneof("message_request"):
            case "list_services":
                for name in self._services:
                    response.list_services_response.service.add(name=name)
            case "file_by_filename":
                self._add_files(response, file_named(request.file_by_filename))
            case "file_containing_symbol":
                self._add_files(response, file_containing(request.file_containing_symbol))
            case "file_containing_extension":
                asked = request.file_containing_extension
                file = file_extending(asked.containing_type, asked.extension_number)
                self._add_files(response, file)
            case "all_extension_numbers_of_type":
                add_extensions(response, request.all_extension_numbers_of_type)
            case _:
                request = Request(host=request.host[:TEXT_CHARS_MAX])  # printing is slow
                self._call.fail(
                    GrpcError(Status.INVALID_ARGUMENT, f"invalid MessageRequest: {request}")
                )
                return
        self._call.send(response.SerializeToString())

    def _add_files(self, response: reflection.ServerReflectionResponse, file: File | None) -> None:
        """Add a file, then its dependencies that this stream has not sent yet."""
        if file is None:
            refuse(response)
            return
        files = response.file_descriptor_response.file_descriptor_proto
        queue = deque([file])
        while queue:
            file = queue.popleft()
            if files and file.name in self._sent:
                continue
            self._sent.add(file.name)
            files.append(file.serialized_pb)
            queue.extend(file.dependencies)


def refuse(response: reflection.ServerReflectionResponse) -> None:
    """Answer that the name is unknown."""
    response.error_response.error_code = Status.NOT_FOUND
    response.error_response.error_message = _NOT_FOUND


def file_named(name: str) -> File | None:
    """The file with this name; None = there is none."""
    try:
        return POOL.FindFileByName(name)
    except KeyError:
        return None


def file_containing(symbol: str) -> File | None:
    """The file that declares a symbol: message, field, enum, value, service or method."""
    service, _, method = symbol.rpartition(".")
    for name in (symbol, service):
        try:
            found = POOL.FindFileContainingSymbol(name)
        except KeyError:
            continue
        if name == symbol or declares_method(found, service, method):
            return found
    return None


def declares_method(file: File, service: str, method: str) -> bool:
    """Whether the file's service has this method. The descriptor pool does not index methods."""
    return any(
        declared.full_name == service and method in declared.methods_by_name
        for declared in file.services_by_name.values()
    )


def file_extending(message: str, number: int) -> File | None:
    """The file that declares an extension of a message."""
    try:
        extension = POOL.FindExtensionByNumber(POOL.FindMessageTypeByName(message), number)
        return POOL.FindFileContainingSymbol(extension.full_name)
    except KeyError:
        return None


def add_extensions(response: reflection.ServerReflectionResponse, message: str) -> None:
    """Add the numbers of all extensions of a message."""
    try:
        extended = POOL.FindMessageTypeByName(message)
    except KeyError:
        refuse(response)
        return
    numbers = response.all_extension_numbers_response
    numbers.base_type_name = message
    numbers.extension_number.extend(each.number for each in POOL.FindAllExtensions(extended))

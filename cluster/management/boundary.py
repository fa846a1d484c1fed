"""The supervisor's boundary to its clients: reads HTTP requests, and writes responses and errors.

Every error leaves the supervisor through `Boundary`, which names the cluster in its hint. The
management socket, the linked socket, the dashboard and the launcher's pipe all use it.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, NamedTuple, TypeVar

import msgspec

from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode
from conclave.cluster.model.hints import Hint
from conclave.cluster.settings.config import ClusterConfig
from conclave.transport.http1 import Request, Responder

T = TypeVar("T")
JSON_TYPE = ("content-type", "application/json")
STATUS_BY_EXIT = {2: 400, 3: 404, 4: 504, 5: 500, 6: 503, 7: 409}
"""The exit code of a `ClusterError` → its HTTP status."""


class Boundary(NamedTuple):
    """Prepares the errors and hints of one cluster for its clients."""

    cluster: str
    is_ephemeral: bool = False
    """Whether `down` deletes the data of the nodes."""

    @classmethod
    def of(cls, config: ClusterConfig) -> Boundary:
        """The boundary of a cluster. `down` never deletes the data of an external etcd."""
        return cls(config.name, config.ephemeral and config.capabilities.runs_members)

    def named(self, hint: Hint) -> Hint:
        """The hint with the name of the cluster in each command."""
        return hint.on(self.cluster, is_ephemeral=self.is_ephemeral)

    def document(self, error: ClusterError) -> dict[str, Any]:
        """An error as JSON. This names the cluster in `error.advice`."""
        error.advice = self.named(error.advice)
        return error.document()

    def send_error(
        self, response: Responder, error: ClusterError, *, status: int | None = None, **more: object
    ) -> None:
        """Respond with an error document. `more` are other keys of the response."""
        document = {**more, "error": self.document(error)}
        send_json(response, status or http_status(type(error)), document)


def http_status(kind: type[ClusterError]) -> int:
    """The HTTP status of an error. An unknown node is a usage error only on the command line."""
    return 404 if issubclass(kind, NoSuchNode) else STATUS_BY_EXIT.get(kind.exit_code, 500)


class Query(msgspec.Struct, forbid_unknown_fields=True, frozen=True):
    """Base class of the query parameters of a route. On its own: the route has none."""


Parsed = TypeVar("Parsed", bound=Query)


def read_query(request: Request, kind: type[Parsed]) -> Parsed:
    """Read the query of a request. The last value of a repeated parameter counts.

    A boolean is `true`, `false`, `1` or `0`. A misspelt parameter is refused, because the response
    would look as if the parameter had been applied.

    Raises:
        BadRequest: a parameter is unknown or invalid; data: the known `parameters`.
    """
    given = {name: values[-1] for name, values in request.query.items()}
    try:
        return msgspec.convert(given, kind, strict=False)
    except msgspec.ValidationError as error:
        known = list(kind.__struct_fields__)
        raise BadRequest(
            f"invalid query for {request.path}: {error}",
            hint=f"known parameters: {', '.join(known)}" if known else "remove the query",
            data={"parameters": known},
        ) from error


def decode(body: bytes, kind: type[T], what: str) -> T:
    """Decode the body of a request.

    Raises:
        BadRequest: it does not have the expected form.
    """
    try:
        return msgspec.json.decode(body, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise BadRequest(f"failed to parse {what}: {error}") from error


def encode_line(document: Mapping[str, Any]) -> bytes:
    """A JSON document on one line."""
    return json.dumps(document, separators=(",", ":")).encode() + b"\n"


def send_json(response: Responder, status: int, document: Mapping[str, Any]) -> None:
    """Respond with a JSON document."""
    response.respond(status, [JSON_TYPE], encode_line(document))

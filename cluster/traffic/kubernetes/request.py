"""Finds the verb and the key of a request to the API server.

    PATCH /api/v1/namespaces/default/pods/web/status  →  patch pods/default/web/status

Source: k8s.io/apiserver, pkg/endpoints/request/requestinfo.go.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from conclave.cluster.kubernetes import built_in
from conclave.cluster.kubernetes.objects import (
    JSON,
    Summary,
    asks_for_dry_run,
    encoding_of,
    read_body,
    version_of,
)
from conclave.cluster.model.trace import HTTP, WATCH
from conclave.transport.http1 import Request

LIST: Final = "list"
VERBS: Final = {
    "GET": ("get", LIST),
    "HEAD": ("get", LIST),
    "POST": ("create", "create"),
    "PUT": ("update", "update"),
    "PATCH": ("patch", "patch"),
    "DELETE": ("delete", "deletecollection"),
}
"""By method: the verb for an object, and that for a collection."""
PREFIX_SEGMENTS: Final = {"api": 2, "apis": 3}
"""`/api/VERSION` and `/apis/GROUP/VERSION`."""
OF_NAMESPACE: Final = frozenset({"status", "finalize"})
"""Subresources of a namespace. Other names in their place are resources in the namespace."""
STREAMS: Final = frozenset({"log", "proxy"})
"""Subresources whose response may never end."""


@dataclass(slots=True)
class ApiRequest:
    """A request, as the API server understands it."""

    http: Request
    verb: str = HTTP
    group: str = ""
    resource: str = ""
    namespace: str = ""
    name: str = ""
    """From the path, or from the body of a create."""
    subresource: str = ""

    @property
    def key(self) -> str:
        """The key in its record."""
        if self.verb == HTTP:
            return self.http.path
        return _joined(self.resource, self.namespace, self.name, self.subresource)

    @property
    def object_path(self) -> str:
        """The URL path of its object or collection, without a subresource; "" = it has none."""
        if self.verb == HTTP:
            return ""
        segments = self.http.path.strip("/").split("/")
        prefix = segments[: PREFIX_SEGMENTS[segments[0]]]
        scope = ("namespaces", self.namespace) if self.namespace else ()
        return quote(
            "/" + _joined(*prefix, *scope, self.resource, self.name), "/:", errors="replace"
        )

    @property
    def is_stream(self) -> bool:
        """Whether the response may never end."""
        return self.verb == WATCH or self.subresource in STREAMS

    @property
    def is_socket_watch(self) -> bool:
        """Whether it is a watch that asks for a WebSocket."""
        return self.verb == WATCH and self.http.headers.get("upgrade", "").lower() == "websocket"

    @property
    def is_for_list(self) -> bool:
        """Whether the response is a list."""
        return self.verb in (LIST, "deletecollection")

    @property
    def is_dry_run(self) -> bool:
        """Whether nothing is stored. The body of a deletion replaces the options of its query."""
        if self.http.method == "DELETE" and self.http.body:
            return asks_for_dry_run(self._encoding, self.http.body)
        return "dryRun" in self.http.query

    @property
    def is_apply(self) -> bool:
        """Whether it is a server-side apply."""
        return self.verb == "patch" and self.media_type.startswith("application/apply-patch")

    @property
    def media_type(self) -> str:
        """The Content-Type without its parameters."""
        return self.http.headers.get("content-type", "").partition(";")[0].strip().lower()

    @property
    def _encoding(self) -> str:
        return encoding_of(self.media_type)

    @property
    def accepted(self) -> str:
        """The encoding of the response. Tables and whole custom resources have no protobuf."""
        for offer in self.http.headers.get("accept", "").split(","):
            has_schema = self.group in built_in.GROUPS or "as=PartialObjectMetadata" in offer
            encoding = encoding_of(offer)
            if encoding == JSON or (encoding and has_schema and "as=Table" not in offer):
                return encoding
        return JSON

    @property
    def version(self) -> int:
        """The resourceVersion in the query; 0 = any."""
        return version_of(self.option("resourceVersion"))

    @property
    def resumes(self) -> bool:
        """Whether it is a watch that asks for the changes after a version, not for the state."""
        return self.verb == WATCH and bool(self.version) and not self.has("sendInitialEvents")

    def option(self, name: str) -> str:
        """Return a parameter of the query."""
        return self.http.query.get(name, [""])[0]

    def has(self, flag: str) -> bool:
        """Return a boolean parameter. Any value but these two means true."""
        return flag in self.http.query and self.option(flag).lower() not in ("0", "false")

    def key_of(self, changed: Summary) -> str:
        """Return the key of an event of this watch."""
        return _joined(self.resource, changed.namespace, changed.name) if changed.name else self.key

    def read_body(self) -> Summary:
        """Return the object that the request sends. It is empty if it is unreadable."""
        return read_body(self._encoding, self.http.body) or Summary()


def understand(http: Request) -> ApiRequest:
    """Return what a request asks for."""
    request, segments = ApiRequest(http), http.path.strip("/").split("/")
    start = PREFIX_SEGMENTS.get(segments[0], len(segments))
    parts = segments[start:]
    if watches := parts[:1] == [WATCH]:  # the deprecated form
        del parts[0]
    if not parts or http.method not in VERBS:
        return request
    if len(parts) > 2 and parts[0] == "namespaces" and parts[2] not in OF_NAMESPACE:
        request.namespace, parts = parts[1], parts[2:]
    request.group = "".join(segments[1 : start - 1])
    request.resource, request.name, request.subresource = [*parts, "", ""][:3]
    request.verb = VERBS[http.method][not request.name]
    if watches or (request.verb == LIST and request.has(WATCH)):
        request.verb = WATCH
    elif request.verb == "create" and not request.name:
        sent = request.read_body()
        request.name = sent.name or sent.generate_name
    is_tunnel = "upgrade" in http.headers and not request.is_socket_watch
    return ApiRequest(http, group=request.group) if is_tunnel else request


def _joined(*parts: str) -> str:
    return "/".join(filter(None, parts))

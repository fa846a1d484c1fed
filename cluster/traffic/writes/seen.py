"""Keeps the Kubernetes objects that services have received, to compare their writes with. Pure.

The objects stay encoded, and exist only in the proxy's memory.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from conclave.cluster.kubernetes.objects import Summary, items_of, read_body
from conclave.cluster.traffic.kubernetes.request import LIST, ApiRequest

BYTES_MAX: Final = 32 << 20
"""Beyond this size, the oldest objects are forgotten."""
ENTRY_BYTES: Final = 512
"""The size of an entry without its object."""
ITEMS_MAX: Final = 500
"""Of one list. Clients ask for pages of this length."""
Key: TypeAlias = tuple[Hashable, ...]
"""It begins with the scope."""


class Seen(NamedTuple):
    """One object, as a service knows it. Empty bytes are unknown."""

    object: bytes = b""
    applied: bytes = b""
    """The body of the last server-side apply with the same field manager and subresource."""


class SeenObjects:
    """The objects of all services. Each service has its own `scope`."""

    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self._entries = OrderedDict[Key, tuple[bytes, int]]()
        """Objects with their resourceVersions, and the bodies of applies. Oldest first."""
        self._scopes = set[Hashable]()
        self._bytes_max = bytes_max
        self._bytes = 0

    def forget(self, scope: Hashable) -> None:
        """Forget the objects of one service."""
        if scope in self._scopes:
            self._scopes.remove(scope)
            for key in [each for each in self._entries if each[0] == scope]:
                self._drop(key)

    def before(self, scope: Hashable, request: ApiRequest) -> Seen:
        """Return the object of a request that is sent now."""
        key = _key(scope, request, request.namespace, request.name)
        if request.verb not in ("update", "patch") or key not in self._entries:
            return Seen()
        applied, _ = self._entries.get(_apply_key(key, request), (b"", 0))
        return Seen(self._entries[key][0], applied)

    def note_response(
        self, scope: Hashable, request: ApiRequest, found: Summary, encoding: str, body: bytes
    ) -> None:
        """Remember the objects in a response that is not an error."""
        key = _key(scope, request, request.namespace, request.name)
        if request.is_dry_run or (request.verb == "create" and request.subresource):
            return
        if request.verb == LIST:
            for item in islice(items_of(encoding, body), ITEMS_MAX):
                self.note(scope, request, read_body(encoding, item) or Summary(), item)
        elif request.verb == "delete" and not found.deleting:
            self._drop(key)
        else:
            self.note(scope, request, found, body)
        if request.is_apply:
            self._keep(_apply_key(key, request), request.http.body, 0)

    def note(self, scope: Hashable, request: ApiRequest, found: Summary, wire: bytes) -> None:
        """Remember one version of an object; b"" = it was deleted."""
        key = _key(scope, request, found.namespace, found.name)
        if request.is_stream and found.version < self._entries.get(key, (b"", 0))[1]:
            return  # the response to a later write has overtaken this event
        if not wire:
            self._drop(key)
        elif found.name and "as=" not in request.http.headers.get("accept", ""):  # not a table
            self._keep(key, wire, found.version)

    def _keep(self, key: Key, wire: bytes, version: int) -> None:
        self._drop(key)
        self._scopes.add(key[0])
        self._entries[key] = wire, version
        self._bytes += ENTRY_BYTES + len(wire)
        while self._bytes > self._bytes_max:
            self._drop(next(iter(self._entries)))

    def _drop(self, key: Key) -> None:
        if entry := self._entries.pop(key, None):
            self._bytes -= ENTRY_BYTES + len(entry[0])


def _key(scope: Hashable, request: ApiRequest, namespace: str, name: str) -> Key:
    """Other subresources than `scale` have the whole object."""
    return scope, request.group, request.resource, namespace, name, request.subresource == "scale"


def _apply_key(key: Key, request: ApiRequest) -> Key:
    return *key, request.subresource, request.option("fieldManager")

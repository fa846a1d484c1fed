"""Finds the writes to Kubernetes that have changed nothing. Pure.

The API server responds to such an update with the object's old resourceVersion. It does the same
if the update removes the last finalizer, and so deletes the object.

Source: k8s.io/apiserver, pkg/registry/generic/registry/store.go (`deleteWithoutFinalizers`).
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final, NamedTuple

from conclave.cluster.kubernetes import built_in
from conclave.cluster.kubernetes.objects import Summary
from conclave.cluster.model.trace import KUBERNETES_WRITES, WATCH
from conclave.cluster.traffic.kubernetes.request import LIST, ApiRequest

VERSIONS_MAX: Final = 20_000
"""Beyond this number, the oldest are forgotten."""


class Known(NamedTuple):
    """The versions that existed before a request."""

    through: int = 0
    """Each later change of the resource has a higher version."""
    of_object: int = 0


class Versions:
    """The resourceVersions that the API server has sent.

    The built-in groups share etcd's revisions. Any other group may be an aggregated API, whose
    versions are ordered only within the lists and watches of one resource. Versions of one `scope`
    say nothing about another.
    """

    def __init__(self) -> None:
        self._seen = OrderedDict[Hashable, int]()

    def forget(self) -> None:
        """Forget all versions, because a restore may have set the store back."""
        self._seen.clear()

    def before(self, scope: Hashable, request: ApiRequest) -> Known:
        """Return the known versions for a request that is sent now."""
        through = self._seen.get(_sequence(scope, request), 0)
        return Known(through, self._seen.get(_object(scope, request, request.name), 0))

    def note(self, scope: Hashable, request: ApiRequest, found: Summary) -> None:
        """Remember the version in a response or an event."""
        if not found.version or _is_echo(request):
            return
        if request.group in built_in.GROUPS or request.verb in (LIST, WATCH):
            key = _sequence(scope, request)
            self._seen[key] = max(self._seen.get(key, 0), found.version)
        else:
            key = _object(scope, request, found.name)
            self._seen[key] = found.version
        self._seen.move_to_end(key)
        if len(self._seen) > VERSIONS_MAX:
            self._seen.popitem(last=False)


def is_unchanged(request: ApiRequest, found: Summary | None, known: Known) -> bool:
    """Whether a request that has succeeded with this response is a write without any effect."""
    if request.verb not in KUBERNETES_WRITES or request.is_stream:
        return False
    if request.is_dry_run:
        return True
    if request.verb not in ("update", "patch") or found is None or not found.version:
        return False
    # A table without a name has no metadata.
    if not found.name or (found.deleting and not found.has_finalizers):
        return False
    is_known = found.version <= known.through or found.version == known.of_object
    return is_known or found.version == request.read_body().version


def _is_echo(request: ApiRequest) -> bool:
    """Whether the response may repeat a version that the client has made up."""
    return request.is_dry_run or (request.verb == "create" and bool(request.subresource))


def _sequence(scope: Hashable, request: ApiRequest) -> Hashable:
    is_built_in = request.group in built_in.GROUPS
    return (scope,) if is_built_in else (scope, request.group, request.resource)


def _object(scope: Hashable, request: ApiRequest, name: str) -> Hashable:
    return scope, request.group, request.resource, request.namespace, name

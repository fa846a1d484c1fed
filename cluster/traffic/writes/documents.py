"""Reads a Kubernetes object or a patch into plain values, from JSON, YAML or protobuf. Pure."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from conclave.cluster.kubernetes.built_in import WITH_STATUS
from conclave.cluster.kubernetes.document import TooComplex, from_protobuf
from conclave.cluster.kubernetes.protobuf import MAGIC
from conclave.cluster.traffic.kubernetes.request import ApiRequest
from conclave.cluster.traffic.writes.digest import PARSED_BYTES_MAX, Normalizer
from conclave.cluster.traffic.writes.kube import parse_text


def read_document(request: ApiRequest, wire: bytes) -> Any:
    """Return a request's body, or a version of its object; None = it is unreadable or too large."""
    if not 0 < len(wire) <= PARSED_BYTES_MAX:
        return None
    budget = Normalizer()
    with suppress(TooComplex, ValueError, KeyError):
        if not wire.startswith(MAGIC):
            return parse_text(wire, request.media_type, budget)
        has_status = request.resource in WITH_STATUS.get(request.group, ())
        return from_protobuf(wire, request.group, budget, has_status=has_status)
    return None

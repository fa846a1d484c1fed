"""Paths and conventions of the Kubernetes API that several parts need. Pure."""

from __future__ import annotations

from typing import Final

from conclave.tools.kube.client import Document

ADMISSION: Final = "/apis/admissionregistration.k8s.io/v1"
API_SERVICES: Final = "/apis/apiregistration.k8s.io/v1/apiservices"
DEFINITIONS: Final = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def conditions_of(document: Document) -> dict[str, Document]:
    """Return the conditions of an object, by type."""
    return {each["type"]: each for each in document.get("status", {}).get("conditions") or ()}


def condition_status(document: Document, name: str) -> str | None:
    """Return "True", "False" or "Unknown"; None = the object lacks this condition."""
    return conditions_of(document).get(name, {}).get("status")

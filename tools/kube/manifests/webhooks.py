"""Removes the webhooks and aggregated APIs that no program on this machine will serve."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final
from urllib.parse import urlsplit

from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.this_machine import is_here
from conclave.tools.kube.informer import key_of
from conclave.tools.kube.manifests.documents import (
    DEFINITION,
    WORKLOADS,
    kind_of,
    of_kind,
    title_of,
)
from conclave.tools.kube.stand_in.container import selects

ADMISSION: Final = tuple(
    f"{kind}WebhookConfiguration.admissionregistration.k8s.io"
    for kind in ("Mutating", "Validating")
)
API_SERVICE: Final = "APIService.apiregistration.k8s.io"


def client_configs(document: Document) -> list[Document]:
    """Return the parts of an object that tell the API server how to call a program."""
    kind = kind_of(document)
    if kind in ADMISSION:
        return [each["clientConfig"] for each in document.get("webhooks") or ()]
    if kind == DEFINITION and (
        webhook := (document["spec"].get("conversion") or {}).get("webhook")
    ):
        return [webhook["clientConfig"]]
    return [document["spec"]] if kind == API_SERVICE else []


def without_unserved(
    objects: Sequence[Document], served: Sequence[Document], notes: list[str]
) -> Iterator[Document]:
    """Yield the objects without such webhooks. `served` are the workloads with a stand-in."""

    def is_kept(name: str, config: Document) -> bool:
        if reason := _obstacle(config, objects, served):
            notes.append(f"{name} is skipped: {reason}")
        return not reason

    for each in objects:
        kind, configs = kind_of(each), client_configs(each)
        if not configs:
            yield each
        elif kind in ADMISSION:
            pairs = zip(each["webhooks"], configs, strict=True)
            kept = [it for it, config in pairs if is_kept(f"the webhook {it['name']}", config)]
            yield each | {"webhooks": kept}
        elif kind == DEFINITION:
            if not is_kept(f"the conversion webhook of {each['metadata']['name']}", configs[0]):
                del each["spec"]["conversion"]
            yield each
        elif is_kept(title_of(each), configs[0]):
            yield each


def _obstacle(config: Document, objects: Sequence[Document], served: Sequence[Document]) -> str:
    """A Service that the manifests lack is no obstacle, because the operator may create it."""
    services = {key_of(each): each for each in of_kind(objects, "Service")}
    named = config.get("service")
    service = services.get(key_of({"metadata": named})) if named else None
    url = config.get("url") or ""
    if host := service["spec"].get("externalName") if service else urlsplit(url).hostname:
        return "" if is_here(host) else f"it points to another machine, {host}"
    if service is None or any(selects(service, each) for each in served):
        return ""
    behind = (each for each in of_kind(objects, *WORKLOADS) if selects(service, each))
    return next((f"no service stands in for {title_of(each)}" for each in behind), "")

"""Derives the endpoints of Services and the cluster's DNS records from the pods. Pure.

EndpointSlices have the same facts, but up to a second later. That would make runs differ.
The records are those of Kubernetes' DNS-Based Service Discovery specification, version 1.1.0.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from ipaddress import IPv4Address
from typing import Final, NamedTuple

from conclave.tools.kube.api import condition_status
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes.pod_status import TERMINAL

DOMAIN: Final = "cluster.local"


class Record(NamedTuple):
    """One DNS record, as in a zone file."""

    kind: str
    value: str


def endpoints_of(service: Document, pods: Iterable[Document]) -> list[Document]:
    """Return the pods that get a Service's connections, ordered by name."""
    found = list[Document]()
    for pod in selected_by(service, pods):
        status = pod.get("status", {})
        if not status.get("podIP") or status.get("phase") in TERMINAL:
            continue
        is_deleted = "deletionTimestamp" in pod["metadata"]
        is_ready = condition_status(pod, "Ready") == "True" and not is_deleted
        if is_ready or service["spec"].get("publishNotReadyAddresses"):
            found.append(pod)
    return sorted(found, key=lambda pod: pod["metadata"]["name"])


def selected_by(service: Document, pods: Iterable[Document]) -> Iterator[Document]:
    """Yield the pods that a Service selects, whether or not they are ready."""
    selector = service["spec"].get("selector")
    for pod in pods:
        is_near = pod["metadata"]["namespace"] == service["metadata"]["namespace"]
        if is_near and selector and selector.items() <= pod["metadata"].get("labels", {}).items():
            yield pod


def targets_of(
    service: Document, protocol: str, number: int, pods: Iterable[Document]
) -> Iterator[tuple[str, int]]:
    """Yield the address and the port of each endpoint behind one port of a Service."""
    for port in service["spec"].get("ports") or ():
        if (port["protocol"], port["port"]) == (protocol, number):
            for pod in endpoints_of(service, pods):
                if target := _target_port(port, pod):
                    yield pod["status"]["podIP"], target


def zone_of(services: Iterable[Document], pods: Collection[Document]) -> dict[str, list[Record]]:
    """Return the records of each name. Names have no final dot."""
    zone = defaultdict[str, list[Record]](list)
    for name, record in _records(services, pods):
        if record not in zone[name]:
            zone[name].append(record)
    return dict(zone)


def search_domains(namespace: str) -> list[str]:
    """Return the domains that complete a short name in a pod."""
    return [f"{namespace}.svc.{DOMAIN}", f"svc.{DOMAIN}", DOMAIN]


def _records(
    services: Iterable[Document], pods: Collection[Document]
) -> Iterator[tuple[str, Record]]:
    for pod in pods:
        if address := pod.get("status", {}).get("podIP"):
            name = f"{_dashed(address)}.{pod['metadata']['namespace']}.pod.{DOMAIN}"
            yield name, Record("A", address)
    for service in services:
        spec, metadata = service["spec"], service["metadata"]
        name = f"{metadata['name']}.{metadata['namespace']}.svc.{DOMAIN}"
        if spec.get("type") == "ExternalName":
            yield name, Record("CNAME", spec["externalName"].removesuffix(".") + ".")
            continue
        is_headless = spec["clusterIP"] == "None"
        if not is_headless:
            yield from _of_host(name, spec["clusterIP"])
            for port in spec.get("ports") or ():
                yield from _of_port(name, port, port["port"], name)
        for pod in endpoints_of(service, pods):
            address, host = pod["status"]["podIP"], f"{_host_label(service, pod)}.{name}"
            yield from _of_host(host, address)
            if is_headless:
                yield name, Record("A", address)
                for port in spec.get("ports") or ():
                    yield from _of_port(name, port, _target_port(port, pod), host)


def _of_host(name: str, address: str) -> Iterator[tuple[str, Record]]:
    yield name, Record("A", address)
    yield IPv4Address(address).reverse_pointer, Record("PTR", f"{name}.")


def _of_port(service: str, port: Document, number: int, host: str) -> Iterator[tuple[str, Record]]:
    """CoreDNS also has these records at the Service's own name, and programs rely on that."""
    record = Record("SRV", f"0 100 {number} {host}.")
    if number:
        yield service, record
        if "name" in port:
            yield f"_{port['name']}._{port['protocol'].lower()}.{service}", record


def _host_label(service: Document, pod: Document) -> str:
    spec = pod["spec"]
    if spec.get("hostname") and spec.get("subdomain") == service["metadata"]["name"]:
        return str(spec["hostname"])
    return _dashed(pod["status"]["podIP"])


def _target_port(port: Document, pod: Document) -> int:
    """Return 0 if the pod has no port with the name that the Service uses."""
    if isinstance(port["targetPort"], int):
        return port["targetPort"]
    for container in pod["spec"]["containers"]:
        for declared in container.get("ports") or ():
            if declared.get("name") == port["targetPort"]:
                return int(declared["containerPort"])
    return 0


def _dashed(address: str) -> str:
    return address.replace(".", "-")

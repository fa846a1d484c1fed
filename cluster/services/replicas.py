"""Creates the replicas (running copies) of a declared service, and reserves their ports."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from conclave.cluster.model.service_settings.settings import REPLICA, ServiceSettings, filled
from conclave.cluster.resources.ports import PortClaims, free_port
from conclave.cluster.services.service import Service
from conclave.cluster.services.stored import StoredService


def make_replicas(
    stored: StoredService, host: str, claims: PortClaims, *, known: bool
) -> list[Service]:
    """Return the services that a declaration runs, with their ports claimed: all or none.

    Args:
        known: the ports are those of an earlier run. If another program has one, the start says so.

    Raises:
        PortHeld, Conflict: as `free_port`.
    """
    declared, found = stored.settings, list[Service]()
    with ExitStack() as undo:

        def claim(key: str, wanted: int = 0) -> int:
            port = wanted or stored.claimed.get(key, 0)
            if known and port:
                claims.take(port)
            else:
                port = free_port(host, port, claims)
            undo.callback(claims.release, port)
            return port

        for number, name in enumerate(() if declared.group else declared.replica_names, 1):
            port = declared.port and declared.port + number - 1
            container = declared.container.replace(REPLICA, str(number))
            settings = replace(declared, name=name, container=container, port=port, replicas=0)
            port = port or (0 if declared.replicas else stored.port)
            service = Service(
                name=name,
                settings=settings,
                port=port if container else claim(name, port),
                replica=number,
            )
            for each in declared.ports:
                service.ports[each] = {
                    "listen": claim(f"{name} listen {each}"),
                    "announce": claim(f"{name} announce {each}"),
                }
            if declared.replicas or declared.ports:
                texts = filled([*declared.environment.values()], service.port, service.places)
                environment = dict(zip(declared.environment, texts, strict=True))
                service.settings = replace(settings, environment=environment)
            found.append(service)
        undo.pop_all()
    return found


def ports_of(settings: ServiceSettings, replicas: Sequence[Service]) -> StoredService:
    """Return a declaration with the ports of its replicas, for `make_replicas`."""
    claimed = dict(row for service in replicas for row in _claimed(service))
    port = replicas[0].port if replicas and not settings.replicas else 0
    return StoredService(settings, port, claimed)


def release_ports(service: Service, claims: PortClaims) -> None:
    """Give the ports of a removed service back."""
    for _, port in _claimed(service):
        claims.release(port)


def _claimed(service: Service) -> Iterator[tuple[str, int]]:
    if not service.outside:
        yield service.name, service.port
    for name, port in service.ports.items():
        yield f"{service.name} listen {name}", port["listen"]
        yield f"{service.name} announce {name}", port["announce"]

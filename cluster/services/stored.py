"""Reads and writes `services.json`: the services that the next start of a cluster starts too."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import parse_json, write_json
from conclave.cluster.model.service_settings.settings import ServiceSettings


class StoredService(msgspec.Struct, frozen=True):
    """A service and its port. 0 = the next start chooses one."""

    settings: ServiceSettings
    port: int
    claimed: dict[str, int] = {}
    """The ports of its replicas, and named ports: `db-1`, `db-1 listen pg`, `db-1 announce pg`."""


STORED = "services.json"
"""The file of the services in a data directory."""


def read_services(path: Path) -> list[StoredService]:
    """Read the stored services; [] = there is no file. It must belong to this user or to root.

    Raises:
        OSError, ValueError: the file cannot be used.
    """
    try:
        rows = parse_json(read_own(path))
    except FileNotFoundError:
        return []
    return msgspec.convert(rows, dict[str, list[StoredService]])["services"]


def write_services(path: Path, services: Iterable[StoredService]) -> None:
    """Store services."""
    write_json(path, {"services": [msgspec.to_builtins(service) for service in services]})


def replace_services(path: Path, wanted: Sequence[ServiceSettings]) -> None:
    """Store these settings in place of those with the same names, while the cluster is stopped.
    Ports that were chosen stay the same."""
    stored = read_services(path)
    ports = {each.settings.name: each.port for each in stored}
    claimed = {each.settings.name: each.claimed for each in stored}
    names = {settings.name for settings in wanted}
    others = [each for each in stored if each.settings.name not in names]
    own = [
        StoredService(each, each.port or ports.get(each.name, 0), claimed.get(each.name, {}))
        for each in wanted
    ]
    write_services(path, [*others, *own])

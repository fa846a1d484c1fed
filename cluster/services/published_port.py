"""Finds the first port that a container publishes.

Engines report ports in sorted order. The order in which the user wrote them is in the compose file,
or in the command line that podman remembers. docker remembers none: the lowest port counts.

Sources: the Compose specification, "ports"; podman-container-inspect(1).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from conclave.cluster.host.ownership import read_found

PROJECT = "com.docker.compose.project"
FILES = f"{PROJECT}.config_files"
DIRECTORY = f"{PROJECT}.working_dir"
SERVICE = "com.docker.compose.service"
FILE_BYTES_MAX = 1 << 20
INNER_PORT = re.compile(r"(?:.*:)?-?(\d+)\}?(?:-\d+)?(?:/tcp)?")
"""The port inside, in 8000, 127.0.0.1:80:8000/tcp, 80-81:8000-8001 or 80:${PORT:-8000}."""
PUBLISH = re.compile(r"(?:^|\0)(?:--publish[=\0]|-[dit]*p[=\0]?)([^\0]+)")


def first_port(container: Mapping[str, Any]) -> int:
    """The port of this machine that leads to the first TCP port of a container; 0 = none.

    Args:
        container: as `inspect` prints it.
    """
    ports = _published(container)
    order = [*_written(container), *sorted(ports)]
    return ports[order[0]] if order else 0


def unordered_ports(container: Mapping[str, Any]) -> tuple[int, ...]:
    """Return the published host ports if the first one is unknown; () = it is known."""
    ports = _published(container)
    is_known = len(ports) <= 1 or _written(container)
    return () if is_known else tuple(ports[inner] for inner in sorted(ports))


def _published(container: Mapping[str, Any]) -> dict[int, int]:
    """TCP port inside → port of this machine."""
    return {
        int(inner.removesuffix("/tcp")): int(outer[0]["HostPort"])
        for inner, outer in (container["NetworkSettings"]["Ports"] or {}).items()
        if outer and inner.endswith("/tcp")
    }


def _written(container: Mapping[str, Any]) -> list[int]:
    """The container's own side of its published ports, in the user's order, as far as known."""
    ports, config = _published(container), container.get("Config") or {}
    written = _in_compose_files(config.get("Labels") or {}) if len(ports) > 1 else ()
    matches = map(INNER_PORT.fullmatch, (*written, *_in_command(config.get("CreateCommand") or ())))
    return [int(match[1]) for match in matches if match and int(match[1]) in ports]


def files_of(labels: Mapping[str, str]) -> Iterator[Path]:
    """The compose files that a container was started from."""
    for name in labels.get(FILES, "").split(","):
        yield Path(labels.get(DIRECTORY, "/"), name).resolve()


def _in_command(words: Sequence[str]) -> list[str]:
    return PUBLISH.findall("\0".join(words))


def _in_compose_files(labels: Mapping[str, str]) -> Iterator[str]:
    import yaml

    for path in files_of(labels):
        with suppress(OSError, yaml.YAMLError, LookupError, TypeError):
            content = read_found(path, FILE_BYTES_MAX, any_owner=True)
            # All values stay text: YAML 1.1 would read 80:22 as a number.
            service = yaml.load(content, yaml.BaseLoader)["services"][labels[SERVICE]]  # noqa: S506
            for port in service["ports"]:
                yield str(port["target"] if isinstance(port, dict) else port)

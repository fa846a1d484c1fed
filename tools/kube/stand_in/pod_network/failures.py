"""Keeps the destinations that a stand-in's program has failed to reach at its last attempt.

A search reads them, to say why an operator is stuck.
"""

from __future__ import annotations

import asyncio
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, TypeAlias

import msgspec

from conclave.atomic_file import replacing
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.stand_in.pod_network.records import DOMAIN

FAILURES_MAX: Final = 100
WRITE_S: Final = 0.05
"""A program may retry in a tight loop. The file is written at most once in this time."""
Cause: TypeAlias = Literal["unknown-name", "outside", "no-endpoint", "no-program", "refused"]


class Failure(msgspec.Struct, frozen=True):
    """The last attempt to reach a destination."""

    host: str
    """An IP address, or a name without the cluster's domains."""
    port: int
    """0 = the lookup of the name has failed."""
    cause: Cause
    time_ms: float


class Failures:
    """The failures of one process.

    Args:
        path: the file for `read_failures`; None = they are not kept.
        namespace: that of the pod.
    """

    def __init__(self, path: Path | None, namespace: str) -> None:
        self._path = path
        domains = "|".join(map(re.escape, (namespace, "svc", DOMAIN)))
        self._domains = re.compile(rf"(\.({domains}))+$")
        self._failed: dict[tuple[str, int], Failure] = {}
        self._is_written = True

    def take(self, host: str, port: int, cause: Cause | None) -> None:
        """Take the result of an attempt; None = it has succeeded."""
        earlier = self._failed.pop((host, port), None)
        if cause is not None:
            self._failed[host, port] = Failure(host, port, cause, 1e3 * time.time())
        if len(self._failed) > FAILURES_MAX:
            del self._failed[next(iter(self._failed))]
        if (earlier or cause) and self._is_written:
            self._is_written = False
            asyncio.get_running_loop().call_later(WRITE_S, self._write)

    def take_lookup(self, name: str, *, is_found: bool) -> None:
        """Take a DNS query. A program tries a name in each search domain, so these count as one."""
        self.take(self._domains.sub("", name), 0, None if is_found else "unknown-name")

    def _write(self) -> None:
        self._is_written = True
        if self._path is not None:
            with replacing(self._path, mode=None, sync=False) as file:
                file.write(msgspec.json.encode(list(self._failed.values())))


def failures_path(files: PlaneFiles, replica: str) -> Path:
    """Return the file with a replica's failures."""
    return files.stand_ins / f"{replica}.failures"


def read_failures(files: PlaneFiles, replica: str) -> list[Failure]:
    """Return the failures of a replica's last process. A service that is no stand-in has none."""
    with suppress(FileNotFoundError):
        return msgspec.json.decode(failures_path(files, replica).read_bytes(), type=list[Failure])
    return []

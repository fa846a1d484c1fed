"""Stands for the writable layer of a container, for a program that replaces an image.

Such a program takes the whole file system for its own: etcd writes to /var/lib/etcd, with or
without a volume. So this machine's files are read-only, and the usual places for data are empty
and private. They also hide this machine's Unix sockets.
"""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final

from conclave import start
from conclave.tools.kube.stand_in.files.mounts import TMP, Mount

PRIVATE: Final = (
    TMP,
    *map(Path, ("/run", "/dev/shm", "/data", "/mnt", "/srv")),  # noqa: S108  the container's
    *(Path("/var", name) for name in ("cache", "lib", "log", "spool", "tmp")),
)
HOME: Final = "/home/container"
"""For a container without the variable HOME, or without a `workingDir`."""


def private_mounts(directory: Path, volumes: Collection[Mount]) -> Iterator[Mount]:
    """Create the private directories, and yield their mounts."""
    covered = [each.path.resolve() for each in volumes]  # /var/run is a link to /run
    for path in PRIVATE:
        if not any(map(path.resolve().is_relative_to, covered)):
            source = directory / path.relative_to("/")
            source.mkdir(parents=True)
            yield Mount(path, source)


def kept_mounts(needed: Iterable[Path]) -> Iterator[Mount]:
    """Yield the entries of the private directories that contain a path which the program needs."""
    own = map(Path, (sys.prefix, sys.base_prefix, start.PROGRAM))  # for `conclave-etcd`
    kept = set[Path]()
    for path in {*needed, *(each.resolve() for each in own)}:
        for private in map(Path.resolve, PRIVATE):
            if private in path.parents:
                kept.add(private / path.relative_to(private).parts[0])
    yield from (Mount(each, each, read_only=True, is_real=True) for each in sorted(kept))

"""Measures what the processes of a cluster use. Two measurements show what grows."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import psutil

from conclave.cluster.model.document import StatusDocument
from conclave.wording import format_bytes

Footprint = Mapping[str, float]
"""Name → value. Names of sizes end in `_bytes`; all other values are counts."""


def footprint(status: StatusDocument) -> Footprint:
    """Measure all processes of a cluster and its data directory."""
    pids = {node["name"]: node["pid"] for node in status["nodes"]}
    pids["supervisor"] = status["supervisor"]["pid"]
    figures: dict[str, float] = {}
    for name, pid in pids.items():
        if pid is not None:
            with suppress(psutil.Error, OSError, KeyError):  # a zombie has no memory
                figures |= _process(name, psutil.Process(pid))
    with suppress(psutil.Error):
        family = psutil.Process(status["supervisor"]["pid"]).children(recursive=True)
        figures["zombies"] = sum(_is_zombie(process) for process in family)
        figures["processes"] = len(family)
    files = Path(status["directory"]).rglob("*")
    figures["disk_bytes"] = sum(_size(file) for file in files)
    return figures


def growth_lines(first: Footprint, last: Footprint) -> list[list[str]]:
    """Return the rows of a table: figure, first and last value. Pure."""
    rows = [["METRIC", "FIRST", "LAST"]]
    for name in last:
        row = [_text(name, each.get(name)) for each in (first, last)]
        rows.append([name.removesuffix("_bytes").replace("_", " "), *row])
    return rows


def _process(name: str, process: psutil.Process) -> dict[str, float]:
    """Return private and shared memory, open files and threads. Mapped files are left out."""
    text = Path(f"/proc/{process.pid}/status").read_text(errors="replace")
    sizes = dict(line.partition(":")[::2] for line in text.splitlines())
    kibibytes = {key: int(sizes[key].split()[0]) for key in ("RssAnon", "RssShmem")}
    return {
        f"{name}_memory_bytes": kibibytes["RssAnon"] * 1024.0,
        f"{name}_shared_bytes": kibibytes["RssShmem"] * 1024.0,
        f"{name}_descriptors": process.num_fds(),
        f"{name}_threads": process.num_threads(),
    }


def _is_zombie(process: psutil.Process) -> bool:
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.Error:
        return False


def _size(file: Path) -> int:
    try:
        stat = file.lstat()
    except OSError:
        return 0
    return stat.st_blocks * 512


def _text(name: str, value: float | None) -> str:
    if value is None:
        return "-"
    return format_bytes(value) if name.endswith("_bytes") else f"{value:.0f}"

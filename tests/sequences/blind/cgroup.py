"""A CPU limit for one process, by a new cgroup of version 1 or 2."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.staging import wait

V1, V2 = Path("/sys/fs/cgroup/cpu"), Path("/sys/fs/cgroup")
PERIOD_US = 100_000


def hierarchy() -> Path | None:
    """The root of the cgroups that limit the CPU; None = this user cannot make one."""
    if (V1 / "cpu.cfs_quota_us").exists():
        return V1 if os.access(V1, os.W_OK) else None
    with suppress(OSError):
        if "cpu" in (V2 / "cgroup.subtree_control").read_text().split():
            return V2 if os.access(V2, os.W_OK) else None
    return None


@contextmanager
def limited(pid: int, cpu_percent: float) -> Iterator[None]:
    root = hierarchy()
    assert root is not None
    rows = [row.split(":", 2) for row in Path(f"/proc/{pid}/cgroup").read_text().splitlines()]
    controller = "cpu" if root == V1 else ""
    former = root / next(path for _, names, path in rows if controller in names.split(","))[1:]
    # In version 2, a cgroup that has processes cannot limit its children.
    group = (former if root == V1 else root) / f"conclave-blind-{pid}"
    quota_us = round(PERIOD_US * cpu_percent / 100)

    def is_removed() -> bool:
        with suppress(OSError):  # a process that is exiting still counts
            group.rmdir()
        return not group.exists()

    group.mkdir()
    try:
        if root == V1:
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(quota_us))
        else:
            (group / "cpu.max").write_text(f"{quota_us} {PERIOD_US}")
        (group / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        for member in (group / "cgroup.procs").read_text().split():
            with suppress(ProcessLookupError):
                (former / "cgroup.procs").write_text(member)
        wait(is_removed, f"{group} cannot be removed")

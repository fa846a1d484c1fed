"""The cgroup of a site. Below it, the systemd of each machine gets a tree of its own."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.polling import until

PREFIX = "conclave-site-"


def own_cgroup() -> Path | None:
    """The directory of this process in the hierarchy of cgroup v2; None = that is not mounted."""
    listing = ["findmnt", "--noheadings", "--first-only", "--types=cgroup2", "--output=TARGET"]
    mount = subprocess.run(listing, capture_output=True, text=True).stdout.strip()
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    return next((Path(mount + line[3:]) for line in lines if mount and line[:3] == "0::"), None)


@contextmanager
def for_site() -> Iterator[Path]:
    parent = own_cgroup()
    # A site whose process was killed could not remove its cgroup.
    for old in parent.glob(f"{PREFIX}*"):
        if not Path("/proc", old.name.removeprefix(PREFIX)).exists():
            remove(old)
    cgroup = parent / f"{PREFIX}{os.getpid()}"
    cgroup.mkdir(exist_ok=True)
    try:
        yield cgroup
    finally:
        until(lambda: remove(cgroup), f"the end of the processes in {cgroup}", deadline_s=60)


def remove(cgroup: Path) -> bool:
    """Returns whether it is gone. The kernel keeps a cgroup that has processes."""
    for directory, _, _ in os.walk(cgroup, topdown=False):
        with suppress(OSError):
            os.rmdir(directory)
    return not cgroup.exists()

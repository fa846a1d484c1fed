"""Finds the volumes and the address of the container in which a program of our image runs."""

from __future__ import annotations

import os
import re
from glob import glob
from pathlib import Path

DATA = Path("/data")
"""The image's own volume."""
BITNAMI_DATA = Path("/bitnami/etcd/data")
WORKING_DIRECTORIES = (Path("/var/lib/etcd"), Path("/"))
"""Working directories of etcd's newer and older images. Relative data directories start there."""


def mount_points() -> set[Path]:
    """Return where file systems are mounted, besides the root. Source: proc_pid_mountinfo(5)."""
    lines = Path("/proc/self/mountinfo").read_text(errors="surrogateescape").splitlines()
    escaped = (line.split()[4] for line in lines)
    plain = (re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), each) for each in escaped)
    return set(map(Path, plain)) - {Path("/")}


def is_in_volume(path: Path, mounts: set[Path]) -> bool:
    """Return whether a file outlives the container, given its mount points."""
    return not mounts.isdisjoint((path, *path.parents))


def volume_for(data_dir: str, name: str, mounts: set[Path]) -> Path | None:
    """Return where an etcd image would keep its data, if that is in a volume.

    Args:
        data_dir: the flag; "" = it is not set.
    """
    places = [folder / (data_dir or f"{name}.etcd") for folder in WORKING_DIRECTORIES]
    places = places if data_dir else [BITNAMI_DATA, *places]
    return next((place for place in places if is_in_volume(place, mounts)), None)


def has_cluster() -> bool:
    """Return whether the image's volume holds a cluster of `conclave up`."""
    return bool(glob(f"{DATA}/conclave/*/cluster.json"))


def own_address() -> str:
    """Return the address at which other containers and the host reach this container.

    Without root, slirp4netns and pasta connect a container by a tap device. Its address cannot be
    reached from outside, only published ports can. The result is then "localhost".
    """
    from conclave.cluster.settings.reach import main_address, own_addresses

    own, address = own_addresses(), main_address()
    if address.startswith("127."):  # an internal network has no main route
        address = next((each for each, name in own.items() if name != "lo"), "")
    if not address or Path("/sys/class/net", own[address], "tun_flags").exists():
        return "localhost"
    return f"[{address}]" if ":" in address else address


def private_folder() -> Path:
    """Return the folder for the member's private socket and its list of URLs.

    Containers can share /dev/shm, so the name has the ID of the mount namespace, which they never
    share.
    """
    return Path(f"/dev/shm/conclave-etcd-{os.stat('/proc/self/ns/mnt').st_ino}")  # noqa: S108

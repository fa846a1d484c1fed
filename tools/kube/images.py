"""The key `kubernetes.images`: local programs that stand in for images.

A drill or a search *offers* them in a private file of the control plane, and keeps that file
locked. The fake nodes run the programs only while it is locked, so none outlives a killed drill.
"""

from __future__ import annotations

import fcntl
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final, Literal, TypeAlias

import msgspec

from conclave.tools.kube.client import Document
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.fake_nodes.mistakes import IMAGE
from conclave.tools.kube.stand_in.workload import REVISION

REPORT_PREFIX: Final = "image."
"""Of the reports of these stand-ins. No service has a dot in its name."""
CANNOT_START: Final = 128
"""The exit code that container runtimes report for that."""
Change: TypeAlias = Literal["started", "ready", "unready"]
"""What a stand-in reports to the fake nodes."""


class Images(msgspec.Struct, frozen=True):
    """The programs, and what they are started with."""

    commands: dict[str, tuple[str, ...]] = {}
    """By the pattern for their images. Each takes the container's arguments."""
    directory: str = "/"
    inherited: dict[str, str] = {}
    """The few variables of the user's shell that a program needs in order to run."""
    variables: dict[str, str] = {}
    """Those that the commands name."""
    served: tuple[str, ...] = ()
    """The values of the key `deployment`. The pods of these workloads have a stand-in already."""

    def choose(self, pod: Document) -> tuple[Document, tuple[str, ...]] | None:
        """Return the container that gets a stand-in, with its command. The first pattern wins."""
        served = {each.partition(":")[0] for each in self.served}
        if self.commands and served.isdisjoint(_workload_names(pod)):
            # A helper often has the server's image, but no port.
            containers = sorted(pod["spec"]["containers"], key=lambda each: "ports" not in each)
            for pattern, command in self.commands.items():
                for container in containers:
                    if matches(pattern, container["image"]):
                        return container, command
        return None


def matches(pattern: str, image: str) -> bool:
    """Whether a pattern means an image. It may leave out the tag, the digest and the path."""
    parts = IMAGE.fullmatch(image)
    if parts is None:
        return False
    repository = parts["repository"]
    tag = image.removeprefix(repository).partition("@")[0] or ":latest"
    # Docker Hub is the default registry, so `*/redis:*` also means `redis:7`.
    whole = repository if "/" in repository else f"docker.io/library/{repository}"
    path = whole.split("/")
    names = ["/".join(path[first:]) for first in range(len(path))]
    return any(fnmatchcase(it, pattern) for it in (image, *names, *(each + tag for each in names)))


def pattern_for(image: str) -> str:
    """Return a short pattern for all versions of an image."""
    parts = IMAGE.fullmatch(image)
    return f"*/{parts['repository'].rpartition('/')[2]}:*" if parts else image


def read_images(files: PlaneFiles) -> Images:
    """Return the programs that are offered now."""
    with suppress(FileNotFoundError), open(files.images, "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return msgspec.json.decode(file.read(), type=Images)
    return Images()


def stand_in_name(pod_uid: str) -> str:
    """Return the name of the directories of a pod's stand-in."""
    return f"pod.{pod_uid}"


def log_path(files: PlaneFiles, pod_uid: str, container: str, restarts: int) -> Path:
    """Return the log of one start of a pod's program."""
    return files.of_pod(stand_in_name(pod_uid)) / f"{container}.{restarts}.log"


def _workload_names(pod: Document) -> set[str]:
    """Return the ways in which `deployment` can name the workload of a pod."""
    metadata, found = pod["metadata"], set[str]()
    revision = (metadata.get("labels") or {}).get("pod-template-hash")
    for owner in metadata.get("ownerReferences") or ():
        kind, name = owner["kind"].lower(), owner["name"]
        if kind == "replicaset":
            kind, name = "deployment", name.removesuffix(f"-{revision}")
        found |= {name, f"{kind}/{name}"}
    name, is_installed, _ = metadata["name"].rpartition(f"-{REVISION}-")
    if is_installed:  # `install` creates these pods before their owner
        found |= {name, f"deployment/{name}", f"daemonset/{name}"}
    return found | {f"{metadata['namespace']}/{each}" for each in found}

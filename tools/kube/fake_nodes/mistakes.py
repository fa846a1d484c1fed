"""Mistakes in the spec of a container that the API server accepts, and a kubelet does not. Pure."""

from __future__ import annotations

import re
from typing import Final

from conclave.tools.kube.client import Document

LABEL: Final = r"[A-Za-z0-9]+(?:-+[A-Za-z0-9]+)*"
REGISTRY: Final = rf"(?:{LABEL}(?:\.{LABEL})*|\[[0-9A-Fa-f:]+\])(?::\d+)?"
PATH_PART: Final = r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
IMAGE: Final = re.compile(
    rf"(?P<repository>(?:{REGISTRY}/)?{PATH_PART}(?:/{PATH_PART})*)"
    r"(?::\w[\w.-]{0,127})?"
    r"(?:@(?P<digest>sha256:[0-9a-f]{64}|sha384:[0-9a-f]{96}|sha512:[0-9a-f]{128}))?",
    re.ASCII,
)
"""[REGISTRY/]PATH[:TAG][@DIGEST]"""


def in_image(container: Document) -> str:
    """Return why the image has no valid name; "" = it has one."""
    if IMAGE.fullmatch(image := container["image"]):
        return ""
    return f'"{image}" is not a valid image name: expected [REGISTRY/]lowercase-path[:TAG][@DIGEST]'


def in_user(pod: Document, container: Document) -> str:
    """Return why the container may not run as its user; "" = it may."""
    context = (pod["spec"].get("securityContext") or {}) | (container.get("securityContext") or {})
    if context.get("runAsNonRoot") and context.get("runAsUser") == 0:
        return "runAsUser is 0, but runAsNonRoot forbids root"
    return ""


def in_probe(container: Document, probe: str) -> str:
    """Return why a probe, such as `readinessProbe`, can never pass; "" = it can."""
    names = {each.get("name") for each in container.get("ports") or ()}
    for action in ("httpGet", "tcpSocket"):
        port = ((container.get(probe) or {}).get(action) or {}).get("port")
        if isinstance(port, str) and port not in names:
            return f'{probe} of container {container["name"]}: no port named "{port}"'
    return ""

"""Versions of conclave, the etcd API and Python, for `conclave version` and drill reports."""

from __future__ import annotations

import platform
from importlib import metadata

from conclave.node.release import ETCD_VERSION

DISTRIBUTION = "conclave-cluster"


def version_document() -> dict[str, object]:
    """Schema `conclave/version.v1`."""
    return {
        "schema": "conclave/version.v1",
        "conclave": metadata.version(DISTRIBUTION),
        "etcd_api": ETCD_VERSION,
        "python": platform.python_version(),
        "platform": platform.platform(),
    }


def version_lines() -> list[str]:
    """A line such as `conclave 1.2.3 (etcd API 3.7.1, Python 3.13.1)`."""
    document = version_document()
    return [
        f"conclave {document['conclave']}"
        f" (etcd API {document['etcd_api']}, Python {document['python']})"
    ]

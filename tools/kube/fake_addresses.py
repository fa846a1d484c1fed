"""The addresses of fake nodes and their pods. No program answers there."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Final

POOL: Final = IPv4Network("198.18.0.0/15")
"""Of pods and nodes. Reserved for benchmarks (RFC 2544), so they belong to no host on the internet.
Kubernetes refuses loopback addresses as endpoints of a service."""
NODE_POOL: Final = IPv4Network("198.19.252.0/22")
"""The end of `POOL`. Pods with `hostNetwork` have the address of their node."""
KUBELET_PORT: Final = 1
"""The API server asks there for logs, and `control_plane.egress` answers."""

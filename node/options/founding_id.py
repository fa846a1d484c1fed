"""IDs of a new cluster and its members, computed by each member from the configuration.

The formulas are etcd's, so a real etcd with the same peer URLs and token gets the same IDs.

Source: etcd server/etcdserver/api/membership/member.go (computeMemberID), cluster.go (genID).
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import sha1


def member_id(peer_urls: Sequence[str], token: str) -> int:
    return _first_bytes("".join(sorted(peer_urls)).encode() + token.encode())


def cluster_id(member_ids: Sequence[int]) -> int:
    """The ID of a cluster with these founding members."""
    return _first_bytes(b"".join(member.to_bytes(8, "big") for member in sorted(member_ids)))


def _first_bytes(content: bytes) -> int:
    # SHA-1 is not used for security here; etcd's formula requires it.
    return int.from_bytes(sha1(content, usedforsecurity=False).digest()[:8], "big")

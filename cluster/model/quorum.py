"""The size of a quorum. Every majority that conclave counts comes from here. Pure."""

from __future__ import annotations


def quorum_of(voters: int) -> int:
    """The number of voters that elect a leader and commit a write. Learners do not count."""
    return voters // 2 + 1

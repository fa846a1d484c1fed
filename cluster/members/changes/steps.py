"""The steps of a membership change that act on a node. Each driver implements them.

The controller sends the requests to the members.
"""

from __future__ import annotations

from typing import Final, Protocol

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.changes.next_step import Actual
from conclave.cluster.model.errors import ClusterError

STARTS_MAX: Final = 3
"""A new etcd exits if it starts before its peers, as it may after `up`."""


class Steps(Protocol):
    """Each method concerns the node of a name, can be repeated, and may raise `ClusterError`."""

    def peer_url(self, name: str) -> str:
        """The URL of its next member. Several are separated by commas."""

    async def check(self, name: str) -> None:
        """Check that it can get a new store. Nothing is changed."""

    def prepare(self, name: str) -> None:
        """Reserve what its next member needs."""

    async def observe(self, name: str, actual: Actual) -> Actual:
        """Add its ID and its progress to a member list."""

    async def retire(self, name: str) -> None:
        """Stop the process of its removed member."""

    def admit(self, name: str, member_id: int) -> None:
        """Called after a learner was added for it."""

    async def start(self, name: str, deadline: Deadline) -> None:
        """Start that learner without data."""

    async def catch_up(self, name: str, deadline: Deadline) -> None:
        """Wait until the learner has data, or is down."""

    def down_error(self, name: str) -> ClusterError:
        """The error for a learner that keeps failing."""

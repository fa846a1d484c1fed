"""The steps of a replacement of all stores that act on the nodes. Each driver implements them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from pathlib import Path
from typing import Protocol

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.stores.intent import Intent
from conclave.cluster.stores.next_step import Actual


class Placement(Protocol):
    """Each method can be repeated, and may raise `ClusterError` or `OSError`. Those with a body
    have nothing to do where the stores are on the supervisor's disk."""

    installs_at_start: bool
    """A new supervisor has installed the committed stores before it runs its event loop."""
    can_roll_back: bool = False
    """The stores are committed, but it is certain that no node has its new one yet."""

    # Before the commit.

    def readable(self, *, is_recovery: bool) -> AbstractAsyncContextManager[None]:
        """In the block, a job finds the store of each node in that node's directory."""
        return nullcontext()

    async def check_room(self, database_bytes: int) -> None:
        """Check that each node has the space for a new store, unless the job does that."""
        return

    async def deliver(self, folder: Path) -> None:
        """Bring the new stores in a scratch directory to where a rename installs them."""
        return

    async def stop(self) -> None:
        """Stop all nodes."""

    async def resume(self) -> None:
        """Start those that were running at the last `stop`, because they keep their stores."""

    # After it.

    def observe(self, wanted: Intent) -> Actual:
        """The state without `is_adopted` and `is_ready`."""

    async def move(self, wanted: Intent) -> None:
        """Set the old stores aside, and put the new ones into their places."""

    async def adopt(self, wanted: Intent) -> None:
        """Record the new IDs, and use them."""

    async def start(self) -> None:
        """Start all nodes. One that fails does not stop the others."""

    async def wait(self, is_over: Callable[[], bool]) -> list[str]:
        """Wait for the started nodes, with a limit. Returns warnings."""

    def tell_of_old(self, error: ClusterError, result: Replaced) -> None:
        """Add the place of the old data to an error."""

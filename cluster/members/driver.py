"""What the gate needs of each kind of cluster.

drivers.local.driver.LocalDriver         the members that the supervisor runs
drivers.machines.driver.MachineDriver    a connected cluster
drivers.target.TargetDriver              a drill's target
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Literal, Protocol

from conclave.cluster.members.rules.inspection import Inspection


class Driver(Protocol):
    """Acts on the member of a name, and does not ask whether that is safe. Only the gate calls
    `start`, `stop` and `restart`. Each method may raise `ClusterError`."""

    async def prepare(self) -> None:
        """Learn what later decisions need. Called once, before any command can stop a member."""
        return

    async def run(self) -> None:
        """Keep that knowledge current until cancelled."""
        return

    async def refresh(self) -> None:
        """Wait until the health has evidence from after this call."""
        return

    def check_able(self, name: str, action: Literal["start", "restart"]) -> None:
        """Raise `BadRequest` if the driver has no commands for an action."""
        return

    def why_down(self, name: str) -> str | None:
        """Why the member needs a start; None = it does not."""

    async def inspect(self, name: str) -> Inspection:
        """Look at its process, its store and its configuration. It changes nothing."""

    async def start(self, name: str) -> None:
        """Launch its process, unless it has one. It does not serve yet."""

    async def await_service(self, name: str, lacks_quorum: Callable[[], bool]) -> None:
        """Wait until a started member serves, or else until it runs and `lacks_quorum`."""

    async def stop(self, name: str, timeout_ms: float) -> bool:
        """End its process, and keep it down. False = it was stopped already."""

    async def restart(self, name: str, timeout_ms: float) -> None:
        """Stop and start it, and wait like `await_service`. It starts even if the caller leaves."""

"""A member of any kind of cluster, as the gate and the repairs see it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal, TypeAlias

from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.hints import Hint

Condition: TypeAlias = Literal[
    "healthy", "slow", "away", "starting", "unseen", "down", "lost", "corrupt", "foreign"
]
"""
healthy, slow   it serves
away            its process exists, but is paused, silent or cut off
starting        it starts, stops, or waits for its restart
unseen          it is not known whether its process exists
down            it has exited, and its store is not known to be lost
lost            it has exited, and there is evidence that its store is gone or unusable
corrupt         it runs, but its data differs from the majority's
foreign         it runs as a member of another cluster, or of one of its own
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    name: str
    voter: bool = True
    condition: Condition = "healthy"
    is_running: bool = True
    """Its process runs and is not paused, so it may be a part of the quorum."""
    release: str | None = None
    """The release of etcd that it reports."""
    finding: str = ""
    """A sentence about its problem, with its name."""
    is_intended: bool = False
    """A command or an injected fault has ended it."""
    advice: Hint | str = ""
    """The commands for the cause of its absence, if that needs more than a start."""
    obstacle: str = ""
    """Why a start is of no use now; "" = it may be."""
    unmanaged: str = ""
    """Why conclave can neither start nor replace it; "" = it can."""
    has_node: bool = True
    """False if etcdctl has added it to a cluster of conclave."""
    inspection: Inspection | None = None
    """The last one since it has served."""

    @property
    def serves(self) -> bool:
        return self.condition in ("healthy", "slow")

    @property
    def has_step(self) -> bool:
        """Whether `next_steps` answers its condition."""
        return not self.serves and self.condition not in ("away", "starting")

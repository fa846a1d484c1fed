"""The process table: the supervisor's record of each node. Only the supervisor writes to it.

The table also lists *external members*, which the supervisor did not start, for the quorum.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from conclave.cluster.diagnosis.sample import FullPort
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.names import node_number
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.state import State
from conclave.cluster.process.process import Process
from conclave.cluster.supervisor.exit_cause import NOTHING, ExitCause
from conclave.node.metrics.heartbeat_log import SentHeartbeat
from conclave.node.metrics.status_page import LinkFigures, ReportedStatus
from conclave.node.metrics.totals import Totals

HEARD_MS_MAX = 2_000
"""An external member is up if a node has received messages from it within this time."""


class Reports(Protocol):
    """What a member has last reported. `StatusPageReader` describes the methods."""

    def status(self) -> ReportedStatus | None: ...

    def totals(self) -> Totals | None: ...

    def links(self, now_ns: int) -> list[LinkFigures]: ...

    def heartbeats(self, peer: int) -> list[SentHeartbeat]: ...

    def hits(self) -> dict[int, int]: ...


@dataclass(slots=True, kw_only=True)
class Node(Process):
    """One node. Times in milliseconds are those of `EventLog.now_ms`."""

    member_id: int
    endpoint: str
    """Where clients connect."""
    page: Reports
    """Its status page in shared memory. A member of a connected cluster has its last observation
    instead."""
    database: Path | None = None
    """The directory of its store, which is watched for progress."""
    hidden_endpoint: str = ""
    """Where the process listens if `endpoint` is that of a relay (a proxy that applies faults).
    For an unreachable member of a connected cluster, another member's endpoint."""
    outside: bool = False
    """Whether it is a member of a cluster that others run."""
    program: int | None = None
    """The pid of an outside member, if it is on this machine."""
    start_wait_ms: float = 0.0
    """How long the program that runs an outside member may take to start it."""
    learner: bool = False
    """Whether it has no vote, as far as is known."""
    leaving: bool = False
    """Its member was removed. The node stays in the table until its process has exited."""
    published: bool = False
    """The cluster knows its name and addresses."""
    kill_sent: bool = False
    """SIGKILL was sent. Later reports of the process are ignored: it no longer leads."""
    heard_ns: int = 0
    """When it last reported whether it leads, or was resumed; monotonic clock, as in pages."""
    is_current: bool = False
    """Whether it has served linearizable reads right before and after the status on its page. Only
    the members of a connected cluster are asked, because a majority may be out of reach."""
    refusal: str = ""
    """The error with which a real etcd answers requests for its status; "" = none."""
    version: str = ""
    """The version of etcd that it reports to clients; "" = unknown."""
    exit_cause: ExitCause = NOTHING
    """Likely cause and next command of the last unexpected exit."""
    has_served: bool = False
    """Whether its current or last process has served."""
    store_fault: str = ""
    """Why it cannot start with its store, if that was seen since it last ran."""
    inspection: Inspection | None = None
    """The last one since it has stopped serving, or was started."""

    @property
    def was_ended(self) -> bool:
        """Whether a command has ended its last process."""
        is_stopped = self.state in (State.STOPPED, State.STOPPING)
        return is_stopped or (self.exit is not None and self.exit["expected"])

    @property
    def pid(self) -> int | None:
        """The process ID; None = there is no process, or it is on another machine."""
        if self.outside:
            return self.program
        return self.child.pid if self.child is not None else None

    @property
    def next_command(self) -> Hint:
        """The command to suggest to the user after the last exit; empty = none is known."""
        return self.exit_cause.hint

    @property
    def direct_endpoint(self) -> str:
        """Where the supervisor connects: never through a relay."""
        return self.hidden_endpoint or self.endpoint

    @property
    def full_port(self) -> FullPort | None:
        """Its client port, while it refuses connections at its limit."""
        totals = self.page.totals() if self.state is State.RUNNING else None
        if totals is None or not totals.full_at_connections:
            return None
        number = int(self.endpoint.rpartition(":")[2])
        return FullPort(number=number, connections=totals.full_at_connections)


class Table:
    """All nodes, ordered by number, and counts over them."""

    def __init__(self, nodes: Iterable[Node]) -> None:
        self._nodes: dict[str, Node] = {}
        self._names: dict[int, str] = {}
        self.external_members: dict[int, bool] = {}
        """Members that the supervisor did not start: ID → whether it is a learner. They count for
        the quorum."""
        self.has_confirmed_quorum = False
        """A read has just shown that a quorum serves, even if its members cannot be seen."""
        for node in nodes:
            self.admit(node)

    def __iter__(self) -> Iterator[Node]:
        return iter(list(self._nodes.values()))

    def __len__(self) -> int:
        return len(self._nodes)

    def __getitem__(self, name: str) -> Node:
        return self._nodes[name]

    def __contains__(self, name: str) -> bool:
        return name in self._nodes

    @property
    def names(self) -> list[str]:
        return list(self._nodes)

    def get(self, name: str | None) -> Node | None:
        """A node by name; None = there is none."""
        return self._nodes.get(name) if name is not None else None

    def name_of(self, member_id: int) -> str | None:
        """The name of the node with a member ID."""
        return self._names.get(member_id)

    def admit(self, node: Node, *, by_name: bool = False) -> None:
        """Nodes are ordered by their numbers. Those without one keep their order, or `by_name`."""
        rows = sorted([*self._nodes.values(), node], key=lambda row: row.name if by_name else "")
        self._nodes = {row.name: row for row in sorted(rows, key=lambda row: node_number(row.name))}
        self._names[node.member_id] = node.name
        self.external_members.pop(node.member_id, None)

    def take_members(self, members: Mapping[int, bool]) -> None:
        """Count all members without a node as external. The values say whether it is a learner."""
        others = members.keys() - self._names.keys()
        self.external_members = {each: members[each] for each in others}

    def renumber(self, members: Mapping[str, int], learners: Collection[str]) -> None:
        """Give the stopped nodes the member IDs of their new stores. There are no other members."""
        for node in self:
            node.member_id, node.learner = members[node.name], node.name in learners
            node.published = False
        self._names = {node.member_id: node.name for node in self}
        self.external_members = {}

    def dismiss(self, node: Node) -> None:
        del self._nodes[node.name]
        del self._names[node.member_id]

    @property
    def serving(self) -> list[Node]:
        """Nodes that serve clients now."""
        return [node for node in self if node.state is State.RUNNING]

    @property
    def voters(self) -> int:
        """Number of members with a vote."""
        others = sum(not learner for learner in self.external_members.values())
        return others + sum(not node.learner for node in self)

    @property
    def voters_up(self) -> int:
        """Number of voters that serve now."""
        others = sum(not self.external_members[member] for member in self.external_members_up())
        seen = others + sum(not node.learner for node in self.serving)
        return max(seen, self.quorum_needed) if self.has_confirmed_quorum else seen

    def external_members_up(self) -> set[int]:
        """External members from which a node has recently received messages."""
        if not self.external_members:
            return set()
        now_ns = time.monotonic_ns()
        return {
            link.peer
            for node in self.serving
            for link in node.page.links(now_ns)
            if link.peer in self.external_members
            and link.age_ms is not None
            and link.age_ms < HEARD_MS_MAX
        }

    @property
    def quorum_needed(self) -> int:
        """Voters needed for a majority."""
        return quorum_of(self.voters)

    @property
    def lacks_quorum(self) -> bool:
        """Whether so many voters are down that the others cannot form a quorum."""
        down = sum(not node.live and not node.learner for node in self)
        return self.voters - down < self.quorum_needed

    def fault_hits(self) -> Counter[int]:
        """Count how often each fault has acted, by fault ID, summed over all nodes."""
        return sum((Counter(node.page.hits()) for node in self), Counter())

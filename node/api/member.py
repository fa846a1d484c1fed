"""`Member`: the interface through which the client port (the etcd API server) uses its member.

`node.member.facade` implements it with the parts of a member, which this folder does not know. A
`Refusal` is an error of etcd, returned as a value.

All methods run in the event loop's thread and return at once. Results that need Raft arrive
through a callback in the same thread, exactly once, and within the request timeout. The handlers
take care of the client: its deadline, cancelled calls and slow sockets.

    propose   entry in the log → applied → `done(Answer | Refusal)`
    read      read index → applied far enough → `done(None)`; read `machine` in that callback
    watch     responses go to `sink` in order; `pause_watch` lets watchers catch up later
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable
from typing import Protocol

from conclave.node.auth.passwords import Passwords
from conclave.node.auth.tokens import TokenAuthenticator
from conclave.node.config import Limits
from conclave.node.machine.answer import OnOutcome as OnOutcome
from conclave.node.machine.answer import Outcome as Outcome
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.machine.machine import Machine
from conclave.node.metrics.counters import Samples
from conclave.node.metrics.status import Identity, MemberRecord, MemberStatus
from conclave.node.proto import rpc_pb2
from conclave.node.requests.proposals import WaitingCall
from conclave.node.requests.reads import OnFresh as OnFresh
from conclave.node.storage.backup import Backup

OnRenewed = Callable[[int | Refusal], None]
"""Receives the TTL of a renewed lease in seconds; 0 = there is no such lease."""
OnTimeToLive = Callable[[tuple[int, int] | Refusal], None]
"""Receives (remaining, granted) seconds of a lease; (-1, 0) = there is no such lease."""
Sink = Callable[[bytes], None]
"""Receives encoded watch responses."""


class Member(Protocol):
    """One member, as its client port uses it. Most methods queue a request and wake the loop."""

    identity: Identity
    limits: Limits
    passwords: Passwords
    write_times: Samples
    """Durations of writes by clients of this member."""
    now: Callable[[], float]
    """Monotonic seconds."""
    beat: Callable[[], None]
    """Sends heartbeats that are due. Call it after work outside of the loop's turns."""

    @property
    @abstractmethod
    def machine(self) -> Machine:
        """The state machine. Installing a snapshot replaces it."""

    @property
    @abstractmethod
    def tokens(self) -> TokenAuthenticator:
        """Checks and issues auth tokens."""

    @property
    @abstractmethod
    def is_learner(self) -> bool:
        """Whether this member has no vote."""

    @property
    @abstractmethod
    def corrupt(self) -> bool:
        """Whether this member's state is corrupt, so that no client may read it."""

    @property
    @abstractmethod
    def scans_wait(self) -> bool:
        """Whether reads of intervals have to wait. After a mass deletion, they could block the
        event loop until LevelDB has dropped the records (`node.storage.purge`)."""

    @property
    @abstractmethod
    def has_leader(self) -> bool:
        """Whether there is a leader. As in etcd, a leader still counts for an election timeout
        after its death, so that requests during a failover are not refused. The same holds for the
        first election after this member's start, during which etcd does not serve yet."""

    @property
    @abstractmethod
    def applied(self) -> int:
        """Index of the last applied entry."""

    @abstractmethod
    def leaderless_seconds(self) -> float:
        """Return the time since the last leader was lost; 0 = there is a leader."""

    @abstractmethod
    def election_timeout_seconds(self) -> float:
        """Return the shortest election timeout."""

    @abstractmethod
    def header(self, revision: int) -> bytes:
        """Return the encoded header field of a response, with the current term; `revision` 0 =
        without one."""

    @abstractmethod
    def propose(
        self,
        kind: RequestKind,
        request: bytes,
        done: OnOutcome,
        caller: WaitingCall | None = None,
        cost: int | None = None,
    ) -> None:
        """Propose a request. `done` receives the outcome after it is applied.

        `cost` is the request's size for the quota, if computing that would be a long step.

        If the leader dies, the request is proposed again, unless its caller has stopped waiting.

        Args:
            caller: None = a request of the member itself.
        """

    @abstractmethod
    def read(self, done: OnFresh) -> None:
        """Call `done` when the applied state is fresh enough for a linearizable read."""

    @abstractmethod
    def keep_alive(self, lease_id: int, done: OnRenewed) -> None:
        """Ask the leader to renew a lease. `done` receives its TTL."""

    @abstractmethod
    def time_to_live(self, lease_id: int, done: OnTimeToLive) -> None:
        """Ask the leader for a lease's remaining and granted time."""

    @abstractmethod
    def transfer_leader(self, member_id: int, done: OnFresh) -> None:
        """Transfer leadership to another voter. Only the leader can do this."""

    @abstractmethod
    def defragment(self, done: OnFresh) -> None:
        """Free the disk space of deleted records. The work starts with the next housekeeping."""

    @abstractmethod
    def change_members(self, kind: RequestKind, member: rpc_pb2.Member, done: OnOutcome) -> None:
        """Add, remove or promote a member, through the leader and the log."""

    @abstractmethod
    def members(self) -> list[MemberRecord]:
        """Return the members of the applied configuration, with their published names and URLs."""

    @abstractmethod
    def status(self) -> MemberStatus:
        """Return the current figures of this member."""

    @abstractmethod
    def open_backup(self, index: int) -> Backup | Refusal | None:
        """Open a snapshot for a client. None = `index` is not on disk yet: try again."""

    @abstractmethod
    def open_watch(self, sink: Sink) -> int:
        """Open a watch stream and return its ID. `sink` sends its responses."""

    @abstractmethod
    def watch_request(self, stream_id: int, request: rpc_pb2.WatchRequest) -> None:
        """Handle a client's request on a watch stream."""

    @abstractmethod
    def reject_watch(self, stream_id: int, reason: str) -> None:
        """Refuse to create a watcher. The stream stays open."""

    @abstractmethod
    def pause_watch(self, stream_id: int) -> None:
        """Send no events on the stream until it is resumed."""

    @abstractmethod
    def resume_watch(self, stream_id: int) -> None:
        """Resume a paused stream. Its watchers first catch up."""

    @abstractmethod
    def close_watch(self, stream_id: int) -> None:
        """Close the stream and cancel its watchers."""

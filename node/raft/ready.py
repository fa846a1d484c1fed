"""`Ready`: the sends, writes and applies that the Raft core requests, and their required order.

The loop that owns the core takes a `Ready` and does the following, in this order. A *token* stands
for one disk write, and goes back to the core when that write is synced.

1. Send `messages` at once, even while the write below is in progress.
2. With a `token`, queue `hard_state`, `snapshot` and `entries` as ONE atomic write behind all
   earlier ones. An entry at index i replaces every stored entry at or after i. A snapshot comes
   without entries and replaces them all. An empty write with a token keeps its place in the queue.
   When the write is synced, send `messages_after_append` and call `Core.persisted(token)`. Without
   a token, a `hard_state` changes only the commit index: keep it for the next write.
3. Apply `committed` in order and call `Core.applied_to`. These entries are committed and on this
   member's disk. A CONF_CHANGE goes through `Core.apply_conf_change` before `applied_to`.
4. Answer `read_states`: a read may run as soon as its `index` is applied.

Several Readys may be in progress. They complete in the order in which they were taken. Durability
depends on one rule: `messages_after_append` never leave before their write is synced (Raft thesis
§3.8, §10.2.1).
"""

from __future__ import annotations

from enum import IntEnum

from msgspec import Struct

from conclave.node.raft.message import NO_MEMBER, ConfState, Entry, HardState, Message, SnapshotMeta


class Role(IntEnum):
    """The role of a member in its term. A learner is a follower that does not campaign."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


class Proposed(IntEnum):
    """The result of a proposal. Only ACCEPTED means that it has a place in a log."""

    ACCEPTED = 0
    FORWARDED = 1
    """Sent to the leader. It may be lost, or dropped by the leader."""
    NO_LEADER = 2
    DROPPED = 3
    """Refused for now: too many uncommitted bytes, a transfer, or a pending configuration
    change."""
    REFUSED = 4
    """A configuration change that would endanger the quorum. A note gives the reason."""


class NoteKind(IntEnum):
    """Topics of notes. They are for logs and events, never needed for correctness."""

    ROLE_CHANGED = 0
    CAMPAIGN = 1
    CAMPAIGN_REFUSED = 2
    VOTE_GRANTED = 3
    VOTE_REFUSED = 4
    VOTE_IGNORED = 5
    MESSAGE_IGNORED = 6
    APPEND_REFUSED = 7
    PROBE_MOVED = 8
    PROPOSAL_DROPPED = 9
    READS_DROPPED = 10
    TRANSFER = 11
    SNAPSHOT = 12
    CONF_CHANGED = 13
    QUORUM_LOST = 14
    DISK_STALLED = 15
    LEADER_LOST = 16


class Note(Struct, frozen=True):
    """A remark on an event in the core. `detail` is text for the log."""

    kind: NoteKind
    member: int
    """The other member concerned, or 0."""
    detail: str


class SoftState(Struct, frozen=True, gc=False):
    """State that is never stored."""

    role: Role = Role.FOLLOWER
    leader: int = NO_MEMBER
    term: int = 0
    """When it changes, reads that were forwarded to an earlier leader get no answer any more."""


class ReadState(Struct, frozen=True, gc=False):
    """The read with this `context` may run once `index` is applied."""

    context: int
    index: int


class PersistToken(Struct, frozen=True, gc=False):
    """Identifies a write. `sequence` increases by one per token. The other fields detect entries
    that were replaced in the meantime (see `node.raft.unstable`)."""

    sequence: int
    term: int
    last_index: int
    last_term: int
    snapshot_index: int = 0


class Ready(Struct):
    """The effects of one turn. The module's docstring defines their order. The receiver owns the
    lists."""

    soft_state: SoftState | None = None
    hard_state: HardState | None = None
    entries: list[Entry] = []
    snapshot: SnapshotMeta | None = None
    messages: list[Message] = []
    messages_after_append: list[Message] = []
    committed: list[Entry] = []
    read_states: list[ReadState] = []
    dropped: list[int] = []
    """Numbers of forwarded proposals that will never enter a log and may be proposed again. A
    number may appear more than once."""
    notes: list[Note] = []
    token: PersistToken | None = None


class PeerStatus(Struct, frozen=True):
    """The leader's knowledge of one member."""

    match: int
    next: int
    state: str
    """probe, replicate or snapshot"""
    paused: bool
    inflight: int
    recent_active: bool
    learner: bool


class CoreStatus(Struct, frozen=True):
    """The state of the core at one instant, for status output and metrics."""

    id: int
    role: Role
    term: int
    vote: int
    leader: int
    commit: int
    applied: int
    stable: int
    """Last index known to be on this member's disk."""
    last_index: int
    first_index: int
    conf: ConfState
    transferee: int
    pending_reads: int
    uncommitted_bytes: int
    progress: dict[int, PeerStatus]
    """Empty unless this member leads."""

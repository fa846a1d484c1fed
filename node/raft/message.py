"""Messages between members, log entries and the persistent state.

The same immutable classes are used in the core and on the wire (MessagePack arrays; the first
element of a message is its tag). `Message` is the union of everything that a peer can send. Ticks,
campaigns and completed writes are methods of `Core` and have no wire format, so a peer cannot forge
them.

The transport encodes and decodes `list[Message]`.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated

from msgspec import Meta, Struct

NO_MEMBER = 0
"""No leader is known, or no vote was given. No member has this ID."""

ENTRY_OVERHEAD_BYTES = 24
"""Estimated size of an entry on the wire and in memory, without its data."""

Number = Annotated[int, Meta(ge=0, le=2**63 - 1)]
"""A term or an index. Decoders refuse larger values: the next term after the largest one could not
be sent, and a member would fail at its next campaign."""


class EntryKind(IntEnum):
    """How to interpret the data of an entry."""

    NORMAL = 0
    """A request to the state machine. Empty data is the no-op that starts a leader's term."""
    CONF_CHANGE = 1
    """A MessagePack-encoded `ConfChange`."""


class Entry(Struct, frozen=True, array_like=True, gc=False):
    """One entry of the replicated log, identified by index and term. Source: Raft paper §5.3."""

    term: Number
    index: Number
    kind: int
    data: bytes


class HardState(Struct, frozen=True, array_like=True, gc=False):
    """The persistent state of a member: current term, its vote in that term, and the commit index.

    After a crash, an old commit index is harmless. An old term or vote is not. Source: Raft paper,
    figure 2, "persistent state".
    """

    term: Number = 0
    vote: int = NO_MEMBER
    commit: Number = 0


class ConfState(Struct, frozen=True, array_like=True):
    """A configuration: the voters and learners of the cluster. All tuples are sorted.

    `voters_outgoing`, `learners_next` and `auto_leave` belong to joint configurations, which the
    core supports but never creates.
    """

    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    voters_outgoing: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    auto_leave: bool = False


class SnapshotMeta(Struct, frozen=True, array_like=True):
    """The last entry that a snapshot contains, and the configuration there. `index` 0 means no
    snapshot."""

    index: Number = 0
    term: Number = 0
    conf: ConfState = ConfState()


class ConfChangeKind(IntEnum):
    """Changes of one member."""

    ADD_VOTER = 0
    """Also promotes a learner."""
    ADD_LEARNER = 1
    """Also demotes a voter."""
    REMOVE = 2


class ConfChange(Struct, frozen=True, array_like=True):
    """The data of a CONF_CHANGE entry. The core does not interpret `context`."""

    kind: ConfChangeKind
    member: int
    context: bytes = b""


class PeerMessage(Struct, frozen=True, array_like=True):
    """Common fields of all messages. `term` is the sender's term unless a message says
    otherwise."""

    sender: int
    to: int
    term: Number


class PreVote(PeerMessage, frozen=True, array_like=True, tag=1, gc=False):
    """Asks whether the receiver would vote for the sender at `term`. Changes no state. Source: Raft
    thesis §9.6."""

    last_index: Number
    last_term: Number


class PreVoteReply(PeerMessage, frozen=True, array_like=True, tag=2, gc=False):
    """The answer to `PreVote`. `term` is the requested term if granted, else the voter's own."""

    granted: bool


class Vote(PeerMessage, frozen=True, array_like=True, tag=3, gc=False):
    """RequestVote. Sent after the candidate's term and log are on disk. `force` marks a leadership
    transfer: voters accept it although they hear a leader."""

    last_index: Number
    last_term: Number
    force: bool = False


class VoteReply(PeerMessage, frozen=True, array_like=True, tag=4, gc=False):
    """The answer to `Vote`. Sent after term and vote are on disk."""

    granted: bool


class Append(PeerMessage, frozen=True, array_like=True, tag=5):
    """AppendEntries. Without entries, it probes the follower's log, or carries a new `commit` or
    `stored`."""

    prev_index: Number
    prev_term: Number
    commit: Number
    entries: list[Entry]
    stored: Number = 0
    """If not 0, the leader has its log on disk up to this index, and the message needs no reply.
    See `node.raft.early_commit`."""


class AppendReply(PeerMessage, frozen=True, array_like=True, tag=6, gc=False):
    """The answer to `Append` and `InstallSnapshot`. Sent after the entries that it acknowledges are
    on disk.

    If accepted, everything up to `index` matches the leader's log. If refused, `index` is the
    previous index of the request, and (`hint_index`, `hint_term`) is the last position that can
    match.
    """

    index: Number
    reject: bool = False
    hint_index: Number = 0
    hint_term: Number = 0
    wants_commits: bool = True
    """Whether the sender wants each new commit index at once, see `node.raft.progress`."""


class Heartbeat(PeerMessage, frozen=True, array_like=True, tag=7, gc=False):
    """The leader's heartbeat. `commit` never exceeds the receiver's acknowledged index. `context`
    is the number of the newest read round."""

    commit: Number
    context: int = 0
    for_read: bool = False
    """It is sent for a read round, not because the heartbeat period has passed."""


class HeartbeatReply(PeerMessage, frozen=True, array_like=True, tag=8, gc=False):
    """The answer to `Heartbeat`, with its `context` and `for_read`. It promises nothing durable
    and is sent at once."""

    context: int = 0
    wants_commits: bool = True
    for_read: bool = False


class InstallSnapshot(PeerMessage, frozen=True, array_like=True, tag=9):
    """The snapshot that `meta` describes has arrived completely. Its data travels separately."""

    meta: SnapshotMeta


class TimeoutNow(PeerMessage, frozen=True, array_like=True, tag=10, gc=False):
    """Asks the receiver to campaign at once, as the last step of a transfer. Source: Raft thesis
    §3.10."""


class Propose(PeerMessage, frozen=True, array_like=True, tag=11):
    """Proposals forwarded to the leader of `term`. Each element of `data` becomes one entry of
    `kind`.

    One such message is a *forward*. `number` grows with each forward of a sender, and `incarnation`
    identifies the sender's process. So the leader accepts each forward at most once.
    """

    kind: int
    data: list[bytes]
    incarnation: Number
    number: Number


class TransferLeader(PeerMessage, frozen=True, array_like=True, tag=12, gc=False):
    """Asks the leader to transfer leadership to `transferee`."""

    transferee: int


class ReadIndex(PeerMessage, frozen=True, array_like=True, tag=13, gc=False):
    """Asks the leader for the index that a read starting now must wait for. `context` identifies
    the read."""

    context: int


class ReadIndexReply(PeerMessage, frozen=True, array_like=True, tag=14, gc=False):
    """The answer to the `ReadIndex` with the same `context`."""

    context: int
    index: Number


class ProposeDropped(PeerMessage, frozen=True, array_like=True, tag=15, gc=False):
    """The leader has not accepted the forward with this incarnation and number, and never will."""

    incarnation: Number
    number: Number


Message = (
    Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | PreVote
    | PreVoteReply
    | Vote
    | VoteReply
    | InstallSnapshot
    | TimeoutNow
    | Propose
    | TransferLeader
    | ReadIndex
    | ReadIndexReply
    | ProposeDropped
)


def entry_bytes(entry: Entry) -> int:
    """The size of an entry that counts towards the limits on messages, windows and applying."""
    return len(entry.data) + ENTRY_OVERHEAD_BYTES


def entries_bytes(entries: list[Entry]) -> int:
    """The sum of `entry_bytes` over `entries`."""
    size = ENTRY_OVERHEAD_BYTES * len(entries)
    for entry in entries:
        size += len(entry.data)
    return size

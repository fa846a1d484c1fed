"""The state of one member, its changes of role, and the queue of outgoing messages.

    follower ──timeout──► pre-candidate ──quorum would vote──► candidate ──quorum votes──► leader
        ▲                      │                                  │                         │
        └── leader heard, election lost, higher term ─────────────┴─ no quorum, higher term ┘

`step` dispatches a message to `follower`, `election` or `leader`, which change this state. Outgoing
messages and other effects wait here until `Core.ready` takes them.

A *forward* is a `Propose` message, with which a follower passes proposals on to the leader.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

import msgspec

from conclave.failpoint import armed, failpoint
from conclave.node.errors import check
from conclave.node.raft.config import RaftConfig
from conclave.node.raft.disk_stall import DiskWait
from conclave.node.raft.log import RaftLog
from conclave.node.raft.message import (
    NO_MEMBER,
    AppendReply,
    ConfChange,
    ConfChangeKind,
    Entry,
    EntryKind,
    HardState,
    Message,
    PreVoteReply,
    Vote,
    VoteReply,
    entries_bytes,
)
from conclave.node.raft.read_round import ReadRounds
from conclave.node.raft.ready import Note, NoteKind, ReadState, Role, SoftState
from conclave.node.raft.tracker import Tracker

AFTER_APPEND = frozenset({AppendReply, Vote, VoteReply, PreVoteReply})
"""Messages that promise something durable. They are sent after the write is synced. Refusals are
included, because sending them earlier has not been proved safe.

`Vote` requests wait too. Otherwise a candidate could be elected, crash before its new term is on
disk, and restart in the old term, perhaps without the entries that won it the election. It could
then be elected to the *same* term again and write different entries at the same indexes.
"""

INCARNATIONS = 1 << 62
"""Range of `incarnation`. If two processes of a member drew the same number, the leader would
refuse the second one's forwards as repeats."""


class Random(Protocol):
    """The source of randomness, such as a seeded `random.Random`."""

    def randrange(self, start: int, stop: int, /) -> int:
        """Return a number in [start, stop)."""


class Raft:
    """The Raft state of one member. Only modules of this package change it."""

    __slots__ = (
        "announced",
        "config",
        "disk_ticks",
        "disk_wait",
        "dropped",
        "election_elapsed",
        "election_timeout",
        "entries_deferred",
        "first_of_term",
        "forwarded",
        "forwards",
        "heartbeat_elapsed",
        "host_busy",
        "id",
        "incarnation",
        "last_index_at_tick",
        "leader",
        "leader_stored",
        "log",
        "messages",
        "messages_after_append",
        "notes",
        "own_removal_index",
        "pending_conf_index",
        "random",
        "read_states",
        "reads",
        "replicate_all_due",
        "replicate_due",
        "role",
        "stored_vote_term",
        "term",
        "tracker",
        "transferee",
        "uncommitted_bytes",
        "vote",
        "wants_commits",
    )

    def __init__(
        self, config: RaftConfig, log: RaftLog, tracker: Tracker, random: Random, state: HardState
    ) -> None:
        self.config, self.log, self.tracker, self.random = config, log, tracker, random
        self.id = config.id
        self.term = state.term
        self.vote = state.vote
        """The member that this member votes for in `term`. It never changes within a term."""
        self.stored_vote_term = state.term if state.vote else 0
        """The term of the last vote that is on disk."""
        self.role = Role.FOLLOWER
        self.leader = NO_MEMBER
        self.election_elapsed = 0
        """Ticks since the last message of the leader. On the leader: since the last quorum
        check."""
        self.election_timeout = 0
        self.heartbeat_elapsed = 0
        self.host_busy = False
        """Whether the host is so busy that messages may be late. An idle leader then does not
        slow down its heartbeats (`leader.heartbeat_period`)."""
        self.leader_stored = 0
        """On a follower: up to this index, its log matches what the leader has on disk. See
        `node.raft.early_commit`."""
        self.wants_commits = True
        """Whether this member wants each new commit index at once, see `node.raft.progress`."""
        self.incarnation = random.randrange(1, INCARNATIONS)
        """Identifies this process in forwarded proposals; drawn at every start."""
        self.forwards = 0
        """Number of `Propose` messages that this process has forwarded."""
        self.messages: list[Message] = []
        self.messages_after_append: list[Message] = []
        self.read_states: list[ReadState] = []
        self.notes: list[Note] = []
        """Events to report, such as a change of role or an ignored message."""
        self.dropped: list[int] = []
        """Numbers of forwards that the leader has not accepted."""
        # The fields below are used by the leader only.
        self.reads = ReadRounds(config.pending_reads_max)
        self.first_of_term = 0
        """Index of the no-op entry that started the leader's term."""
        self.last_index_at_tick = 0
        """The last index of the log at the latest tick."""
        self.announced = 0
        """Followers were told that the leader has everything up to this index on disk."""
        self.pending_conf_index = 0
        """No configuration change is accepted before this index is applied."""
        self.transferee = NO_MEMBER
        self.forwarded: dict[tuple[int, int], int] = {}
        """Number of the last forward received in this term, by member and incarnation."""
        self.own_removal_index = 0
        """Index of the entry that removes the leader from the voters, or 0."""
        self.uncommitted_bytes = 0
        self.disk_wait = DiskWait(config.election_ticks)
        self.disk_ticks = 0
        """Ticks that the disk is expected to need for the queued bytes."""
        self.replicate_due = False
        """An append may be due for some peer."""
        self.replicate_all_due = False
        """The next appends go to all peers that lack entries or the commit index, even if no commit
        and no client needs them."""
        self.entries_deferred = False
        """Some followers were not sent the newest entries, because a commit does not need them."""
        self._draw_timeout()

    # Queries

    @property
    def hard_state(self) -> HardState:
        return HardState(self.term, self.vote, self.log.commit)

    @property
    def soft_state(self) -> SoftState:
        return SoftState(self.role, self.leader, self.term)

    def committed_in_term(self) -> bool:
        """Whether an entry of the leader's own term is committed. Before that, the leader's commit
        index may be too low. Source: Raft paper §8."""
        return self.role is Role.LEADER and self.log.commit >= self.first_of_term

    def hears_leader(self) -> bool:
        """Whether a leader was heard from within the election timeout. Source: Raft thesis
        §4.2.3."""
        return self.leader != NO_MEMBER and self.election_elapsed < self.config.election_ticks

    def is_storing_vote(self) -> bool:
        """Whether this member has voted in this term, and the vote is not on disk yet."""
        return self.vote != NO_MEMBER and self.stored_vote_term < self.term

    def awaits_votes(self) -> bool:
        """Whether this member can still win this term. A candidate that has timed out can, until
        its pre-vote for the next term is decided."""
        return self.role is Role.CANDIDATE or self.id in self.tracker.votes

    # Effects

    def send(self, message: Message) -> None:
        """Queue a message, to be sent at once or after the next write, depending on its type. All
        messages leave through here."""
        if type(message) not in AFTER_APPEND:
            self.messages.append(message)
            return
        queue = self.messages_after_append
        if queue and _supersedes(message, queue[-1]):
            queue[-1] = message
        else:
            queue.append(message)

    def note(self, kind: NoteKind, detail: str, member: int = NO_MEMBER) -> None:
        self.notes.append(Note(kind, member, detail))

    def append_own(self, kind: int, data: Sequence[bytes]) -> None:
        """Append new entries of the current term to the leader's log."""
        term, index = self.term, self.log.last_index + 1
        entries = [Entry(term, index + offset, kind, item) for offset, item in enumerate(data)]
        self.log.append(entries)
        self.uncommitted_bytes += entries_bytes(entries)
        self.replicate_due = True

    # Changes of role

    def become_follower(self, term: int, leader: int) -> None:
        """Follow `leader`, or wait for one if it is NO_MEMBER."""
        check(term >= self.term, "the term must not decrease")
        if self.role is not Role.FOLLOWER or term != self.term or leader != self.leader:
            self.note(NoteKind.ROLE_CHANGED, f"follower at term {term}", leader)
        self._reset(term)
        self.role = Role.FOLLOWER
        self.leader = leader

    def become_pre_candidate(self) -> None:
        """Start a pre-vote. Term and vote do not change. Source: Raft thesis §9.6."""
        check(self.role is not Role.LEADER, "a leader does not ask for pre-votes")
        self.role = Role.PRE_CANDIDATE
        self.leader = NO_MEMBER
        self.tracker.pre_votes = {}
        self.election_elapsed = 0
        self._draw_timeout()
        self.note(NoteKind.ROLE_CHANGED, f"pre-candidate at term {self.term}")

    def become_candidate(self) -> None:
        """Start a new term and vote for itself. Source: Raft paper §5.2."""
        check(self.role is not Role.LEADER, "a leader does not campaign")
        self._reset(self.term + 1)
        self.role = Role.CANDIDATE
        self.grant(self.id)
        self.note(NoteKind.ROLE_CHANGED, f"candidate at term {self.term}")

    def become_leader(self) -> None:
        """Start leading with an empty entry, which commits the entries of earlier terms with it.

        Source: Raft paper §5.4.2 and §8.
        """
        check(self.awaits_votes(), "only a candidate becomes leader")
        supporters = [member for member, granted in self.tracker.votes.items() if granted]
        self._reset(self.term)
        self.tracker.supporters = supporters
        self.role = Role.LEADER
        self.leader = self.id
        own = self.tracker.progress[self.id]
        own.match = self.log.stable_index
        own.become_replicate()
        self.first_of_term = self.log.last_index + 1
        # The uncommitted entries may contain a configuration change, so wait for all of them.
        self.pending_conf_index = self.log.last_index
        self.find_own_removal()
        self.append_own(EntryKind.NORMAL, [b""])
        self.note(NoteKind.ROLE_CHANGED, f"leader at term {self.term}")
        if armed:
            failpoint("raft.after-election")

    def find_own_removal(self) -> None:
        """Find the leader's own removal among the uncommitted configuration changes."""
        for index in self.log.conf_indexes:
            if index > self.log.commit:
                [entry] = self.log.entries(index, index + 1, 1)
                change = msgspec.msgpack.decode(entry.data, type=ConfChange)
                if change.member == self.id and change.kind != ConfChangeKind.ADD_VOTER:
                    self.own_removal_index = index

    def grant(self, member: int) -> None:
        """Vote for `member` in this term."""
        check(self.vote in (NO_MEMBER, member), "two votes in one term")
        self.vote = member

    def _reset(self, term: int) -> None:
        if term != self.term:
            self.term, self.vote = term, NO_MEMBER
        if self.reads.pending:
            self.note(NoteKind.READS_DROPPED, f"{self.reads.pending} reads")
        self.leader = self.transferee = NO_MEMBER
        self.election_elapsed = self.heartbeat_elapsed = 0
        self.tracker.reset(self.log.last_index + 1)
        self.reads = ReadRounds(self.config.pending_reads_max)
        self.first_of_term = self.pending_conf_index = self.own_removal_index = 0
        self.leader_stored = self.announced = 0
        self.last_index_at_tick = self.log.last_index
        self.uncommitted_bytes = 0
        self.disk_wait = DiskWait(self.config.election_ticks)
        self.replicate_due = self.replicate_all_due = self.entries_deferred = False
        self.forwarded = {}
        self._draw_timeout()

    def _draw_timeout(self) -> None:
        """Draw a random election timeout, so that candidates do not split the votes. Source: Raft
        paper §5.2."""
        ticks = self.config.election_ticks
        self.election_timeout = self.random.randrange(ticks, 2 * ticks)


def _supersedes(new: Message, old: Message) -> bool:
    """Whether `old` need not be sent, because an acknowledgement includes all earlier ones."""
    return (
        isinstance(new, AppendReply)
        and isinstance(old, AppendReply)
        and (new.to, new.term) == (old.to, old.term)
        and not new.reject
        and not old.reject
        and new.index >= old.index
    )

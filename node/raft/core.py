"""The interface of the Raft core: messages, ticks and requests go in, a `Ready` comes out.

    core.step(message) … core.tick() … core.propose(…)        any number of inputs, then
    ready = core.ready()                                      the effects that follow from them
    write, send and apply as `node.raft.ready` orders
    core.persisted(ready.token) … core.applied_to(index)      when the effects are complete

The core does no I/O and is deterministic: time arrives as ticks, randomness as a seeded generator,
and the disk is a `Storage` that it only reads. It is not thread-safe; one loop owns it. The only
exception that it raises is `InvariantViolated`. A *note* is a remark for the node's log.

Appends to peers and the heartbeat round for reads are created once per `ready`, so their cost does
not grow with the number of inputs.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterator, Sequence

import msgspec

from conclave.failpoint import armed, failpoint
from conclave.node.errors import check
from conclave.node.raft import (
    early_commit,
    election,
    leader,
    proposal,
    read_index,
    replication,
    transfer,
)
from conclave.node.raft.config import RaftConfig
from conclave.node.raft.election import Campaign
from conclave.node.raft.invariant import Invariants
from conclave.node.raft.log import SCAN_BYTES, RaftLog
from conclave.node.raft.membership import with_change
from conclave.node.raft.message import (
    NO_MEMBER,
    AppendReply,
    ConfChange,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Message,
)
from conclave.node.raft.progress import Progress
from conclave.node.raft.raft import Raft, Random
from conclave.node.raft.ready import (
    CoreStatus,
    NoteKind,
    PeerStatus,
    PersistToken,
    Proposed,
    Ready,
    Role,
)
from conclave.node.raft.step import step
from conclave.node.raft.storage import Storage
from conclave.node.raft.tracker import Tracker


class Handoff(msgspec.Struct, frozen=True):
    """A write that is handed to the disk and not yet synced, with the state that waits for it."""

    token: PersistToken
    own_messages: list[Message]
    """Messages to this member itself: its own vote."""
    promised: int
    """Highest index that the `AppendReply` messages waiting for this write acknowledge."""
    voted: bool
    """Whether this member had voted in the token's term."""


class Core:
    """The Raft state machine of one member."""

    __slots__ = ("_handed_hard", "_handed_soft", "_in_flight", "_invariants", "_raft")

    def __init__(
        self, config: RaftConfig, storage: Storage, random: Random, applied: int = 0
    ) -> None:
        """Start from the contents of `storage`, whose configuration is the one at `applied`.
        `applied` is the last index that the state machine has on disk.

        Raises: InvariantViolated, if the storage contradicts itself.
        """
        hard_state, conf = storage.initial_state()
        log = RaftLog(storage, hard_state.commit, applied)
        tracker = Tracker(config, conf, log.last_index + 1)
        self._raft = Raft(config, log, tracker, random, hard_state)
        check(log.last_term() <= hard_state.term, "the log is ahead of the stored term")
        # The states that the caller knows from earlier Readys.
        self._handed_hard = self._raft.hard_state
        self._handed_soft = self._raft.soft_state
        self._in_flight: deque[Handoff] = deque()
        self._invariants = Invariants(self._raft)

    @property
    def term(self) -> int:
        """The current term. It may be newer than the last `ready`."""
        return self._raft.term

    @property
    def leads(self) -> bool:
        """Whether this member leads. It may be newer than the last `ready`."""
        return self._raft.role is Role.LEADER

    @property
    def leader(self) -> int:
        """The leader of the current term, or NO_MEMBER if it is unknown."""
        return self._raft.leader

    @property
    def last_index(self) -> int:
        """Index of the last entry in the log. It may not be on disk yet."""
        return self._raft.log.last_index

    @property
    def commit(self) -> int:
        """The commit index."""
        return self._raft.log.commit

    @property
    def applied(self) -> int:
        """The index of the last `applied_to`."""
        return self._raft.log.applied

    def entries_after(self, index: int) -> Iterator[Entry]:
        """Read the log from `index + 1` to its end. `index` must be at least `applied`."""
        log = self._raft.log
        while entries := log.entries(index + 1, log.last_index + 1, SCAN_BYTES):
            yield from entries
            index = entries[-1].index

    @property
    def forwards(self) -> int:
        """Number of the last forwarded `Propose` message; see `Ready.dropped`."""
        return self._raft.forwards

    @property
    def needs_peers_to_commit(self) -> bool:
        """Whether this member leads and cannot commit anything more before a peer answers, whatever
        its own disk completes."""
        raft, log = self._raft, self._raft.log
        if raft.role is not Role.LEADER or not log.applying == log.commit < log.last_index:
            return False
        for member, progress in raft.tracker.progress.items():
            if member != raft.id and progress.match > log.commit:
                return False
        return len(raft.tracker.quorum.voters) > 1

    def set_wants_commits(self, wants_commits: bool) -> None:
        """Set whether this member asks the leader for each new commit index at once, because a
        client watches here. Otherwise a commit index that no request here waits for arrives with
        the next append or within two ticks."""
        self._raft.wants_commits = wants_commits

    # Inputs

    def tick(self, count: int = 1) -> None:
        """Advance time by one or more ticks."""
        if self._raft.role is Role.LEADER:
            leader.tick(self._raft, count)
        else:
            election.tick(self._raft, count)

    def wait(self, count: int) -> int:
        """Advance time by at most `count` ticks, but not so far that a follower would campaign.
        Returns the ticks that remain.

        Call it before the messages that arrived in that time, and `tick` with the rest after them.
        """
        raft = self._raft
        if raft.role is Role.LEADER:
            return count
        passed = min(count, election.ticks_left(raft) - 1)
        raft.election_elapsed += passed
        return count - passed

    @property
    def ticks_left(self) -> int:
        """Ticks until this member has to act if no message arrives; at least 1."""
        raft = self._raft
        return leader.ticks_left(raft) if raft.role is Role.LEADER else election.ticks_left(raft)

    def step(self, message: Message) -> None:
        """Handle a message from a peer. A misdirected message is ignored with a note."""
        raft = self._raft
        if message.to != raft.id or message.sender in (NO_MEMBER, raft.id) or message.term < 1:
            kind = type(message).__name__
            raft.note(NoteKind.MESSAGE_IGNORED, f"misdirected {kind}", message.sender)
            return
        step(raft, message)

    def hasten_heartbeat(self) -> None:
        """Send heartbeats with the next tick, because a client waits for data that travels with
        them."""
        self._raft.heartbeat_elapsed = self._raft.config.election_ticks

    def set_host_busy(self, busy: bool) -> None:
        """Set whether messages may be late. The leader then sends heartbeats at the full rate."""
        self._raft.host_busy = busy

    def set_disk_ticks(self, ticks: int) -> None:
        """Set how many ticks the disk needs for the bytes that are queued. The leader adds them to
        the time after which it considers its disk stalled."""
        self._raft.disk_ticks = ticks

    def report_disk_progress(self) -> None:
        """The disk has completed a write without a token, such as the effects of entries."""
        leader.handle_disk_progress(self._raft)

    def campaign(self) -> None:
        """Campaign now, with a pre-vote as after a timeout."""
        election.campaign(self._raft, Campaign.PRE_VOTE)

    def propose(self, data: Sequence[bytes], *, forward: bool = True) -> Proposed:
        """Propose `data`, one entry each, all or none.

        A forwarded proposal enters the log in the current term or never. If the leader drops it,
        its number (`forwards`) comes back in `Ready.dropped`, unless that message is lost.
        """
        if armed:
            failpoint("raft.before-propose")
        return proposal.propose(self._raft, EntryKind.NORMAL, data, forward=forward)

    def propose_conf_change(self, change: ConfChange, *, forward: bool = True) -> Proposed:
        """Propose to add, promote or remove one member."""
        data = [msgspec.msgpack.encode(change)]
        return proposal.propose(self._raft, EntryKind.CONF_CHANGE, data, forward=forward)

    def apply_conf_change(self, change: ConfChange | None) -> ConfState:
        """Apply a committed configuration change, or None if the state machine refused it. Returns
        the resulting configuration, to be stored with the applied index.

        Call it for every CONF_CHANGE entry, in log order, before `applied_to` covers the entry.
        """
        raft = self._raft
        if change is None:
            return raft.tracker.conf
        conf = with_change(raft.tracker.conf, change)
        raft.tracker.switch(conf, raft.log.last_index + 1)
        raft.note(NoteKind.CONF_CHANGED, f"voters {conf.voters} learners {conf.learners}")
        if raft.role is Role.LEADER:
            leader.handle_conf_change(raft)
        return conf

    def read_index(self, context: int) -> bool:
        """Ask for the index that a linearizable read must wait for. The answer is a `ReadState`
        with the same `context`. Returns False if no leader is known or too many reads are pending.

        The answer may be lost. Use a new context for each attempt, and give up all pending reads
        when the soft state changes.
        """
        return read_index.request(self._raft, context)

    def transfer_leader(self, transferee: int) -> None:
        """Ask for leadership to move to `transferee`. Success shows in the soft state."""
        transfer.request(self._raft, transferee)

    def hand_over(self, unsuitable: Collection[int] = ()) -> None:
        """Transfer leadership to the live voter with the longest log, if this member leads. Members
        in `unsuitable` are not chosen."""
        if self.leads:
            transfer.hand_over(self._raft, unsuitable)

    def report_unreachable(self, member: int) -> None:
        """The last message to `member` could not be sent."""
        progress = self._progress_of(member)
        if progress is not None:
            replication.report_unreachable(progress)

    def report_connection_lost(self, member: int) -> None:
        """The connection to `member` has ended, so its process has probably ended too. A false
        alarm is harmless."""
        if member == self._raft.leader != self._raft.id:
            election.campaign_after_leader_loss(self._raft)

    def report_snapshot(self, member: int, delivered: bool) -> None:
        """A snapshot for `member` was delivered as a whole, or has failed."""
        progress = self._progress_of(member)
        if progress is not None:
            replication.report_snapshot(progress, delivered=delivered)

    # Effects

    def has_ready(self) -> bool:
        """Whether `ready` would return any effect."""
        raft = self._raft
        log, hard, soft = raft.log, self._handed_hard, self._handed_soft
        # Called several times a turn: cheap and frequent conditions come first, and no state object
        # is created for a comparison.
        return bool(
            raft.replicate_due
            or raft.messages
            or raft.messages_after_append
            or log.commit != hard.commit
            or log.tail.handed <= log.last_index
            or (log.tail.snapshot is not None and log.tail.snapshot_waits)
            or (log.applying < log.commit and log.has_committed(raft.config.apply_bytes_max))
            or raft.read_states
            or raft.dropped
            or raft.notes
            or (raft.reads.waiting and read_index.round_due(raft))
            or raft.term != hard.term
            or raft.vote != hard.vote
            or raft.role is not soft.role
            or raft.leader != soft.leader
        )

    def ready(self, *, room: bool = True) -> Ready:
        """Return all pending effects, each of them once. With `room=False` the caller cannot write
        now. It then gets only messages that need no write, such as heartbeats and appends, and a
        leader's `read_states`.

        Raises: InvariantViolated.
        """
        raft, tail = self._raft, self._raft.log.tail
        if not room:
            return self._ready_without_write()
        if raft.role is Role.LEADER:
            if raft.reads.waiting:
                read_index.flush(raft)
            if raft.replicate_due:
                replication.flush(raft)
        ready = Ready(
            snapshot=tail.hand_out_snapshot() if tail.snapshot is not None else None,
            entries=tail.hand_out() if tail.handed <= tail.last_index else [],
            messages=raft.messages,
            messages_after_append=raft.messages_after_append,
            read_states=raft.read_states,
            dropped=raft.dropped,
            notes=raft.notes,
        )
        raft.messages, raft.messages_after_append = [], []
        raft.read_states, raft.dropped, raft.notes = [], [], []
        self._take_states(ready)
        if raft.log.applying < raft.log.commit:
            self._take_committed(ready)
        self._invariants.verify(raft, ready)
        return ready

    def persisted(self, token: PersistToken) -> None:
        """The write of `token` and all earlier ones are synced. From now on the storage must return
        their entries.

        Raises: InvariantViolated.
        """
        writes, tail = self._in_flight, self._raft.log.tail
        check(
            tail.acknowledged < token.sequence <= tail.issued,
            "a write completed twice, or was never issued",
        )
        while writes and writes[0].token.sequence <= token.sequence:
            self._complete(writes.popleft())

    def applied_to(self, index: int) -> None:
        """The state machine has applied everything up to `index`, which `Ready.committed`
        contained."""
        self._raft.log.applied_to(index)

    def status(self) -> CoreStatus:
        """The current state, for status output and metrics."""
        raft, log = self._raft, self._raft.log
        leads = raft.role is Role.LEADER
        progress = raft.tracker.progress if leads else {}
        return CoreStatus(
            id=raft.id,
            role=raft.role,
            term=raft.term,
            vote=raft.vote,
            leader=raft.leader,
            commit=log.commit,
            applied=log.applied,
            stable=log.stable_index,
            last_index=log.last_index,
            first_index=log.first_index(),
            conf=raft.tracker.conf,
            transferee=raft.transferee,
            pending_reads=raft.reads.pending,
            uncommitted_bytes=raft.uncommitted_bytes,
            progress={member: _describe_peer(peer) for member, peer in progress.items()},
        )

    def _progress_of(self, member: int) -> Progress | None:
        raft = self._raft
        if raft.role is not Role.LEADER or member == raft.id:
            return None
        return raft.tracker.progress.get(member)

    def _ready_without_write(self) -> Ready:
        raft, ready = self._raft, Ready()
        # `read_states` must not overtake a change of the soft state.
        if raft.role is Role.LEADER and raft.soft_state == self._handed_soft:
            read_index.flush(raft)
            if raft.replicate_due:  # the followers' disks may have room
                replication.flush(raft)
            ready.read_states, raft.read_states = raft.read_states, []
        ready.messages, raft.messages = raft.messages, []
        self._invariants.verify(raft, ready)
        return ready

    def _take_states(self, ready: Ready) -> None:
        raft = self._raft
        soft, hard = self._handed_soft, self._handed_hard
        if raft.role is not soft.role or raft.leader != soft.leader or raft.term != soft.term:
            self._handed_soft = ready.soft_state = raft.soft_state
        must_sync = bool(ready.entries or ready.snapshot is not None)
        if raft.log.commit != hard.commit or raft.term != hard.term or raft.vote != hard.vote:
            hard = raft.hard_state
            must_sync = must_sync or self._must_sync(hard)
            self._handed_hard = ready.hard_state = hard
        if must_sync or (ready.messages_after_append and self._in_flight):
            self._issue_token(ready)
        elif ready.messages_after_append:
            # Everything that these messages promise is on disk already.
            ready.messages += ready.messages_after_append
            ready.messages_after_append = []

    def _must_sync(self, hard: HardState) -> bool:
        """Whether `hard` must be synced before messages leave.

        Term and vote must. So must a commit index that makes a configuration change effective: a
        member that has removed the last other voter must not need its vote after a restart. Any
        other commit index can be learned again.
        """
        old, changes = self._handed_hard, self._raft.log.conf_indexes
        if hard.term != old.term or hard.vote != old.vote:
            return True
        return bool(changes) and any(old.commit < index <= hard.commit for index in changes)

    def _issue_token(self, ready: Ready) -> None:
        raft, tail = self._raft, self._raft.log.tail
        snapshot_index = ready.snapshot.index if ready.snapshot is not None else 0
        ready.token = tail.issue(raft.term, raft.log.term(tail.handed - 1), snapshot_index)
        after, own, promised = ready.messages_after_append, [], 0
        for message in after:
            if message.to == raft.id:
                own.append(message)
            elif isinstance(message, AppendReply) and message.term == raft.term:
                promised = promised if message.reject else max(promised, message.index)
        if own:
            ready.messages_after_append = [message for message in after if message.to != raft.id]
        self._in_flight.append(Handoff(ready.token, own, promised, raft.vote != NO_MEMBER))

    def _take_committed(self, ready: Ready) -> None:
        raft, log = self._raft, self._raft.log
        before = log.applying_bytes
        ready.committed = log.next_committed(raft.config.apply_bytes_max)
        taken = log.applying_bytes - before
        raft.uncommitted_bytes = max(0, raft.uncommitted_bytes - taken)

    def _complete(self, handoff: Handoff) -> None:
        raft, token = self._raft, handoff.token
        raft.log.complete(token, raft.term)
        check(
            handoff.promised <= raft.log.stable_index
            or not raft.log.tail.still_matches(token, raft.term),
            "an acknowledgement would be sent before its entries are on disk",
        )
        if raft.role is Role.LEADER:
            leader.handle_persisted(raft)
        else:
            early_commit.maybe_commit(raft)
        if handoff.voted and token.term > raft.stored_vote_term:
            election.handle_vote_stored(raft, token.term)
        for message in handoff.own_messages:
            step(raft, message)


def _describe_peer(progress: Progress) -> PeerStatus:
    return PeerStatus(
        match=progress.match,
        next=progress.next,
        state=progress.state.value,
        paused=progress.paused or progress.inflight.full(),
        inflight=len(progress.inflight),
        recent_active=progress.active,
        learner=progress.learner,
    )

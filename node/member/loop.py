"""The main loop of one member: it passes input to the Raft core, and orders all sends, writes and
answers that follow.

Inputs (frames from peers, client requests, finished writes) are queued and `wake` the loop. Without
input, `node.member.timers` wakes it when something is due. A *turn* handles all inputs at once. So
everything that arrived together needs one sync, one frame per peer and one socket write per client:

    1. into the core     peers' messages, ticks, periodic work, finished writes, client requests
    2. out of the core   its `Ready`: send messages, queue writes, collect committed entries
    3. to the clients    apply entries, answer reads, send watch events, flush the sockets

The order guarantees:

- `Ready.messages` may be sent before the write is synced, `Ready.messages_after_append` only after.
- An entry is applied when it is committed and synced on this member's disk.
- A client gets its answer after the entry is applied.

Each part of a turn has a limit of work or time, and wakes the loop again if more work is waiting.
So client requests cannot delay heartbeats for long. With a thousand clients a turn may still be
slow, so a leader also sends due heartbeats between two *slices*, small batches of entries (`beat`).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from conclave.failpoint import armed, failpoint
from conclave.node.config import Limits, Ticks
from conclave.node.member.background import BackgroundWork
from conclave.node.member.housekeeping import Housekeeping
from conclave.node.member.parts import Parts
from conclave.node.member.timers import Timers
from conclave.node.member.watch_outputs import WatchOutputs
from conclave.node.peers.messages import PARCEL_BYTES_MAX
from conclave.node.raft.message import InstallSnapshot, Message, Propose
from conclave.node.raft.ready import Proposed, Ready, Role, SoftState
from conclave.node.storage.disk import Write
from conclave.transport.mesh.mesh import Channel

FRAMES_PER_TURN = 256
ENTRIES_PER_SLICE = 64
"""Entries applied before the clock is checked: about a millisecond."""
SLICES_PER_TURN = 32
APPLY_SECONDS_MAX = 0.03
"""Time of a turn for applying entries."""
READ_SECONDS_MAX = 0.02
"""Time of a turn for answering linearizable reads."""
IDLE_TURNS_MAX = 3
"""A member with at most this number of turns per tick is idle."""
TURN_SECONDS_MAX = 0.01
"""Longer turns are counted, because they delay heartbeats."""
DISK_BYTES_PER_SECOND = 10 << 20
"""Assumed speed of a slow disk. Queued writes get this time before the disk counts as stalled."""
COMPACT_RECORDS = 256
"""Records that one slice of a compaction reads."""
CATCH_UP_REVISIONS = 1_000
"""Old revisions in one response to a watcher, as in etcd."""


@dataclass(slots=True)
class LoopFigures:
    """Counters for metrics and the status page."""

    turns: int = 0
    slow_turns: int = 0
    leader_changes: int = 0


class Loop:
    """Runs the turns of one member. Call all methods on the loop's thread."""

    def __init__(
        self,
        parts: Parts,
        ticks: Ticks,
        limits: Limits,
        clock: Callable[[], float],
        schedule: Callable[[Callable[[], None]], object],
        outputs: WatchOutputs,
    ) -> None:
        """`clock` returns monotonic seconds. `schedule` runs a function after pending input."""
        self._parts = parts
        self._ticks = ticks
        self._clock = clock
        self._schedule = schedule
        self._background = BackgroundWork(parts, clock)
        self.timers = Timers(parts, self._background, ticks, clock, self.wake)
        self.on_change: Callable[[], object] = lambda: None
        """Called after housekeeping, a change of the leader, and a promotion; set by the owner."""
        self._awake = False
        self._outputs = outputs
        self._may_compact = True
        """Compacted history may be left to remove. Set again whenever entries are applied."""
        self._outgoing: list[Message] = []
        self._more_frames = False
        """The last turn may have left frames unread."""
        self._more_readers = False
        """The last turn may have left readers that can be answered."""
        self._until = 0.0
        """The end of the time for applying, or for answering reads."""
        started_at = clock()
        self._housekeeping = Housekeeping(parts, limits, started_at)
        self._soft = SoftState()
        self.figures = LoopFigures()
        self._turns_at_tick = 0
        self.leaderless_since = started_at
        self.failover_deadline = started_at + 2 * self.timers.election_seconds
        """The time by which a leader is expected: after the start, or after the leader's connection
        has ended."""

    # -- for the owner -------------------------------------------------------------------------

    @property
    def role(self) -> Role:
        """This member's role after the last turn."""
        return self._soft.role

    @property
    def term(self) -> int:
        """The term after the last turn."""
        return self._soft.term

    @property
    def apply_lag(self) -> int:
        """Number of committed entries that are not applied."""
        return self._parts.applier.waiting

    @property
    def leader(self) -> int:
        """Member ID of the leader after the last turn; 0 = none known."""
        return self._soft.leader

    def wake(self) -> None:
        """Run a turn soon. Several calls before it lead to one turn."""
        if not self._awake:
            self._awake = True
            self._schedule(self.turn)

    def written(self) -> None:
        """Handle a write that is on disk.

        If nothing more can be committed before a peer answers, no turn is needed now: the answer
        will wake the loop. With a single client, this saves one of the six turns of a put.
        """
        core = self._parts.core
        # A waiting Ready may need room in the queue of the disk.
        if core.needs_peers_to_commit and not core.has_ready() and not self.apply_lag:
            self._finish_writes()  # at once: with slow peers the disk would seem to hang
            if core.has_ready():  # tell followers that the leader has stored it
                self._drain_core(self._clock())
        else:
            self.wake()

    def turn(self) -> None:
        """Handle all waiting input once."""
        self._awake = False
        self.figures.turns += 1
        now = self._clock()
        ticks = self.timers.take_ticks(now)
        # Ticks that would start an election count after `_receive`, which may find a heartbeat.
        ticks_left = self._parts.core.wait(ticks) if ticks else 0

        self._receive(now)
        self._tick(now, ticks, ticks_left)
        self._run_housekeeping(now)
        self._finish_writes()
        self._submit_requests(now)

        self._drain_core(now)

        self._apply(now)
        self._answer_reads()
        self._send_events()
        self._outputs.flush()
        self._sleep(now)
        if self._clock() - now > TURN_SECONDS_MAX:
            self.figures.slow_turns += 1

    def beat(self) -> None:
        """Send a leader's heartbeats during long work, if they are due.

        Call it between two steps, when the state is consistent. Only leaders need it: a follower
        must read its inbox before it counts time, which happens at the start of a turn.
        """
        now = self._clock()
        if self._parts.core.leads and (ticks := self.timers.take_ticks(now)):
            self._tick(now, ticks, ticks)
            self._drain_core(now)

    # -- into the core -------------------------------------------------------------------------

    def _receive(self, now: float) -> None:
        parts = self._parts
        frames = parts.mesh.receive(FRAMES_PER_TURN)
        self._more_frames = len(frames) == FRAMES_PER_TURN
        now_ns = int(parts.host_clock() * 1e9)
        step, ignored = parts.core.step, parts.connections.ignored
        for frame in frames:
            if frame.sender in ignored:
                continue
            if frame.channel is Channel.BULK:
                parts.snapshots.receive(frame.sender, frame.payload, now)
                continue
            messages, calls = parts.peers.open(frame, now_ns)
            for message in messages:
                if type(message) is not InstallSnapshot:  # see _install_snapshot
                    step(message)
            if calls:
                parts.lease_requests.take(frame.sender, calls)
                parts.member_changes.take(frame.sender, calls)
                parts.connections.take(frame.sender, calls, parts.core.leader)
        if parts.snapshots.arrived is not None:
            self._install_snapshot(now)
        if lost := parts.mesh.take_lost():
            self.timers.note_lost_peers(lost, now)
        for peer, incarnation in self.timers.take_lost_peers(now).items():
            self._report_lost_peer(peer, incarnation, now)

    def _install_snapshot(self, now: float) -> None:
        """Pass a complete snapshot to the core.

        The disk must have room for it, because the core's Ready has to be written at once: no other
        write may come between the last effects of the old state and the snapshot.
        """
        parts = self._parts
        arrived = parts.snapshots.arrived
        if arrived is None or not parts.disk.make_way_for_install():
            return
        parts.core.step(arrived.message)
        self._drain_core(now)
        if not parts.core.has_ready():  # else the Ready with the snapshot waits for the disk
            parts.snapshots.abandon()

    def _report_lost_peer(self, peer: int, incarnation: int, now: float) -> None:
        """A peer that has disconnected and not reconnected is considered dead. Other programs on
        the host can make a living peer disconnect."""
        mesh, core = self._parts.mesh, self._parts.core
        returned = mesh.incarnation_of(peer) == incarnation and mesh.connected(peer)
        if returned or not self._ticks.campaign_on_disconnect:
            return
        if peer == core.leader:
            self.failover_deadline = now + self.timers.election_seconds
        core.report_connection_lost(peer)

    def _tick(self, now: float, ticks: int, ticks_left: int) -> None:
        """Let `ticks` pass. The core has not counted the last `ticks_left` of them yet."""
        if not ticks:
            return
        parts, core, timers = self._parts, self._parts.core, self.timers
        core.set_host_busy(timers.host_is_busy(now))
        disk_seconds = parts.disk.queued_bytes / DISK_BYTES_PER_SECOND
        core.set_disk_ticks(int(disk_seconds / timers.tick_seconds))
        if ticks_left:
            core.tick(ticks_left)
        turns, self._turns_at_tick = self.figures.turns - self._turns_at_tick, self.figures.turns
        if self._background.pending:
            idle = turns <= IDLE_TURNS_MAX * ticks
            self._background.tick(idle=idle, unchanged=not timers.was_active(now))

    def _run_housekeeping(self, now: float) -> None:
        if rounds := self.timers.take_rounds(now):
            self._housekeeping.tick(now, rounds)
            self.on_change()

    def _finish_writes(self) -> None:
        parts = self._parts
        done = parts.disk.take_durable()
        for write in done:
            self._outgoing += write.messages
            if write.generation is not None and write is _last_install(done):
                self._adopt_snapshot(write)
            elif write.long:
                self._apply_slice()  # at once, because the state machine's records have changed
            if write.token is not None:
                if armed:
                    failpoint("raft.before-acknowledge")
                parts.core.persisted(write.token)
            else:
                parts.core.report_disk_progress()

    def _submit_requests(self, now: float) -> None:
        """Pass waiting reads, membership changes and proposals to the core."""
        parts, soft = self._parts, self._soft
        if soft.leader and parts.reads.wants_round(now):
            if armed:
                failpoint("read.before-index")
            # If the core refuses, the round is repeated like one without an answer.
            parts.core.read_index(parts.reads.start(now))
        parts.member_changes.send_waiting(soft.leader, soft.term)
        self._propose()

    def _propose(self) -> None:
        proposals = self._parts.proposals
        core = self._parts.core
        while proposals.waiting() and self._soft.leader:
            batch = proposals.take(PARCEL_BYTES_MAX)
            outcome = core.propose([proposal.envelope for proposal in batch])
            if outcome not in (Proposed.ACCEPTED, Proposed.FORWARDED):
                proposals.put_back(batch)
                return
            forward = core.forwards if outcome is Proposed.FORWARDED else 0
            proposals.proposed(batch, core.term, forward)

    # -- out of the core -----------------------------------------------------------------------

    def _drain_core(self, now: float) -> None:
        """Take the core's `Ready` and perform its effects.

        Messages are sent before the writer thread gets its work. Otherwise the writer would hold
        the interpreter lock while the peers wait.
        """
        parts = self._parts
        core, disk = parts.core, parts.disk
        taken: list[Ready] = []
        while core.has_ready():
            if not disk.has_room():
                ready = core.ready(room=False)
                self._outgoing += ready.messages
                self._confirm_reads(ready)
                break
            ready = core.ready()
            if ready.notes:
                parts.reporter.notes(ready.notes)
            if ready.soft_state is not None:
                self._role_changed(ready.soft_state)
            self._outgoing += ready.messages
            taken.append(ready)
            if ready.committed:
                parts.applier.add(ready.committed)
            if ready.dropped:
                parts.proposals.dropped(ready.dropped)
            if ready.read_states:
                self._confirm_reads(ready)
        if self._outgoing:
            self._send(now)
        for ready in taken:
            self._store(ready)

    def _confirm_reads(self, ready: Ready) -> None:
        for state in ready.read_states:
            if armed:
                failpoint("read.before-confirm")
            self._parts.reads.confirmed(state.context, state.index)

    def _store(self, ready: Ready) -> None:
        parts = self._parts
        if armed:
            failpoint("raft.before-save")
        if ready.snapshot is None:
            parts.disk.write(ready)
        else:
            # The snapshot contains all committed entries. Nothing is applied until it is durable.
            parts.applier.drop()
            parts.disk.write(ready, parts.snapshots.take_installer())
        if armed:
            failpoint("raft.after-save")

    def _send(self, now: float) -> None:
        parts = self._parts
        outgoing, self._outgoing = self._outgoing, []
        messages: list[Message] = []
        for message in outgoing:
            if type(message) is not InstallSnapshot:
                messages.append(message)
            elif parts.state_checker.corrupt:  # the state is corrupt and must not spread
                parts.core.report_snapshot(message.to, delivered=False)
            else:
                parts.snapshots.start(message, now)
        unsent = parts.peers.send(messages, int(parts.host_clock() * 1e9))
        if unsent:
            for peer in dict.fromkeys(message.to for message in unsent):
                parts.core.report_unreachable(peer)
            parts.proposals.dropped({m.number for m in unsent if isinstance(m, Propose)})

    # -- applying and answering ----------------------------------------------------------------

    def _apply(self, now: float) -> None:
        """Apply some slices of committed entries. Then do one step of a running compaction, and one
        of loading the leases on a new leader."""
        if self._may_apply():
            was_learner = self._parts.is_learner
            self._apply_entries()
            if was_learner and not self._parts.is_learner:
                self.on_change()
            self.timers.note_activity(now)
            self._propose()  # applying the first entry of a term may repeat requests
            self._drain_core(now)
        if self._may_compact:
            self._compact_history()
        if self._parts.leases.loading:
            self._parts.leases.load(now)

    def _may_apply(self) -> bool:
        parts = self._parts
        return bool(parts.applier.committed) and not (
            parts.disk.installing or parts.disk.backlogged or parts.purge.blocks
        )

    def _apply_entries(self) -> None:
        self._until = self._clock() + APPLY_SECONDS_MAX
        for _ in range(SLICES_PER_TURN):
            if not self._apply_slice():
                break
            self.beat()
            if not self._may_apply() or not self._has_time():
                break
        if self._parts.disk.backlogged:
            self._parts.disk.flush_effects()

    def _has_time(self) -> bool:
        return self._clock() <= self._until

    def _apply_slice(self) -> bool:
        """Returns False if the first entry needs more steps."""
        parts = self._parts
        self._may_compact = True
        last = parts.applier.apply(ENTRIES_PER_SLICE, self._has_time)
        if last is not None:
            parts.disk.applied_to(last.index, last.term, parts.running_digest.encoded())
            parts.core.applied_to(last.index)
        return last is not None

    def _compact_history(self) -> None:
        """Remove one slice of compacted history, if the disk is idle. The finished write starts the
        turn with the next slice."""
        disk = self._parts.disk
        if not (disk.busy or disk.installing or self._parts.purge.busy):
            self._may_compact = self._parts.applier.compact(COMPACT_RECORDS)
            if self._may_compact:
                disk.flush_effects()

    def _adopt_snapshot(self, write: Write) -> None:
        """Use the state of an installed snapshot."""
        parts, index = self._parts, write.applied.index
        parts.proposals.snapshot_installed(write.applied.term)
        parts.member_changes.snapshot_installed(write.applied.term)
        parts.adopt_conf(write.conf)
        machine = parts.load_machine(index)
        # The disk's digest belongs to the newest snapshot, which may still be on its way.
        digest = b"" if parts.disk.installing else parts.disk.digest
        parts.applier.replace_machine(machine, digest, index)
        self._may_compact = True
        parts.state_checker.state_replaced()
        parts.hub.replace_history(machine)
        parts.tokens.kind.clear()
        if parts.leases.leading or parts.leases.loading:
            self._housekeeping.promote_leases(self._clock())
        parts.reporter.report("raft.snapshot_installed", index=index)
        if armed:
            failpoint("snapshot.after-install")

    def _answer_reads(self) -> None:
        """Answer linearizable reads and renewals, and ask the leader about leases."""
        parts = self._parts
        # While a snapshot or long effects are being written, readers would see the old state.
        self._more_readers = False
        if parts.reads.pending and not parts.disk.installing:
            self._until = self._clock() + READ_SECONDS_MAX
            self._more_readers = parts.reads.release(parts.disk.applied.index, self._has_time)
        if parts.reads.leader_checks:
            parts.reads.release_leader_checks()
        parts.lease_requests.send_waiting(self._soft.leader, parts.member_id)

    def _send_events(self) -> None:
        hub = self._parts.hub
        hub.catch_up(CATCH_UP_REVISIONS)
        if output := hub.take_output():
            self._outputs.deliver(output)

    # -- after a turn --------------------------------------------------------------------------

    def _sleep(self, now: float) -> None:
        """Set the timer for the next turn, or wake the loop at once if work remains.

        The transport signals new frames only, so unread ones need another turn. Readers that
        arrived during a read-index round start the next one now, not at the next tick.
        """
        readable = self._soft.leader and self._parts.reads.wants_round(now)
        unfinished = self._more_frames or self._parts.hub.busy or self._parts.leases.loading
        if unfinished or readable or self._more_readers or self._may_apply():
            self.wake()
        self.timers.sleep(now)

    # -- changes of role -------------------------------------------------------------------------

    def _role_changed(self, soft: SoftState) -> None:
        parts, before = self._parts, self._soft
        self._soft = soft
        now = self._clock()
        self.timers.note_activity(now)
        if soft.leader != before.leader or soft.term != before.term:
            parts.reads.leader_changed()
        if soft.leader != before.leader:
            self.leaderless_since = now
            parts.transfers.leader_is(soft.leader)
            if soft.leader:
                self.figures.leader_changes += 1
                self.failover_deadline = now
            self.on_change()
        if soft.role == Role.LEADER and before.role != Role.LEADER:
            parts.reporter.report("leader.elected", term=soft.term)
        elif soft.role != Role.LEADER and before.role == Role.LEADER:
            parts.leases.demote()
            parts.reporter.report("raft.stepdown", term=soft.term)


def _last_install(writes: list[Write]) -> Write:
    """Return the last write with a snapshot. It has replaced the snapshots before it."""
    return next(write for write in reversed(writes) if write.generation is not None)

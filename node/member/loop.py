"""The loop of one member. It is the only place that orders effects.

Inputs (frames from peers, client requests, finished writes) are queued and `wake` the loop. Without
input it sleeps until something is due, such as a heartbeat, and counts the ticks that have passed.
A turn handles all inputs at once. So everything that arrived together needs one sync, one frame per
peer and one socket write per client:

    receive ─► ticks ─► finished writes ─► reads, proposals            (into the core)
        └► Ready: queue for the disk, collect messages and entries     (out of the core)
              └► send ─► apply a slice ─► answer ─► watch output ─► flush the client port

The order guarantees:

- `Ready.messages` may be sent before the write is synced, `Ready.messages_after_append` only after.
- An entry is applied when it is committed and synced on this member's disk.
- A client gets its answer after the entry is applied.

A turn handles a limited number of frames and entries, and wakes the loop again if more are waiting.
So client requests cannot delay heartbeats for long. With a thousand clients a turn may still be
slow, so a leader also checks the clock between the slices of a turn (`beat`).

After a pause, a member has received no heartbeats and knows nothing of the others. It reads its
inbox first and counts at most half an election timeout. The members share a host and mostly pause
together, so they would otherwise elect a new leader after each pause.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from math import inf

from conclave.failpoint import armed, failpoint
from conclave.node.config import Limits, Ticks
from conclave.node.member.housekeeping import Housekeeping
from conclave.node.member.parts import HOUSEKEEPING_MS, Parts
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
IDLE_TURNS_MAX = 3
"""A member with at most this number of turns per tick is idle."""
TURN_SECONDS_MAX = 0.01
"""Longer turns are counted, because they delay heartbeats."""
HOUSEKEEPING_SECONDS = HOUSEKEEPING_MS / 1000
QUIET_ROUNDS = 5
"""Rounds of housekeeping that an idle member does at once."""
AHEAD_SECONDS = 0.15
"""An idle member that is awake does the housekeeping of this time, to sleep longer."""
ROUNDING_SECONDS = 1e-6
"""Something that is due within this time is due now."""
LATE_SHARE = 0.1
"""An alarm that is late by more than this part of the election timeout shows a busy host."""
BUSY_SECONDS = 1.0
"""The host counts as busy for this time after a late alarm."""
DISK_BYTES_PER_SECOND = 10 << 20
"""Synced writes of a slow disk."""
COMPACT_RECORDS = 256
"""Records that one slice of a compaction reads."""
CATCH_UP_EVENTS = 1_000
"""Old events that watchers get per turn."""


@dataclass(slots=True)
class LoopFigures:
    """Counters for metrics and the status page."""

    turns: int = 0
    slow_turns: int = 0
    leader_changes: int = 0
    lateness_seconds: float = 0.0
    """Delay of the last alarm."""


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
        self._limits = limits
        self._clock = clock
        self._schedule = schedule
        self.set_alarm: Callable[[float], object] = lambda seconds: None
        """Makes `ring` be called after some seconds, instead of any time set before; set by the
        owner."""
        self._alarm_at = inf
        """When `ring` will be called."""
        self.on_news: Callable[[], object] = lambda: None
        """Called after housekeeping, and when the leader has changed; set by the owner."""
        self._awake = False
        self._outputs = outputs
        self._catching_up = False
        self._may_compact = True
        """The state has changed since compacted history was last found to be removed."""
        self._outgoing: list[Message] = []
        self._more_frames = False
        """The last turn may have left frames unread."""
        self._tick_seconds = ticks.tick_ms / 1000
        self._ticked_at = clock()
        self._late_at = self._ticked_at - BUSY_SECONDS
        self._housekeeping = Housekeeping(parts, limits, self._ticked_at)
        self._housekeeping_at = self._housekeeping_due = self._ticked_at
        self._ahead = ROUNDING_SECONDS
        self._soft = SoftState()
        self._lost_peers: Mapping[int, int] = {}
        """Peers that have just disconnected, with their incarnations."""
        self._lost_at = self._ticked_at
        self.figures = LoopFigures()
        self._turns_at_tick = 0
        self._quiet = False
        """Nothing was applied since the last housekeeping, and the leader is the same."""
        self.leaderless_since = self._ticked_at
        self.failover_deadline = self._ticked_at
        """The leader's process has ended. A new leader is expected by this time."""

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

    def ring(self) -> None:
        """Run a turn if something is due. The alarm may be older than the last turns."""
        now = self._clock()
        late, self._alarm_at = now - self._alarm_at, inf
        if self._due_at() <= now + ROUNDING_SECONDS:
            self.figures.lateness_seconds = late
            if late > self._ticks.election * self._tick_seconds * LATE_SHARE:
                self._late_at = now
            self.wake()
        else:
            self._sleep(now)

    def written(self) -> None:
        """Handle a write that is on disk.

        If nothing more can be committed before a peer answers, no turn is needed now: the answer
        will wake the loop. This saves a third of the turns with a single client.
        """
        core = self._parts.core
        # A waiting Ready may need room in the queue of the disk.
        if core.needs_peers_to_commit and not core.has_ready():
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
        parts = self._parts
        # Parts without work are not called. That halves the number of calls for a put.
        ticks = self._elapsed_ticks(now)
        left = parts.core.wait(ticks) if ticks else 0
        self._receive(now)
        if parts.snapshots.arrived is not None:
            self._install_snapshot(now)
        if ticks or self._alarm_at == inf:  # the alarm may ring between two ticks
            self._tick(now, ticks, left)
        if lost := parts.mesh.take_lost():
            self._lost_peers, self._lost_at = {**self._lost_peers, **lost}, now
        self._finish_writes()
        if parts.reads.pending:
            self._request_read_index(now)
        parts.member_changes.send_waiting(self._soft.leader, self._soft.term)
        self._propose()
        self._drain_core(now)
        if parts.applier.committed and self._apply():
            self._end_quiet(now)
            self._propose()  # applying the first entry of a term may repeat requests
            self._drain_core(now)
        if self._may_compact:
            self._compact_history()
        # While a snapshot is being installed, readers would see the old state.
        if parts.reads.pending and not parts.disk.installing:
            parts.reads.release(parts.disk.applied.index)
        parts.lease_requests.send_waiting(self._soft.leader, parts.member_id)
        self._catching_up = parts.hub.catch_up(CATCH_UP_EVENTS)
        if output := parts.hub.take_output():
            self._outputs.deliver(output)
        self._outputs.flush()
        self._wake_if_work_remains(now)
        if ticks or self._alarm_at == inf or self._is_due_earlier(now):
            self._sleep(now)
        if self._clock() - now > TURN_SECONDS_MAX:
            self.figures.slow_turns += 1

    def beat(self) -> None:
        """Send a leader's heartbeats during long work, if they are due.

        Call it between two steps, when the state is consistent. Only leaders need it: a follower
        must read its inbox before it counts time, which happens at the start of a turn.
        """
        now = self._clock()
        if now - self._ticked_at >= self._tick_seconds and self._parts.core.leads:
            ticks = self._elapsed_ticks(now)
            self._tick(now, ticks, ticks)
            self._drain_core(now)

    # -- into the core -------------------------------------------------------------------------

    def _receive(self, now: float) -> None:
        parts = self._parts
        frames = parts.mesh.receive(FRAMES_PER_TURN)
        self._more_frames = len(frames) == FRAMES_PER_TURN
        now_ns = int(parts.host_clock() * 1e9)
        step = parts.core.step
        for frame in frames:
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

    def _elapsed_ticks(self, now: float) -> int:
        """Return the ticks since the last call; after a pause, at most half an election timeout."""
        late = now - self._ticked_at
        ticks = int((late + ROUNDING_SECONDS) / self._tick_seconds)
        if not ticks:
            return 0
        self._ticked_at += ticks * self._tick_seconds
        if ticks >= self._ticks.election:
            self._parts.reporter.report("node.late", seconds=round(late, 3))
            self._parts.leases.postpone(late, now)
        return min(ticks, self._ticks.election // 2)

    def _tick(self, now: float, ticks: int, left: int) -> None:
        """Do what is due. The core has not counted the last `left` ticks yet."""
        parts, core = self._parts, self._parts.core
        if self._lost_peers and now - self._lost_at >= self._tick_seconds - ROUNDING_SECONDS:
            self._report_lost_peers(now)
        core.set_host_busy(now - self._late_at < BUSY_SECONDS)
        core.set_disk_ticks(
            int(parts.disk.queued_bytes / DISK_BYTES_PER_SECOND / self._tick_seconds)
        )
        if left:
            core.tick(left)
        turns, self._turns_at_tick = self.figures.turns - self._turns_at_tick, self.figures.turns
        if parts.state_checker.computing:
            parts.state_checker.continue_check(idle=turns <= IDLE_TURNS_MAX * ticks)
        if now >= self._housekeeping_due - self._ahead:
            self._keep_house(now)
            self.on_news()

    def _keep_house(self, now: float) -> None:
        rounds = max(1, round((now - self._housekeeping_at) / HOUSEKEEPING_SECONDS))
        self._housekeeping.tick(now, rounds)
        parts = self._parts
        waiting = parts.proposals.pending or parts.reads.pending or parts.leases.running
        quiet, self._quiet = self._quiet and not waiting, True
        self._housekeeping_at = now
        self._housekeeping_due = now + HOUSEKEEPING_SECONDS * (QUIET_ROUNDS if quiet else 1)
        self._ahead = AHEAD_SECONDS if quiet else ROUNDING_SECONDS

    def _end_quiet(self, now: float) -> None:
        """Something has changed: do not delay the next housekeeping."""
        self._quiet, self._ahead = False, ROUNDING_SECONDS
        self._housekeeping_due = min(self._housekeeping_due, now + HOUSEKEEPING_SECONDS)

    def _report_lost_peers(self, now: float) -> None:
        """A peer that disconnects and does not reconnect within one tick is considered dead. Other
        programs on the host can make a living peer disconnect."""
        parts = self._parts
        missed, self._lost_peers = self._lost_peers, {}
        if not self._ticks.campaign_on_disconnect:
            return
        for peer, incarnation in missed.items():
            if parts.mesh.incarnation_of(peer) == incarnation and parts.mesh.connected(peer):
                continue
            if peer == parts.core.leader:
                self.failover_deadline = now + self._ticks.election * self._tick_seconds
            parts.core.report_connection_lost(peer)

    def _due_at(self) -> float:
        """Return when the next turn is due without input."""
        parts = self._parts
        ticks = min(parts.core.ticks_left, self._ticks.election // 2)  # see `_elapsed_ticks`
        if parts.state_checker.computing:
            ticks = 1
        due = self._ticked_at + ticks * self._tick_seconds
        if self._lost_peers:
            due = min(due, self._lost_at + self._tick_seconds)
        return min(due, self._housekeeping_due)

    def _is_due_earlier(self, now: float) -> bool:
        """Whether a turn may be due before the alarm. Messages only postpone what a follower has to
        do."""
        follows = self._soft.role == Role.FOLLOWER and self._soft.leader
        return not follows and self._alarm_at - now > self._tick_seconds

    def _sleep(self, now: float) -> None:
        """Set the alarm for the next turn."""
        due = max(self._due_at(), now)
        if due != self._alarm_at:
            self._alarm_at = due
            self.set_alarm(due - now)

    def _finish_writes(self) -> None:
        parts = self._parts
        done = parts.disk.take_durable()
        for write in done:
            self._outgoing += write.messages
            if write.generation is not None and write is _last_install(done):
                self._adopt_snapshot(write)
            if write.token is not None:
                if armed:
                    failpoint("raft.before-acknowledge")
                parts.core.persisted(write.token)

    def _request_read_index(self, now: float) -> None:
        parts = self._parts
        if parts.reads.wants_round(now) and self._soft.leader:
            if armed:
                failpoint("read.before-index")
            # If the core refuses, the round is repeated like one without an answer.
            parts.core.read_index(parts.reads.start(now))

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
        """Carry out what the core asks for.

        Messages are sent before the writer thread gets its work. Otherwise the writer would hold
        the interpreter lock while the peers wait.
        """
        parts = self._parts
        core, disk = parts.core, parts.disk
        taken: list[Ready] = []
        while core.has_ready():
            if not disk.has_room():
                self._outgoing += core.ready(room=False).messages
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
            for state in ready.read_states:
                if armed:
                    failpoint("read.before-confirm")
                parts.reads.confirmed(state.context, state.index)
        if self._outgoing:
            self._send(now)
        for ready in taken:
            self._store(ready)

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

    def _apply(self) -> bool:
        parts = self._parts
        if parts.disk.installing:
            return False
        self._may_compact = True
        for _ in range(SLICES_PER_TURN):
            last = parts.applier.apply(ENTRIES_PER_SLICE)
            if last is None:
                break
            parts.disk.applied_to(last.index, last.term, parts.running_digest.encoded())
            parts.core.applied_to(last.index)
            self.beat()
            if not parts.applier.committed:
                break
        return True

    def _compact_history(self) -> None:
        """Remove one slice of compacted history, if the disk is idle. The finished write starts the
        turn with the next slice."""
        disk = self._parts.disk
        if not disk.busy and not disk.installing:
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
        if parts.leases.leading:
            self._housekeeping.promote_leases(self._clock())
        parts.reporter.report("raft.snapshot_installed", index=index)
        if armed:
            failpoint("snapshot.after-install")

    # -- after a turn --------------------------------------------------------------------------

    def _wake_if_work_remains(self, now: float) -> None:
        """ZeroMQ signals new frames only, so unread ones need another turn. Readers that arrived
        during a read-index round start the next one now, not at the next tick."""
        parts = self._parts
        applicable = parts.applier.committed and not parts.disk.installing
        readable = parts.reads.pending and self._soft.leader and parts.reads.wants_round(now)
        if self._more_frames or applicable or self._catching_up or readable:
            self.wake()

    # -- changes of role -------------------------------------------------------------------------

    def _role_changed(self, soft: SoftState) -> None:
        parts, before = self._parts, self._soft
        self._soft = soft
        now = self._clock()
        self._end_quiet(now)
        if soft.leader != before.leader or soft.term != before.term:
            parts.reads.leader_changed()
        if soft.leader != before.leader:
            self.leaderless_since = now
            parts.transfers.leader_is(soft.leader)
            if soft.leader:
                self.figures.leader_changes += 1
            self.on_news()
        if soft.role == Role.LEADER and before.role != Role.LEADER:
            parts.reporter.report("leader.elected", term=soft.term)
        elif soft.role != Role.LEADER and before.role == Role.LEADER:
            parts.leases.demote()
            parts.reporter.report("raft.stepdown", term=soft.term)


def _last_install(writes: list[Write]) -> Write:
    """Return the last write with a snapshot. It has replaced the snapshots before it."""
    return next(write for write in reversed(writes) if write.generation is not None)

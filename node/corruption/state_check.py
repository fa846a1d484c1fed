"""Checks whether this member's state equals the majority's, and raises the CORRUPT alarm if not.

Members compare two kinds of checksums:

- **The running digest** covers the applied entries (`node.corruption.running_digest`). The leader's
  heartbeats name an index, a *checkpoint*, and followers answer with their digest there.
- **A state check** is an entry of the log. At its index, every member computes a checksum of its
  whole state (`node.machine.state_hash`) in small steps, and reports it. It runs periodically,
  after compactions, and for members that have started or installed a snapshot. It also measures the
  size of the state. For that alone, a single member runs it after compactions.

The leader's *verdict*: if a majority disagrees with a member, CORRUPT is raised for that member. If
states differ without a majority, it is raised for the whole cluster.

- **Start.** A member that starts with a state from disk is checked before it serves clients
  (`may_serve`), unless the state is large. The wait is limited, so that a cluster without quorum
  can recover.
- **Corrupt members** serve no clients and keep their files. They still vote and store entries,
  because the log has its own checksums. A corrupt leader transfers leadership.
- **Leader.** It compares the answers. A new leader asks again. Answers travel with heartbeats, and
  the checksum is computed on ticks.

Source: etcd server/etcdserver/corrupt.go (initial, periodic and compaction checks).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from conclave.node.corruption.running_digest import Digest, RunningDigest
from conclave.node.machine.alarm import NO_MEMBER
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.keyspace import NEVER_COMPACTED
from conclave.node.machine.machine import Machine
from conclave.node.machine.state_hash import StateHash
from conclave.node.metrics.event_log import Reporter
from conclave.node.metrics.status import Alarm
from conclave.node.peers.state_digest import Comparison, StateDigest, Value, judge
from conclave.node.proto import rpc_pb2
from conclave.node.raft.core import Core
from conclave.node.raft.membership import members_of
from conclave.node.raft.message import ConfState
from conclave.node.raft.storage import FOUNDING_INDEX

CHECKPOINT_SECONDS = 1.0
"""Time to compare one checkpoint if a member does not answer."""
REQUEST_SECONDS = 0.2
"""Minimum time between checks that members request. A member that asks sooner may not have seen the
last check yet."""
COMMIT_SECONDS = 1.0
"""Time until the entry of a check is proposed again if it is not committed."""
COMPACTED_SECONDS = 10.0
"""Minimum time before a check after a compaction."""
ANSWER_SECONDS = 30.0
"""Time for which an unfinished check delays the next one."""
UNDECIDED_SECONDS = 3.0
"""Time for missing answers to decide between different states."""
RAISE_SECONDS = 1.0
"""Time until an alarm is proposed again if it is not raised."""
URGENT_SECONDS = 1.0
"""Time during which the leader speeds up a check with a heartbeat at every tick: after a request,
and after the start of the check."""
WAIT_BYTES_MAX = 32 << 20
"""Largest state that is checked before a starting member serves clients: some hundred thousand
records, less than a second. A larger one would delay clients for too long."""
WAIT_SECONDS_MAX = 5.0
"""Longest time that a starting member waits for the verdict."""
WAIT_ALONE_SECONDS = 1.0
"""Longest wait for the verdict if no other member responds."""
CORRUPT = rpc_pb2.AlarmType.CORRUPT
REASON = "its data is inconsistent with the other members; replace it"


@dataclass(slots=True)
class Figures:
    """Counters, for metrics."""

    checks: int = 0
    """State checks that this member has finished."""
    records: int = 0
    mismatches: int = 0
    """Differences that this member found as the leader, including its own."""


class StateChecker:
    """Compares this member's state with the other members' and, as the leader, decides which are
    corrupt.

    A member that starts with a state, or installs a snapshot:

        wants a check, clients wait ──► equals the majority ──► serves clients
                                  └──► no verdict in time, or a large state ──► serves clients,
                                       still wants a check

    The leader, for that member:

        check requested ──entry applied──► verdict awaited ──► majority agreed
    """

    def __init__(
        self,
        member_id: int,
        running_digest: RunningDigest,
        core: Core,
        machine: Callable[[], Machine],
        conf: Callable[[], ConfState],
        envelope: Callable[[RequestKind, bytes], bytes],
        reporter: Reporter,
        clock: Callable[[], float],
        *,
        applied: int,
        state_bytes: int,
        bytes_written: Callable[[], int],
        period_seconds: float,
    ) -> None:
        """`applied` and `state_bytes` describe the state at the start; one at FOUNDING_INDEX is not
        checked. `bytes_written` counts all writes to the state. `envelope` wraps the member's own
        requests."""
        self._member_id = member_id
        self._running_digest = running_digest
        self._core = core
        self._machine = machine
        self._conf = conf
        self._envelope = envelope
        self._reporter = reporter
        self._clock = clock
        self._period = period_seconds
        self._started_at = clock()
        # Allow the first check at once, because starting members wait for it.
        self._check_started_at = self._started_at - REQUEST_SECONDS
        self._next_check_at = self._started_at + period_seconds
        self._wants_check = applied > FOUNDING_INDEX
        self._clients_wait = self._wants_check and state_bytes <= WAIT_BYTES_MAX
        self._check_requested = False
        self._verdict_awaited = False
        """A member waits for the verdict of the newest check."""
        self._urgent_until = self._started_at
        self._reported_corrupt = False
        """Whether this member was corrupt in the last report."""
        self._met_peer = False
        """Another member has responded."""
        self._state_hash: StateHash | None = None
        self._bytes_written = bytes_written
        self._written_at_check = 0
        self._measured: tuple[int, int] | None = None
        """(size of the state, `bytes_written`) at the index of the newest finished check."""
        self._compacted_at_measurement = NEVER_COMPACTED
        self._checked_index = 0
        self._checked_state: int | None = None
        self._compacted_at_check = NEVER_COMPACTED
        self._log_comparison: Comparison[Digest] = Comparison(0, self._started_at)
        self._state_comparison: Comparison[int] = Comparison(0, self._started_at)
        self._checkpoints_due: list[int] = []
        """Indexes of state checks at which the running digests are still to be compared."""
        self._agreed = (0, 0)
        """(index, checksum) of the newest state check on which a majority agrees."""
        self._abstained: set[int] = set()
        """Members without a checksum in the newest check, because they were freeing space."""
        self._unfinished: set[int] = set()
        """Members that still compute their checksum."""
        self._alarms_proposed: dict[tuple[int, bool], float] = {}
        """(member, raise or disarm) → when that was last proposed, or found to be done."""
        self.figures = Figures()

    # -- this member ---------------------------------------------------------------------------

    @property
    def corrupt(self) -> bool:
        """Whether this member's state is known to differ from the majority's."""
        return self._machine().corrupt

    @property
    def computing(self) -> bool:
        """Whether this member has work for a check at every tick."""
        return self.hashing or (self._core.leads and self._is_urgent())

    @property
    def hashing(self) -> bool:
        """Whether `step` has something to do."""
        return self._state_hash is not None

    def is_awaited(self, *, idle: bool) -> bool:
        """Whether the checksum is urgent: this member serves no clients yet, or it is `idle` and
        another member waits for the verdict."""
        return self._clients_wait or (idle and self._verdict_awaited)

    def bytes_in_use(self) -> int | None:
        """The size of the live records; None = not measured yet. Records stay alive until a
        compaction, so everything that was written since the newest check counts too."""
        if self._measured is None:
            return None
        size, written = self._measured
        return size + self._bytes_written() - written

    @property
    def is_size_outdated(self) -> bool:
        """Whether `bytes_in_use` has missed a compaction. The next check corrects it."""
        return self._compacted_at_measurement != self._machine().compact_revision

    def may_serve(self) -> bool:
        """Whether clients may connect: the state from the start is checked, or the wait is over."""
        if self._clients_wait:
            waited = self._clock() - self._started_at
            timeout = WAIT_SECONDS_MAX if self._met_peer else WAIT_ALONE_SECONDS
            self._clients_wait = self._wants_check and not self.corrupt and waited < timeout
        return not self._clients_wait

    def on_became_leader(self) -> None:
        """This member leads and has applied an entry of its term. If its own clients wait, as after
        the start of the whole cluster, begin the check at once."""
        if self._clients_wait and self._wants_check:
            self._check_requested, self._urgent_until = True, self._clock() + URGENT_SECONDS

    def start_check(self, index: int) -> None:
        """The entry of a check was just applied: start to compute the checksum of this state."""
        now = self._clock()
        self._running_digest.begin(index)
        self._checkpoints_due.append(index)
        self._check_started_at, self._next_check_at = now, now + self._period
        machine = self._machine()
        self._compacted_at_check = machine.compact_revision
        self._state_comparison = Comparison(
            index, now, undecided_since=self._state_comparison.undecided_since
        )
        self._verdict_awaited = self._check_requested or self._wants_check
        self._urgent_until = now + URGENT_SECONDS
        self._abstained, self._unfinished, self._check_requested = set(), set(), False
        self._written_at_check = self._bytes_written()
        self._state_hash = machine.state_hash()
        if self._state_hash is None:
            self._finish(None)

    def hasten(self) -> None:
        """As the leader, speed up a check for which a member waits. Called at every tick."""
        if self._core.leads and self._is_urgent():
            self.tick()
            self._core.hasten_heartbeat()

    def step(self) -> bool:
        """Continue to compute the checksum. Returns True if it is complete."""
        state_hash = self._state_hash
        if state_hash is not None and state_hash.step():
            self.figures.records = state_hash.records
            self._measured = state_hash.bytes, self._written_at_check
            self._compacted_at_measurement = self._compacted_at_check
            self._finish(state_hash.crc)
        return not self.hashing

    def abstain(self) -> None:
        """Drop the unfinished checksum. The leader begins another check later."""
        self._finish(None)

    def state_replaced(self) -> None:
        """A snapshot has replaced the state: drop all results of the old one."""
        self._state_hash = None
        self._state_comparison = Comparison(0, self._clock())
        self._checked_index, self._checked_state = 0, None
        self._measured = None
        self._wants_check = True

    def _finish(self, state: int | None) -> None:
        self._state_hash = None
        self._checked_index, self._checked_state = self._state_comparison.index, state
        self.figures.checks += state is not None
        self._note_majority(*self._agreed)

    def _note_majority(self, index: int, state: int) -> None:
        """A majority has this state at `index`. If this member has the same, its check is done."""
        if index and index == self._checked_index and state == self._checked_state:
            self._wants_check = False

    # -- messages between members --------------------------------------------------------------

    def own_digest(self) -> StateDigest:
        """This member's digests, sent with a heartbeat or its answer."""
        index = self._log_comparison.index
        digest = self._running_digest.at(index) or Digest(0, 0)
        agreed, agreed_state = self._agreed if self._core.leads else (0, 0)
        return StateDigest(
            index if digest.origin else 0,
            digest.origin,
            digest.crc,
            self._state_comparison.index,
            self._checked_index,
            self._checked_state,
            agreed,
            agreed_state,
            self._wants_check or (self._core.leads and self._verdict_awaited),
        )

    def take_digest(self, sender: int, digest: StateDigest) -> None:
        """Handle the digests of another member."""
        if not self._core.leads:
            self._take_leader_digest(digest)
            return
        if digest.index and digest.index == self._log_comparison.index:
            self._log_comparison.values[sender] = Digest(digest.origin, digest.crc)
        if self._record_result(sender, digest):
            return
        now = self._clock()
        if (
            digest.wants
            and not self._check_requested
            and now - self._state_comparison.asked_at >= REQUEST_SECONDS
            and self._has_newest(sender)
        ):
            self._check_requested, self._urgent_until = True, now + URGENT_SECONDS

    def _record_result(self, sender: int, digest: StateDigest) -> bool:
        """Record a member's result of the newest check. Returns False if the message does not
        concern it."""
        if not digest.checking or digest.checking != self._state_comparison.index:
            self._unfinished.discard(sender)  # the member may have restarted
            return False
        if digest.checked != digest.checking:
            self._unfinished.add(sender)
            return True
        self._record_state(sender, digest.state)
        return digest.state is not None

    def _has_newest(self, member: int) -> bool:
        """Whether a member has the entry of the newest check. Without it, it could not take part in
        another one."""
        peer = self._core.status().progress.get(member)
        return peer is not None and peer.match >= self._state_comparison.index

    def peer_responded(self) -> None:
        """Another member has responded."""
        self._met_peer = True

    def _take_leader_digest(self, digest: StateDigest) -> None:
        if digest.index and digest.index != self._log_comparison.index:
            # Drop answers collected while this member led: they concern another checkpoint.
            self._log_comparison = Comparison(digest.index, self._clock())
        self._verdict_awaited = digest.wants
        if digest.agreed:
            self._agreed = (digest.agreed, digest.agreed_state)
            self._note_majority(*self._agreed)

    def _record_state(self, member: int, state: int | None) -> None:
        self._unfinished.discard(member)
        if state is None:
            self._abstained.add(member)
        else:
            self._state_comparison.values[member] = state

    # -- as the leader -------------------------------------------------------------------------

    def tick(self) -> None:
        """Report changes, evaluate answers and start checks. Called ten times a second."""
        now = self._clock()
        self._report_change()
        if not self._core.leads:
            self._checkpoints_due.clear()
            return
        conf = self._conf()
        if self._checked_index == self._state_comparison.index and self._checked_index:
            self._record_state(self._member_id, self._checked_state)
        self._compare_states(conf, now)
        self._compare_logs(conf, now)
        self._transfer_if_corrupt()
        if self._check_due(conf, now):
            self._propose(RequestKind.STATE_CHECK, b"")
            self._check_started_at = now

    def _is_urgent(self) -> bool:
        """Whether a starting member may be waiting for the verdict before it serves clients."""
        waited_for = self._check_requested or (
            self._verdict_awaited and self._agreed[0] != self._state_comparison.index
        )
        return waited_for and self._clock() < self._urgent_until

    def _report_change(self) -> None:
        """Report when this member's state becomes corrupt, or is trusted again."""
        corrupt = self.corrupt
        if corrupt is not self._reported_corrupt:
            self._reported_corrupt = corrupt
            if corrupt:
                self._reporter.report("node.corrupt", reason=REASON)
            else:
                self._reporter.report("node.cleared")

    def _compare_states(self, conf: ConfState, now: float) -> None:
        comparison = self._state_comparison
        agreed = self._find_majority(comparison, conf, now, "state")
        if agreed is not None:
            self._agreed = (comparison.index, agreed)
            self._note_majority(*self._agreed)

    def _compare_logs(self, conf: ConfState, now: float) -> None:
        comparison = self._log_comparison
        own = self._running_digest.at(comparison.index)
        if own is not None and comparison.index >= self._agreed[0]:
            # Digests with another origin are not comparable. The next check gives all members the
            # same origin.
            others = comparison.values.items()
            comparable = {
                member: digest for member, digest in others if digest.origin == own.origin
            }
            comparison.values = {**comparable, self._member_id: own}
            self._find_majority(comparison, conf, now, "log")
            complete = len(comparison.values) == len(members_of(conf))
            waiting = (
                comparison.undecided_since is not None
                or now - comparison.asked_at < CHECKPOINT_SECONDS
            )
            if not complete and waiting:
                return
        self._log_comparison = Comparison(
            self._checkpoints_due.pop(0) if self._checkpoints_due else self._running_digest.newest,
            now,
        )

    def _find_majority(
        self, comparison: Comparison[Value], conf: ConfState, now: float, what: str
    ) -> Value | None:
        """The value of a majority. Raises alarms for members that differ."""
        members = members_of(conf)
        values = {m: comparison.values[m] for m in members if m in comparison.values}
        verdict = judge(values, conf.voters)
        for member in verdict.corrupt:
            self._set_alarm(member, now, raised=True, at=comparison.index, of=what)
        if verdict.corrupt:  # the corrupt member is now known
            self._set_alarm(NO_MEMBER, now, raised=False, at=comparison.index, of=what)
        if verdict.undecided:
            undecided_since = comparison.undecided_since = comparison.undecided_since or now
            if len(values) == len(members) or now - undecided_since >= UNDECIDED_SECONDS:
                self._set_alarm(NO_MEMBER, now, raised=True, at=comparison.index, of=what)
        elif verdict.agreed is not None:
            comparison.undecided_since = None
        return verdict.agreed

    def _set_alarm(self, member: int, now: float, *, raised: bool, at: int, of: str) -> None:
        """Propose to raise or disarm CORRUPT for a member, unless it already is."""
        if (Alarm(member, CORRUPT) in self._machine().alarms()) is raised:
            # After a user disarms the alarm, wait as long before raising it again.
            self._alarms_proposed[member, raised] = now
            return
        if now - self._alarms_proposed.get((member, raised), -RAISE_SECONDS) < RAISE_SECONDS:
            return
        self._alarms_proposed[member, raised] = now
        request = rpc_pb2.AlarmRequest(
            action="ACTIVATE" if raised else "DEACTIVATE", memberID=member, alarm=CORRUPT
        )
        self._propose(RequestKind.ALARM, request.SerializeToString())
        if raised:
            self.figures.mismatches += 1
            self._reporter.report("state.differs", member=f"{member:x}", at=at, of=of)

    def _transfer_if_corrupt(self) -> None:
        """A corrupt leader transfers leadership, if another member can lead."""
        if not self.corrupt:
            return
        corrupt = {alarm.member_id for alarm in self._machine().alarms() if alarm.kind == CORRUPT}
        if NO_MEMBER not in corrupt:
            self._core.hand_over(unsuitable=corrupt)

    def _check_due(self, conf: ConfState, now: float) -> bool:
        machine = self._machine()
        alone = len(members_of(conf)) == 1
        if alone:
            self._wants_check = False  # there is nothing to compare
        if not machine.physically_compacted(machine.compact_revision):
            return False
        since = now - self._check_started_at
        proposed = self._check_started_at > self._state_comparison.asked_at
        if since < (COMMIT_SECONDS if proposed else REQUEST_SECONDS):
            return False
        unfinished = bool(self._abstained) or machine.compact_revision != self._compacted_at_check
        is_first = self._state_comparison.index == 0
        if alone:
            wanted = unfinished and (is_first or since >= COMPACTED_SECONDS)
        else:
            wanted = (
                now >= self._next_check_at
                or self._check_requested
                or (self._wants_check and is_first)
                or (unfinished and since >= COMPACTED_SECONDS)
            )
        return wanted and not (since < ANSWER_SECONDS and self._check_in_progress())

    def _check_in_progress(self) -> bool:
        """Whether an active member still computes its checksum for the newest check."""
        progress = self._core.status().progress
        return self._state_hash is not None or any(
            member in progress and progress[member].recent_active for member in self._unfinished
        )

    def _propose(self, kind: RequestKind, request: bytes) -> None:
        self._core.propose([self._envelope(kind, request)], forward=False)

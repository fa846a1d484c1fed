"""Planted bugs in watches, leases, answers and applying."""

from __future__ import annotations

from collections.abc import Callable, Container
from contextlib import suppress

import pytest

from conclave.node.lease.revocations import Revocations
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.key_filter import KeyFilter
from conclave.node.machine.machine import Machine
from conclave.node.member.applier import Applier
from conclave.node.member.housekeeping import HOUSEKEEPING_MS, Housekeeping, revocation
from conclave.node.member.loop import Loop
from conclave.node.raft import proposal, step, tracker
from conclave.node.raft.message import ConfState, Entry, Message, Propose
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import Role, SoftState
from conclave.node.requests.lease_requests import LeaseRequests
from conclave.node.requests.proposals import Proposals
from conclave.node.watch.hub import WatchHub
from conclave.node.watch.stream import Stream
from conclave.node.watch.watcher import Watcher
from tests.simulator.mutants.mutant import mutant


@mutant(32, "a watcher jumps over what is compacted", family="compaction")
def watcher_jumps(patch: pytest.MonkeyPatch) -> None:
    """A watcher whose next revision is compacted continues at the compact revision, without an
    error.

    Caught by: 9, the judge of watches: events are missing.
    """

    def end_compacted(self: WatchHub, stream: Stream, watcher: Watcher) -> None:
        watcher.next_revision = self._history.compact_revision

    patch.setattr(WatchHub, "_end_compacted", end_compacted)


@mutant(
    33,
    "a snapshot rewinds the watchers",
    family="compaction",
    weights={"watch": 3.0, "outrun": 1.0},
)
def watcher_rewound(patch: pytest.MonkeyPatch) -> None:
    """When a snapshot replaces the history, synced watchers continue from the last revision that
    they have got, not from the next one.

    Caught by: 9, the judge of watches: events come twice.
    """
    usual = WatchHub.replace_history

    def replace_history(self: WatchHub, history: Machine) -> None:
        synced = [one for each in self._synced.audiences.values() for one in each.watchers]
        last = {watcher: watcher.next_revision - 1 for watcher in synced}
        usual(self, history)
        for watcher, revision in last.items():
            watcher.next_revision = revision

    patch.setattr(WatchHub, "replace_history", replace_history)


@mutant(
    34, "a deposed leader revokes leases", family="revolt", weights={"lapse": 3.0, "lease": 6.0}
)
def deposed_revokes(patch: pytest.MonkeyPatch) -> None:
    """Revocations are forwarded like other proposals. A leader that was deposed while it was paused
    finds all leases expired, and sends their revocation to its successor, which has renewed them.

    Caught by: 9, the judge of leases: a lease ends before its time.
    """

    def expire_leases(self: Housekeeping, now: float, being_revoked: Container[int]) -> None:
        parts = self._parts
        per_round = max(1, int(self._limits.lease_expiries_per_second * HOUSEKEEPING_MS / 1000))
        due = parts.leases.due(now, per_round, being_revoked)
        if due:
            parts.core.propose(
                [parts.proposals.own_request(RequestKind.LEASE_REVOKE, revocation(i)) for i in due]
            )

    unapplied = Revocations.unapplied
    patch.setattr(Housekeeping, "_expire_leases", expire_leases)
    patch.setattr(Revocations, "unapplied", lambda self: unapplied(self) or ())


@mutant(47, "the lease clock stops behind a long entry", family="backlog")
def clock_stops(patch: pytest.MonkeyPatch) -> None:
    """The leader lets no lease expire while committed entries wait to be applied.

    Caught by: 15, a lease without renewals is not revoked after its TTL.
    """
    expire_leases = Housekeeping._expire_leases

    def expire_when_idle(self: Housekeeping, now: float, being_revoked: Container[int]) -> None:
        if not self._parts.applier.committed:
            expire_leases(self, now, being_revoked)

    patch.setattr(Housekeeping, "_expire_leases", expire_when_idle)


@mutant(48, "a renewal waits for the apply queue", family="backlog")
def renewal_waits(patch: pytest.MonkeyPatch) -> None:
    """Every renewal begins with a linearizable read.

    Caught by: 16, a renewal has no response while entries wait to be applied.
    """
    patch.setattr(LeaseRequests, "_answer_as_leader", LeaseRequests._answer_after_barrier)


@mutant(49, "a renewal overlooks a revocation in the apply queue", family="backlog")
def revocation_overlooked(patch: pytest.MonkeyPatch) -> None:
    """The leader renews a lease whose revocation a follower has applied and acknowledged.

    Caught by: 9, the judge of leases: a lease is renewed after its revocation.
    """
    patch.setattr(Revocations, "unapplied", lambda self: () if self._core.leads else None)


@mutant(35, "a repeated forward is taken again", weights={"weather": 3.0, "put": 20.0})
def forward_taken_twice(patch: pytest.MonkeyPatch) -> None:
    """The leader does not remember the forwards that it has accepted, so a copy from the network
    writes again.

    Caught by: 9, the log holds a request twice; the clients' history.
    """

    def is_new(raft: Raft, message: Propose) -> bool:
        return True

    patch.setattr(proposal, "_is_new", is_new)


@mutant(36, "the order of a set leaks into messages", hash_seeds=True)
def order_leaks(patch: pytest.MonkeyPatch) -> None:
    """Members are iterated in the order of a set of strings, which differs between processes.

    Caught by: 14, the same seed gives another trace under another PYTHONHASHSEED.
    """

    def members_of(conf: ConfState) -> tuple[int, ...]:
        everyone = {*conf.voters, *conf.voters_outgoing, *conf.learners, *conf.learners_next}
        return tuple(int(name, 16) for name in {f"{member:016x}" for member in everyone})

    patch.setattr(tracker, "members_of", members_of)


@mutant(37, "an error while applying is swallowed", weights={"rot": 1.0})
def error_swallowed(patch: pytest.MonkeyPatch) -> None:
    """An exception while an entry is applied is ignored, so the member continues with a state that
    differs from the others'.

    The exception comes from a record that is damaged while the process runs. Damage during a
    downtime is found by the comparison of states at start.

    Caught by: 10, one index with two revisions; replicas that have applied the same differ.
    """
    apply_request = Applier._apply_request

    def apply_if_possible(self: Applier, entry: Entry) -> int:
        with suppress(Exception):
            return apply_request(self, entry)
        return 1

    patch.setattr(Applier, "_apply_run", lambda self, entries: 0)
    patch.setattr(Applier, "_apply_request", apply_if_possible)


@mutant(38, "a forward of another term is taken", family="revolt")
def late_forward_taken(patch: pytest.MonkeyPatch) -> None:
    """A leader accepts proposals that were forwarded to it in an earlier term. Their sender may
    have proposed them again.

    Caught by: 9, the log holds a request twice; the clients' history.
    """
    answer_earlier_term = step._answer_earlier_term

    def answer(raft: Raft, message: Message) -> None:
        if isinstance(message, Propose) and raft.role is Role.LEADER:
            proposal.handle_forwarded(raft, message)
        else:
            answer_earlier_term(raft, message)

    patch.setattr(step, "_answer_earlier_term", answer)


@mutant(39, "proposals are repeated as soon as the leader changes")
def repeated_too_early(patch: pytest.MonkeyPatch) -> None:
    """Proposals are repeated as soon as there is a new leader, before an entry of its term is
    applied. Its log may already contain them.

    Caught by: 9, the log holds a request twice; the clients' history.
    """
    role_changed = Loop._role_changed

    def repeat_at_once(self: Loop, soft: SoftState) -> None:
        role_changed(self, soft)
        if soft.leader:
            self._parts.proposals.term_applied(soft.term)

    patch.setattr(Loop, "_role_changed", repeat_at_once)


@mutant(40, "a request's number is used again after a restart")
def number_reused(patch: pytest.MonkeyPatch) -> None:
    """Sequences restart at one in each process. A late entry of the former process is mistaken for
    the request that has its number now.

    Caught by: 9, the clients' history: a put is answered with the revision of another.
    """
    init: Callable[..., None] = Proposals.__init__

    def restart_at_one(self: Proposals, origin: int, first_sequence: int, **rest: object) -> None:
        init(self, origin, 0, **rest)

    patch.setattr(Proposals, "__init__", restart_at_one)


@mutant(41, "a snapshot leaves no doubt", family="coincidence", weights={"overtake": 2.0})
def snapshot_forgotten(patch: pytest.MonkeyPatch) -> None:
    """Proposals that are contained in an installed snapshot count as lost, and are repeated in the
    next term.

    Caught by: 9, the log holds a request twice; the clients' history.
    """
    patch.setattr(Proposals, "snapshot_installed", lambda self, term: None)


@mutant(42, "a key that was not seen does not exist")
def absence_unproved(patch: pytest.MonkeyPatch) -> None:
    """After a restart, the key filter counts as complete although it is empty.

    Caught by: 10, replicas that have applied the same differ; the clients' history.
    """
    init = KeyFilter.__init__

    def know_all(self: KeyFilter, *, complete: bool) -> None:
        init(self, complete=True)

    patch.setattr(KeyFilter, "__init__", know_all)

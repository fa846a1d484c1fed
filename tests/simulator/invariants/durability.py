"""Promises are durable: each member's own ones, and the commits of the cluster.

A message that promises something is compared with the disk when it is sent. A newly committed entry
must be on the disks of a majority.

Source: Raft thesis §3.8, §10.2.1; paper §5.3, §5.4.2.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar

from conclave.node.raft.errors import LogError
from conclave.node.raft.message import (
    Append,
    AppendReply,
    ConfState,
    Entry,
    Heartbeat,
    PreVoteReply,
    Vote,
    VoteReply,
)
from conclave.node.raft.quorum import majority
from conclave.node.raft.ready import Ready, Role
from tests.simulator.invariants.tap import Check, Subject
from tests.simulator.observer import fail


class Promises(Check):
    """Invariant 6: the promises of a single member."""

    sent: ClassVar = {
        AppendReply: "acknowledged",
        Vote: "asked_for_vote",
        VoteReply: "answered_vote",
        PreVoteReply: "answered_pre_vote",
        Append: "led",
        Heartbeat: "led",
    }

    def acknowledged(self, subject: Subject, message: AppendReply) -> None:
        on_disk, index = subject.on_disk, message.index
        self._check_term(subject, message.term, message)
        if message.reject:
            return
        wanted = self.ledger.term_in_log_of(message.term, index)
        if on_disk.holds(index, wanted) if wanted is not None else index <= on_disk.head.last:
            return
        # A group of writes may contain the promised entries and a later leader's truncation of
        # them. That leader's voters compared logs while these entries were still there.
        undone = on_disk.head.term > message.term and not subject.log.matches(index, wanted or 0)
        if not undone:
            fail("acknowledged what is not on disk", member=subject.id, message=message)

    def asked_for_vote(self, subject: Subject, message: Vote) -> None:
        self._check_vote(subject, message.term, subject.id, message)

    def answered_vote(self, subject: Subject, message: VoteReply) -> None:
        if message.granted:
            self._check_vote(subject, message.term, message.to, message)
        else:
            self._check_term(subject, message.term, message)

    def answered_pre_vote(self, subject: Subject, message: PreVoteReply) -> None:
        if not message.granted:  # a granted reply carries the requested term
            self._check_term(subject, message.term, message)

    def led(self, subject: Subject, message: Append) -> None:
        head = subject.on_disk.head
        if head.term < message.term or (head.term == message.term and head.vote != subject.id):
            fail("leads without its own vote on disk", member=subject.id, head=head)

    def _check_term(self, subject: Subject, term: int, message: object) -> None:
        if subject.on_disk.head.term < term:
            fail("speaks of a term that is not on disk", member=subject.id, message=message)
        if not subject.on_disk.synced:
            fail("speaks of what is not synced", member=subject.id, message=message)

    def _check_vote(self, subject: Subject, term: int, candidate: int, message: object) -> None:
        self._check_term(subject, term, message)
        head = subject.on_disk.head
        if head.term == term and head.vote != candidate:
            fail("a vote that is not on disk", member=subject.id, message=message, head=head)


class Stability(Check):
    """Entries that a core considers stable are on its disk. The core applies and counts entries by
    that."""

    def ready(self, subject: Subject, ready: Ready) -> None:
        self._check(subject)

    def written(self, subject: Subject) -> None:
        self._check(subject)

    def _check(self, subject: Subject) -> None:
        log, on_disk = subject.log, subject.on_disk
        if log.tail.snapshot is not None or on_disk.damaged:
            return
        index = log.stable_index
        term = log.term(index)
        if not on_disk.holds(index, term):
            fail("not on disk as it is in the log", member=subject.id, index=index, term=term)


class Commits(Check):
    """Invariant 7: committed entries are on a majority of disks. The leader commits first, or a
    follower that knows of the leader's disk (`node.raft.early_commit`)."""

    def __init__(self, *parts: Any) -> None:
        super().__init__(*parts)
        self._newest: tuple[int, int, ConfState] | None = None
        """Index and term of the last checked commit, and its configuration."""

    def ready(self, subject: Subject, ready: Ready) -> None:
        ledger, log = self.ledger, subject.log
        if log.commit <= ledger.commit:
            return
        lo, hi = ledger.commit + 1, log.commit + 1
        entries: list[Entry] = []
        try:
            while lo + len(entries) < hi:
                entries += log.entries(lo + len(entries), hi, 1 << 40)
        except LogError as error:
            fail("committed what it does not hold", member=subject.id, lo=lo, hi=hi, error=error)
        term = entries[-1].term
        leader = ledger.leaders.get(term, (0, 0))[0]
        if leader != subject.id and not self._had(leader, log.commit, term):
            fail("committed what its leader has not", member=subject.id, term=term)
        if leader != subject.id or subject.raft.role is Role.LEADER:
            self._check_quorum(subject, log.commit, term)
        ledger.commit_entries(entries, term)

    def looked(self, subjects: Sequence[Subject]) -> None:
        """A majority still has the last commit. The configuration is that of the commit: a new
        voter need not have the entry yet."""
        if self._newest is None:
            return
        index, term, conf = self._newest
        if self._holders(conf, index, term) < majority(len(conf.voters)):
            fail("a majority has lost what it had committed", index=index, term=term, conf=conf)

    def _check_quorum(self, subject: Subject, index: int, term: int) -> None:
        for conf in (subject.conf_at_ready, subject.conf):
            if self._holders(conf, index, term) >= majority(len(conf.voters)):
                self._newest = (index, term, conf)
                return
        fail(
            "committed without a durable majority",
            leader=subject.id,
            index=index,
            term=term,
            conf=subject.conf,
            heads=[(voter, self.on_disk[voter].head) for voter in subject.conf.voters],
        )

    def _holders(self, conf: ConfState, index: int, term: int) -> int:
        """Count the voters that have the entry."""
        return sum(self._had(voter, index, term) for voter in conf.voters)

    def _had(self, member: int, index: int, term: int) -> bool:
        """Whether a member has the entry. A damaged disk counts too: its owner must notice the
        damage and never take part again."""
        return self.on_disk[member].holds(index, term) or self.on_disk[member].damaged

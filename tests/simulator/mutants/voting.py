"""Planted bugs in elections and terms."""

from __future__ import annotations

import pytest

from conclave.node.raft import election, leader, step
from conclave.node.raft import raft as raft_module
from conclave.node.raft.core import Core
from conclave.node.raft.log import RaftLog
from conclave.node.raft.message import (
    NO_MEMBER,
    Append,
    AppendReply,
    HardState,
    Heartbeat,
    InstallSnapshot,
    Message,
    PreVote,
    PreVoteReply,
    Vote,
)
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind, Role
from conclave.node.storage import disk
from conclave.store import record
from tests.simulator.mutants.mutant import mutant


@mutant(1, "the vote is not persisted")
def forget_vote(patch: pytest.MonkeyPatch) -> None:
    """The hard state is written without the vote, so a restarted member may vote twice in a term.

    Caught by: 6, a vote leaves that is not on disk; 1, two votes or two leaders in a term.
    """

    def as_record(hard_state: HardState) -> record.HardState:
        return record.HardState(hard_state.term, NO_MEMBER, hard_state.commit)

    patch.setattr(disk, "as_record", as_record)


@mutant(2, "the term is not persisted")
def forget_term(patch: pytest.MonkeyPatch) -> None:
    """A new term is written only together with a vote. After a crash, the member is back in the old
    term and follows a deposed leader.

    Caught by: 6, an answer leaves in a term that is not on disk; 5, the term goes back.
    """

    def must_sync(self: Core, hard: HardState) -> bool:
        old = self._handed_hard
        voted = hard.vote != NO_MEMBER and (hard.term, hard.vote) != (old.term, old.vote)
        return voted or any(
            old.commit < index <= hard.commit for index in self._raft.log.conf_indexes
        )

    patch.setattr(Core, "_must_sync", must_sync)


@mutant(43, "a vote is sent before it is synced")
def vote_early(patch: pytest.MonkeyPatch) -> None:
    """Votes and vote requests are sent before term and vote are synced.

    Caught by: 6, a vote leaves that is not on disk.
    """
    patch.setattr(raft_module, "AFTER_APPEND", frozenset({AppendReply}))


@mutant(9, "votes ignore the candidate's log")
def any_log_wins(patch: pytest.MonkeyPatch) -> None:
    """Voters do not compare logs, so a candidate without committed entries can win.

    Caught by: 3, a leader lacks a committed entry.
    """

    def up_to_date(self: RaftLog, last_index: int, last_term: int) -> bool:
        return True

    patch.setattr(RaftLog, "up_to_date", up_to_date)


@mutant(10, "votes compare the length of the logs only", family="revolt")
def longer_log_wins(patch: pytest.MonkeyPatch) -> None:
    """Voters ignore the term of the last entry, so a long log with uncommitted entries wins against
    a shorter one with committed entries.

    Caught by: 3, a leader lacks a committed entry.
    """

    def up_to_date(self: RaftLog, last_index: int, last_term: int) -> bool:
        return last_index >= self.last_index

    patch.setattr(RaftLog, "up_to_date", up_to_date)


@mutant(
    19,
    "a member campaigns with an unapplied change",
    family="churn",
    weights={"hang_behind_change": 3.0},
)
def campaign_unapplied(patch: pytest.MonkeyPatch) -> None:
    """A candidate has not applied a committed configuration change, and counts the majority of the
    old configuration (etcd #12133).

    Caught by: 1, two leaders in a term; 7, a campaign with a committed change not applied.
    """

    def describe_obstacle(raft: Raft) -> str | None:
        if raft.role is Role.LEADER:
            return "already the leader"
        if not raft.tracker.is_voter(raft.id):
            return "not a voter"
        if raft.log.tail.snapshot is not None:
            return "a snapshot is being installed"
        return None

    patch.setattr(election, "describe_obstacle", describe_obstacle)


@mutant(22, "a pre-vote raises the term")
def pre_vote_raises_term(patch: pytest.MonkeyPatch) -> None:
    """A member adopts the term of a pre-vote, which already deposes the leader.

    Caught by: 1, a term without a candidate.
    """

    def accept_later_term(raft: Raft, message: Message) -> bool:
        match message:
            case Vote(force=False) | PreVote() if raft.hears_leader():
                raft.note(
                    NoteKind.VOTE_IGNORED, f"leader {raft.leader} is still active", message.sender
                )
                return False
            case PreVoteReply(granted=True):
                return True
            case Append() | Heartbeat() | InstallSnapshot():
                raft.become_follower(message.term, message.sender)
            case _:
                raft.become_follower(message.term, NO_MEMBER)
        return True

    patch.setattr(step, "_accept_later_term", accept_later_term)


@mutant(23, "a leader of an earlier term gets no answer", family="revolt")
def ignore_earlier_leader(patch: pytest.MonkeyPatch) -> None:
    """A member whose term ran ahead does not answer the leader. The leader never learns of the
    later term, so the member can neither follow nor win an election.

    Caught by: 12, a member does not catch up.
    """

    def answer_earlier_term(raft: Raft, message: Message) -> None:
        if isinstance(message, PreVote):
            raft.send(PreVoteReply(raft.id, message.sender, raft.term, granted=False))

    patch.setattr(step, "_answer_earlier_term", answer_earlier_term)


@mutant(50, "a leader gives up when all disks are slow")
def slow_disk_counts_as_stalled(patch: pytest.MonkeyPatch) -> None:
    """The leader looks only at its own disk, and assumes that its followers are fast.

    Caught by: 17, slow disks cause an election.
    """
    patch.setattr(leader, "_stored_by_others", lambda raft, count_silent: raft.log.last_index)


@mutant(51, "a leader with a stalled disk stays")
def stalled_disk_is_ignored(patch: pytest.MonkeyPatch) -> None:
    """The leader goes on sending heartbeats, although it applies nothing.

    Caught by: 18, a leader with a stalled disk is not replaced.
    """
    patch.setattr(leader, "_check_disk", lambda raft, ticks: None)

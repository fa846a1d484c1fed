"""Elections: campaigns and votes.

A campaign has two rounds. In the pre-vote round, a member asks whether it *would* be elected. No
term and no vote changes, so a member that was partitioned cannot depose a healthy leader when it
returns. In the second round, it increases its term and asks for votes. Voters that hear from a
leader ignore both rounds (see `step`), unless leadership is being transferred.

Each vote waits for a sync, which may take longer than the election timeout. So a member neither
starts nor supports the next campaign while it stores a vote, and a candidate counts late votes.

Source: Raft paper §5.2, §5.4.1; thesis §4.2.3, §9.6.
"""

from __future__ import annotations

from enum import Enum

from conclave.failpoint import armed, failpoint
from conclave.node.raft.message import NO_MEMBER, PreVote, PreVoteReply, Vote, VoteReply
from conclave.node.raft.quorum import Verdict
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind, Role

SOON_TICKS = 5
"""Upper bound of the random delay before a member campaigns in place of a candidate whose log is
behind."""
TURN_TICKS = 2
"""Head start of each voter over the next one after the leader is lost. Enough for an election on
two busy cores."""


class Campaign(Enum):
    """The kinds of campaign."""

    PRE_VOTE = "pre-vote"
    ELECTION = "election"
    TRANSFER = "transfer"
    """The leader asked for it: there is no pre-vote, and voters accept it although they hear a
    leader."""


def tick(raft: Raft, count: int = 1) -> None:
    """Count ticks on a member that does not lead, and campaign after the election timeout.

    A learner cannot campaign. It forgets the leader, so that its owner asks the peers for the
    current one.
    """
    raft.election_elapsed += count
    if raft.election_elapsed < raft.election_timeout:
        return
    if raft.tracker.is_voter(raft.id) and not raft.is_storing_vote():
        raft.election_elapsed = 0
        campaign(raft, Campaign.PRE_VOTE)
    else:
        raft.leader = NO_MEMBER


def ticks_left(raft: Raft) -> int:
    """Return the ticks until the election timeout."""
    return max(1, raft.election_timeout - raft.election_elapsed)


def campaign_after_leader_loss(raft: Raft) -> None:
    """Campaign soon, because the connection to the leader has ended. This saves the election
    timeout.

    The voters take turns in the order of their IDs, so that they do not split the votes. The first
    one waits for a few ticks, in which the others notice the loss too. If the leader is alive after
    all, members that hear it refuse the pre-vote, and its next heartbeat is followed again.
    """
    raft.note(NoteKind.LEADER_LOST, "its connection was closed", raft.leader)
    successors = [voter for voter in raft.tracker.quorum.members() if voter != raft.leader]
    raft.leader = NO_MEMBER
    if raft.id in successors:
        _campaign_within(raft, (1 + successors.index(raft.id)) * TURN_TICKS)


def campaign(raft: Raft, kind: Campaign) -> None:
    """Start a campaign, unless this member must not lead now."""
    if armed:
        failpoint("raft.before-campaign")
    obstacle = describe_obstacle(raft)
    if obstacle is not None:
        raft.note(NoteKind.CAMPAIGN_REFUSED, obstacle)
        return
    raft.note(NoteKind.CAMPAIGN, kind.value)
    if kind is Campaign.PRE_VOTE:
        _ask_pre_votes(raft)
    else:
        _ask_votes(raft, force=kind is Campaign.TRANSFER)


def describe_obstacle(raft: Raft) -> str | None:
    """Return why this member must not campaign, or None if it may.

    Configuration changes take effect when they are applied. A candidate that has not applied a
    committed change would count the wrong majority, and one term could have two leaders (etcd
    #12133).
    """
    if raft.role is Role.LEADER:
        return "already the leader"
    if not raft.tracker.is_voter(raft.id):
        return "not a voter"
    if raft.log.tail.snapshot is not None:
        return "a snapshot is being installed"
    if raft.log.has_unapplied_conf_change():
        return "a committed configuration change is not applied yet"
    return None


def handle_request(raft: Raft, message: Vote | PreVote) -> None:
    """Answer a candidate.

    A member answers even if its own configuration does not contain the candidate or itself. It may
    be a learner that does not know of its promotion yet, and its vote may be needed.
    """
    if armed:
        failpoint("raft.before-vote")
    if isinstance(message, PreVote) and raft.is_storing_vote():
        raft.note(NoteKind.VOTE_IGNORED, "a vote is being stored", message.sender)
        return
    # `free`: this term's vote may go to the sender. `later`: a pre-vote for a future term.
    free = raft.vote == message.sender or (raft.vote == 0 and raft.leader == 0)
    later = isinstance(message, PreVote) and message.term > raft.term
    behind = not raft.log.up_to_date(message.last_index, message.last_term)
    if behind or not (free or later):
        _refuse_vote(raft, message)
        if behind and later and raft.role in (Role.FOLLOWER, Role.PRE_CANDIDATE):
            # This candidate's log is behind ours, so it cannot win, but its request shows that
            # there is no leader. Campaign after a short random delay, so that the voters do not
            # split.
            _campaign_within(raft, raft.random.randrange(1, SOON_TICKS + 1))
        return
    raft.note(
        NoteKind.VOTE_GRANTED, f"{type(message).__name__} term {message.term}", message.sender
    )
    if isinstance(message, PreVote):
        # The reply carries the term of the request: ours may be lower and does not change.
        raft.send(PreVoteReply(raft.id, message.sender, message.term, granted=True))
        return
    raft.election_elapsed = 0
    raft.grant(message.sender)
    raft.send(VoteReply(raft.id, message.sender, message.term, granted=True))
    if armed:
        failpoint("raft.after-vote")


def handle_reply(raft: Raft, message: VoteReply | PreVoteReply) -> None:
    """Count a reply if it belongs to a round that is still open."""
    pre_vote = isinstance(message, PreVoteReply)
    asked = raft.term + 1 if pre_vote else raft.term
    waits = raft.role is Role.PRE_CANDIDATE if pre_vote else raft.awaits_votes()
    if not waits or (message.granted and message.term != asked):
        raft.note(NoteKind.MESSAGE_IGNORED, "vote from another round", message.sender)
        return
    _count_vote(raft, message.sender, granted=message.granted, pre_vote=pre_vote)


def handle_vote_stored(raft: Raft, term: int) -> None:
    """This member's vote in `term` is on disk and can be sent. Its election timeout starts now."""
    raft.stored_vote_term = term
    if raft.leader == NO_MEMBER:
        raft.election_elapsed = 0


def _ask_pre_votes(raft: Raft) -> None:
    raft.become_pre_candidate()
    index, term = raft.log.last_index, raft.log.last_term()
    for voter in raft.tracker.quorum.members():
        if voter != raft.id:
            raft.send(PreVote(raft.id, voter, raft.term + 1, index, term))
    # This member's own pre-vote promises nothing, so it does not wait for the disk.
    _count_vote(raft, raft.id, granted=True, pre_vote=True)


def _ask_votes(raft: Raft, *, force: bool) -> None:
    raft.become_candidate()
    index, term = raft.log.last_index, raft.log.last_term()
    for voter in raft.tracker.quorum.members():
        if voter != raft.id:
            raft.send(Vote(raft.id, voter, raft.term, index, term, force))
    # This member's own vote counts when it is on disk, as every vote does.
    raft.send(VoteReply(raft.id, raft.id, raft.term, granted=True))


def _count_vote(raft: Raft, voter: int, *, granted: bool, pre_vote: bool) -> None:
    match raft.tracker.record_vote(voter, granted, pre_vote=pre_vote):
        case Verdict.WON if pre_vote:
            campaign(raft, Campaign.ELECTION)
        case Verdict.WON:
            raft.become_leader()
        case Verdict.LOST:
            raft.become_follower(raft.term, leader=0)
        case Verdict.PENDING:
            pass


def _campaign_within(raft: Raft, ticks: int) -> None:
    """Campaign after at most `ticks`, unless a leader appears."""
    raft.election_elapsed = max(raft.election_elapsed, raft.election_timeout - ticks)


def _refuse_vote(raft: Raft, message: Vote | PreVote) -> None:
    raft.note(
        NoteKind.VOTE_REFUSED, f"{type(message).__name__} term {message.term}", message.sender
    )
    reply = PreVoteReply if isinstance(message, PreVote) else VoteReply
    raft.send(reply(raft.id, message.sender, raft.term, granted=False))

"""Dispatch of messages by term, then by type.

The rules for terms are the same for all types and roles (Raft paper §5.1; etcd-io/raft, Step):

- Higher term: the member becomes a follower in it. Exceptions: pre-votes and granted pre-votes
  change nothing, and vote requests are ignored while a leader is heard from, unless leadership is
  being transferred.
- Lower term: the reply carries this member's term. Silence would lock out a member whose term ran
  ahead: no leader could reach it, and it could not win an election.

Unexpected messages are ignored with a note.
"""

from __future__ import annotations

from typing import assert_never

from conclave.node.errors import violated
from conclave.node.raft import election, follower, leader, proposal, read_index, transfer
from conclave.node.raft.election import Campaign
from conclave.node.raft.message import (
    NO_MEMBER,
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    Message,
    PreVote,
    PreVoteReply,
    Propose,
    ProposeDropped,
    ReadIndex,
    ReadIndexReply,
    TimeoutNow,
    TransferLeader,
    Vote,
    VoteReply,
)
from conclave.node.raft.raft import Raft
from conclave.node.raft.ready import NoteKind, ReadState, Role


def step(raft: Raft, message: Message) -> None:
    """Handle a message that is addressed to this member."""
    if message.term > raft.term:
        if not _accept_later_term(raft, message):
            return
    elif message.term < raft.term:
        _answer_earlier_term(raft, message)
        return
    _dispatch(raft, message)


def _accept_later_term(raft: Raft, message: Message) -> bool:
    """Adopt the later term if the message requires it. Returns False if the message is ignored."""
    match message:
        case Vote(force=False) | PreVote() if raft.hears_leader():
            raft.note(
                NoteKind.VOTE_IGNORED, f"leader {raft.leader} is still active", message.sender
            )
            return False
        case PreVote() | PreVoteReply(granted=True):
            return True
        case Append() | Heartbeat() | InstallSnapshot():
            raft.become_follower(message.term, message.sender)
        case _:
            raft.become_follower(message.term, NO_MEMBER)
    return True


def _answer_earlier_term(raft: Raft, message: Message) -> None:
    match message:
        case Append() | Heartbeat() | InstallSnapshot():
            raft.send(AppendReply(raft.id, message.sender, raft.term, 0, reject=True))
        case PreVote():
            raft.send(PreVoteReply(raft.id, message.sender, raft.term, granted=False))
        case _:
            kind = type(message).__name__
            raft.note(NoteKind.MESSAGE_IGNORED, f"{kind} of term {message.term}", message.sender)


def _dispatch(raft: Raft, message: Message) -> None:
    match message:
        case Append() | Heartbeat() | InstallSnapshot():
            _handle_leader_message(raft, message)
        case AppendReply() | HeartbeatReply() | Propose() | ReadIndex() | TransferLeader():
            if _require_role(raft, message, Role.LEADER):
                _dispatch_on_leader(raft, message)
        case Vote() | PreVote():
            election.handle_request(raft, message)
        case VoteReply() | PreVoteReply():
            election.handle_reply(raft, message)
        case ReadIndexReply():
            if message.sender == raft.leader:
                raft.read_states.append(ReadState(message.context, message.index))
        case ProposeDropped():
            proposal.handle_dropped(raft, message)
        case TimeoutNow():
            if _require_role(raft, message, Role.FOLLOWER):
                election.campaign(raft, Campaign.TRANSFER)
        case _:
            assert_never(message)


def _dispatch_on_leader(
    raft: Raft, message: AppendReply | HeartbeatReply | Propose | ReadIndex | TransferLeader
) -> None:
    match message:
        case AppendReply() | HeartbeatReply():
            leader.handle_reply(raft, message)
        case Propose():
            proposal.handle_forwarded(raft, message)
        case ReadIndex():
            read_index.handle_request(raft, message)
        case TransferLeader():
            transfer.begin(raft, message.transferee)
        case _:
            assert_never(message)


def _handle_leader_message(raft: Raft, message: Append | Heartbeat | InstallSnapshot) -> None:
    """Handle a message from the leader of this term, which ends any own campaign."""
    if raft.leader != message.sender or raft.role is not Role.FOLLOWER:
        if raft.role is Role.LEADER or raft.leader not in (NO_MEMBER, message.sender):
            violated(f"two leaders at term {raft.term}: {raft.leader} and {message.sender}")
        raft.become_follower(message.term, message.sender)
    raft.election_elapsed = 0
    match message:
        case Append():
            follower.handle_append(raft, message)
        case Heartbeat():
            follower.handle_heartbeat(raft, message)
        case InstallSnapshot():
            follower.handle_snapshot(raft, message)
        case _:
            assert_never(message)


def _require_role(raft: Raft, message: Message, role: Role) -> bool:
    if raft.role is role:
        return True
    kind = type(message).__name__
    raft.note(
        NoteKind.MESSAGE_IGNORED, f"{kind} is unexpected for a {raft.role.name}", message.sender
    )
    return False

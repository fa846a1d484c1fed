"""The Raft consensus algorithm as a deterministic library without I/O.

`core` is the interface, `ready` the contract with its owner, `message` the messages and log
entries.

    core, ready, config           the interface: inputs, requested effects, and limits
    raft, step, message           the state of a member, and the dispatch of messages
    election, transfer            campaigns, votes and the transfer of leadership
    leader, disk_stall            the leader's timers and checks
    proposal, replication         new entries, and their way to the followers
    progress, inflight            the leader's view of one follower
    follower, early_commit        a follower's handling of appends
    read_index, read_round        linearizable reads
    membership, tracker, quorum   the configuration, and its majorities
    log, unstable, storage        the log, in memory and on disk
    invariant, errors             the checks of each `Ready`, and the errors of the log
"""

from conclave.node.raft.config import RaftConfig
from conclave.node.raft.core import Core
from conclave.node.raft.message import (
    ConfChange,
    ConfChangeKind,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Message,
    SnapshotMeta,
)
from conclave.node.raft.ready import (
    CoreStatus,
    Note,
    NoteKind,
    PersistToken,
    Proposed,
    ReadState,
    Ready,
    Role,
    SoftState,
)
from conclave.node.raft.storage import FOUNDING_INDEX, FOUNDING_TERM, Storage

__all__ = [
    "FOUNDING_INDEX",
    "FOUNDING_TERM",
    "ConfChange",
    "ConfChangeKind",
    "ConfState",
    "Core",
    "CoreStatus",
    "Entry",
    "EntryKind",
    "HardState",
    "Message",
    "Note",
    "NoteKind",
    "PersistToken",
    "Proposed",
    "RaftConfig",
    "ReadState",
    "Ready",
    "Role",
    "SnapshotMeta",
    "SoftState",
    "Storage",
]

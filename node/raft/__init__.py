"""The Raft consensus algorithm as a deterministic library without I/O.

`core` is the interface, `ready` the contract with its owner, `message` the messages and log
entries.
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

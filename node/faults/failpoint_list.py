"""The failpoints of a node, and the situation at each of them.

`conclave failpoint ls` shows this list. The code passes each name to `conclave.failpoint` in one
place. This module imports no part of a member, so that the supervisor and the command line can load
it quickly.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class Failpoint(NamedTuple):
    """A named place in the code where a fault can happen."""

    name: str
    text: str
    """The situation, for users."""


_ALL: Final = (
    Failpoint("raft.before-campaign", "about to start an election"),
    Failpoint("raft.before-vote", "a vote or pre-vote request has arrived"),
    Failpoint("raft.after-vote", "vote granted but not yet persisted"),
    Failpoint("raft.after-election", "election won but not yet announced"),
    Failpoint("raft.before-propose", "requests are about to be appended to the log"),
    Failpoint("raft.before-save", "entries and votes are about to be queued for the disk"),
    Failpoint("raft.after-save", "entries and votes are queued for the disk"),
    Failpoint("raft.before-acknowledge", "entries are synced but not yet acknowledged"),
    Failpoint("raft.before-send", "messages to peers are about to be sent"),
    Failpoint("raft.after-send", "messages to peers have been sent"),
    Failpoint("raft.before-receive", "a message from a peer has arrived"),
    Failpoint("raft.before-log-cut", "old log entries are about to be deleted"),
    Failpoint("config.before-apply", "a membership change is about to take effect"),
    Failpoint("config.after-apply", "a membership change is applied in Raft only"),
    Failpoint("read.before-index", "about to request a read index"),
    Failpoint("read.before-confirm", "a quorum has confirmed the read index"),
    Failpoint("store.before-write", "the writer thread starts a group commit"),
    Failpoint("store.before-sync", "LevelDB is about to write and sync"),
    Failpoint("store.after-sync", "LevelDB has synced, the durability mark is not yet updated"),
    Failpoint("store.before-mark", "the durability mark is about to be updated"),
    Failpoint("store.after-mark", "the durability mark has been updated"),
    Failpoint("store.after-write", "the writes are on disk, the event loop is not yet notified"),
    Failpoint("store.before-sweep", "old records are about to be deleted"),
    Failpoint("store.before-compaction", "the disk is idle, LevelDB may compact deleted records"),
    Failpoint("apply.before-entry", "committed entries are about to be applied"),
    Failpoint("apply.after-entry", "entries are applied, responses are not yet sent"),
    Failpoint("apply.before-effects", "applied changes are about to be queued for the disk"),
    Failpoint("compaction.before-slice", "old revisions are about to be removed"),
    Failpoint("compaction.after-slice", "some old revisions have been removed"),
    Failpoint("lease.before-grant", "a lease is about to be granted"),
    Failpoint("lease.before-revoke", "a lease is about to be revoked and its keys deleted"),
    Failpoint("lease.before-expiry", "the leader found an expired lease"),
    Failpoint("lease.before-renew", "the leader is about to renew a lease"),
    Failpoint("watch.before-publish", "events are about to reach the watchers"),
    Failpoint("watch.before-history", "a slow watcher is catching up on past events"),
    Failpoint("watch.before-send", "events are about to be sent to clients"),
    Failpoint("snapshot.before-stream", "a follower is too far behind and needs a snapshot"),
    Failpoint("snapshot.before-chunk", "the next snapshot chunk is about to be read"),
    Failpoint("snapshot.before-save", "a snapshot chunk has arrived"),
    Failpoint("snapshot.before-install", "a snapshot is received but not yet installed"),
    Failpoint("snapshot.after-install", "a snapshot has been installed"),
    Failpoint("copy.before-table", "a new node is about to copy one of this node's tables"),
    Failpoint("copy.before-verify", "a new node has copied this node's files"),
    Failpoint("copy.before-sync", "a new node has verified its copy, but not synced all of it"),
    Failpoint("backup.before-slice", "a client is saving a snapshot"),
    Failpoint("defragmentation.before-rewrite", "about to defragment the database"),
    Failpoint("defragmentation.after-rewrite", "the database has been defragmented"),
    Failpoint("client.before-propose", "a client has sent a write"),
    Failpoint("client.before-answer", "about to respond to a request"),
    Failpoint("client.before-flush", "responses are about to be sent to a client"),
    Failpoint("client.after-flush", "responses have been sent to a client"),
)

POINTS: Final = {point.name: point for point in _ALL}
"""By name."""
COPY_POINTS: Final = frozenset(name for name in POINTS if name.startswith("copy."))
"""They are set on the node that is copied, because the new node does not exist yet. Their action
hits the new node."""

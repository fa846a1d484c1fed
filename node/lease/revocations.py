"""Finds the leases whose revocation is in the leader's log, but is not applied on the leader yet.

The leader's lease clock follows the applied state, and the apply queue can be seconds long. A
follower may already have applied such a revocation and responded to its client. So the leader must
not confirm a renewal of this lease. It must not propose an expiry or a checkpoint for it either,
because that entry would hit the next lease with the same ID.

Each entry is read at most once, and only when the leader asks.
"""

from __future__ import annotations

from collections.abc import Container
from contextlib import suppress

from google.protobuf.message import DecodeError

from conclave.node.machine.envelope import RequestKind, unpack
from conclave.node.proto import rpc_pb2
from conclave.node.raft.core import Core
from conclave.node.raft.message import EntryKind

_REVOKE = bytes([RequestKind.LEASE_REVOKE])
"""The first byte of a revocation's envelope."""


class Revocations:
    """The unapplied revocations in the log of one member."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._term = 0
        self._read_to = 0
        """Index of the last entry that was read in `_term`."""
        self._indexes: dict[int, int] = {}
        """Lease ID → index of its last revocation."""

    def unapplied(self) -> Container[int] | None:
        """Return the IDs of the leases that are being revoked. None = this member does not lead,
        so its log may lack revocations."""
        core = self._core
        if not core.leads:
            return None
        if self._term != core.term:  # other leaders may have replaced entries
            self._term, self._read_to, self._indexes = core.term, 0, {}
        applied = core.applied
        self._indexes = {lease: at for lease, at in self._indexes.items() if at > applied}
        for entry in core.entries_after(max(applied, self._read_to)):
            if entry.data.startswith(_REVOKE) and entry.kind == EntryKind.NORMAL:
                with suppress(DecodeError):  # the state machine refuses it
                    request = rpc_pb2.LeaseRevokeRequest.FromString(unpack(entry.data).request)
                    self._indexes[request.ID] = entry.index
        self._read_to = core.last_index
        return self._indexes

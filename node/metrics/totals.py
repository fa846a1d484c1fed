"""The totals on a status page: sums since the start of a process, from which means follow."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import astuple

METHODS: Final = (
    *("Range", "RangeStream", "Put", "DeleteRange", "Txn", "Compact", "Watch"),
    *("LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"),
    *("Authenticate", "Snapshot", "Defragment", "HashKV", "Lock", "Campaign"),
)
"""The methods whose requests are counted. The shape of the page depends on their number."""


class Totals(Struct, frozen=True, kw_only=True, gc=False):
    """0 = none, or not measured. Times are nanoseconds."""

    process: int = 0
    """It differs for each process of the member."""
    read_at_ns: int = 0
    """When a real etcd's metrics were read, on the monotonic clock. They give all fields except the
    lateness. 0 = a node keeps all fields current."""
    wakeups: int = 0
    late_ns: int = 0
    """The timers of a node, and their delays. For a real etcd, the requests for its status."""
    syncs: int = 0
    sync_ns: int = 0
    commits: int = 0
    commit_ns: int = 0
    cpu_ns: int = 0
    watch_events: int = 0
    sent_bytes: int = 0
    received_bytes: int = 0
    database_bytes: int = 0
    in_use_bytes: int = 0
    quota_bytes: int = 0
    is_defragmenting: int = 0
    full_at_connections: int = 0
    """The limit of client connections, while the node refuses further ones."""
    requests: tuple[int, ...] = (0,) * len(METHODS)
    """In the order of `METHODS`. It is the last field."""

    def fields(self) -> tuple[int, ...]:
        """The totals as `TOTALS_FIELDS` numbers."""
        return (*astuple(self)[:-1], *self.requests)

    @classmethod
    def from_fields(cls, fields: Sequence[int]) -> Totals:
        single = dict(zip(cls.__struct_fields__[:-1], fields, strict=False))
        return cls(**single, requests=tuple(fields[len(single) :]))


TOTALS_FIELDS: Final = len(Totals().fields())

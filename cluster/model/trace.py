"""One record of a *trace*: a request of a service with its outcome, or what a stream delivered.

    {"time_ms": 1769851267117.3, "service": "app-1", "member": "n2", "verb": "put",
     "key": "/a", "outcome": "ok", "request": "\\"1\\"", "response": "rev 41", "took_ms": 1.2, …}

The proxy (`cluster.traffic`) writes records, and `cluster.host.trace_file` reads them. A record has
no password and no token, and only the beginning of a value.
"""

from __future__ import annotations

from math import inf
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec

Outcome: TypeAlias = Literal["ok", "error", "pending", "cancelled", "broken"]
"""How a request has ended.

    ok          the member has responded. A transaction whose comparison failed is ok too
    error       the response was an error, or said that a lease or a watch is gone
    pending     there is no response yet
    cancelled   the service stopped waiting
    broken      the member's side ended the connection first
"""

KUBERNETES: Final = "kubernetes"
"""The protocol of requests to kube-apiserver."""
APISERVER: Final = "apiserver"
"""Their member."""
KUBERNETES_WRITES: Final = frozenset({"create", "update", "patch", "delete", "deletecollection"})
HTTP: Final = "http"
"""A request for a page such as `/version`, or for an upgrade of the connection."""
WATCH: Final = "watch"
KEEP_ALIVE: Final = "keep-alive"
EVENT: Final = "event"
"""A change that a watch has delivered."""
PROGRESS: Final = "progress"
"""A watch has reported its revision, without a change."""
END: Final = "end"
"""A stream has ended."""
CONNECT: Final = "connect"
DISCONNECT: Final = "disconnect"
DROPPED: Final = "dropped"
"""The trace lacks records here."""
FORBIDDEN: Final = "403 Forbidden: "
LACKS_RULE: Final = " lacks the rule "
"""Both are in the response to a request that RBAC has denied."""
FROM_NOW: Final = "from now"
"""In the request of a watch that has no start revision, or no resourceVersion to resume from."""
WITH_STATE: Final = "with initial events"
"""In the request of a watch that begins with the state, instead of following a list."""
ARRIVED_LATE: Final = "arrived late"
"""In the response of a request that the proxy has delivered after the service got a timeout."""
CUT: Final = "…"
"""Follows a value or a key that is cut short."""


class Value(NamedTuple):
    """A value that the words of a record show. Reports replace it by its size and a hash."""

    text: str
    """As the words have it."""
    size: int
    digest: str
    """Keyed. Like the size, it is that of the whole value."""


class Record(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """A request of a service and its outcome."""

    time_ms: float
    """When the request was sent, or the event arrived, in milliseconds since 1970."""
    service: str
    member: str
    verb: str
    """`range`, `put`, `delete`, `txn`, `grant`, `keep-alive`, `watch`, `lock` and so on. Kubernetes
    has `get`, `list`, `watch`, `create`, `update`, `patch`, `delete` and `deletecollection`. No
    request are `event`, `progress`, `end` (of a stream), `connect`, `disconnect` and `dropped`."""
    key: str
    """The key, or the name of a lock or an election; "" = there is none. Bytes that are not UTF-8
    are written as `\\xff`. Kubernetes has `RESOURCE/NAMESPACE/NAME/SUBRESOURCE`, without the parts
    that a request lacks."""
    outcome: Outcome
    """`ok`, `error`, `pending` (no response yet), `cancelled` (by the service), or `broken` (the
    connection to the member ended)."""
    request: str = ""
    """The rest of the request, in words."""
    response: str = ""
    """The response or the error, in words."""
    took_ms: float | None = None
    """The time until the outcome."""
    revision: int = 0
    """The revision in the response, or that of an event. Kubernetes calls it resourceVersion."""
    lease: str = ""
    """The lease that the request or its response names, in hex."""
    ttl_s: int = 0
    """The TTL that a grant or a keep-alive has given the lease."""
    injected: str = ""
    """The error was injected: by `link --answer` with this value, or by this fault of `explore`."""
    protocol: str = ""
    """`grpc` or `http` for etcd, or `kubernetes`."""
    connection: int = 0
    """Records of the same connection have the same number."""
    id: int = 0
    """Identifies a request that was `pending`, and the later record with its outcome."""
    group: str = ""
    """The API group on Kubernetes; "" = the core group."""
    content: str = ""
    """A keyed digest of the whole content of a write. It leaves out the key and the values that
    differ between runs: lease IDs, revisions, UUIDs and timestamps."""
    unchanged: bool = False
    """The write has succeeded, and has certainly changed nothing."""
    finalized: bool = False
    """The write has removed the last finalizer of a terminating object. Its `revision` may then be
    that of the object's previous version."""
    holder: str | None = None
    """The response or the event has a lock of leader election with this holder; "" = it is free.
    Such a lock is a Lease, or has the annotation of client-go's older locks."""
    undecoded: bool = False
    """The proxy could not decode the request, its response, or the event."""
    changes: str = ""
    """The fields that a write to Kubernetes changes, in words. They depend on what the service has
    received before, so they do not identify a request."""
    ranges: tuple[tuple[str, str], ...] = ()
    """The keys that a write to etcd may change, unless that is only `key`. Each range has its first
    key, and the first key after it. Many ranges are merged into one."""
    request_values: tuple[Value, ...] = ()
    """The values in `request` or `changes`, in their order."""
    response_values: tuple[Value, ...] = ()
    """The values in `response`, in their order."""

    @property
    def ended_ms(self) -> float:
        """When its outcome was known; infinite while it is `pending`."""
        return inf if self.outcome == "pending" else self.time_ms + (self.took_ms or 0.0)

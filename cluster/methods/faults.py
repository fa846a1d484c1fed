"""The methods that inject and heal faults."""

from __future__ import annotations

from typing import Annotated

import msgspec

from conclave.cluster.methods.method import (
    MILLISECONDS_MAX,
    Count,
    Group,
    Method,
    Milliseconds,
    Period,
    Share,
    declare,
)
from conclave.cluster.methods.nodes import OnNodes
from conclave.cluster.model.capabilities import (
    always,
    injects_faults,
    runs_members,
)
from conclave.cluster.model.document import (
    DiskFailure,
    FailpointAction,
    FaultsChanged,
    FaultsDocument,
    PartitionShape,
    ProfileName,
    WrongAnswer,
)
from conclave.cluster.model.names import NODES_MAX


@declare("faults", needs=always)
class ListFaults(Method[FaultsDocument], frozen=True):
    """Same as `GET /v1/faults`."""


@declare("partition", needs=injects_faults)
class Partition(Method[FaultsChanged], frozen=True):
    """Cut the links between groups of nodes. Takes either `groups` or `shape`."""

    groups: Annotated[tuple[Group, ...], msgspec.Meta(max_length=NODES_MAX)] = ()
    """Each group is a list of selectors such as `minority`, services, and `client`. Nodes in no
    group form another group."""
    shape: PartitionShape | None = None
    """`ring`: each node reaches only its neighbors. `bridge`: one node reaches both halves."""
    one_way: bool = False
    """Cut only the messages that the first group sends."""
    for_ms: Milliseconds | None = None
    """Remove the fault after this time."""


@declare("link", needs=runs_members)
class Link(Method[FaultsChanged], frozen=True):
    """Make links slow, lossy or blocked."""

    ways: tuple[str, ...]
    """Which links: `n1:n2` (one direction), `n1-n2` (both), `leader-followers`, `all`. One end may
    be a service or `client`, for all clients: `lockd-n2`."""
    profile: ProfileName | None = None
    """A preset for a typical network. Other parameters override its values."""
    delay_ms: Period = 0.0
    """Delay of each message."""
    jitter_ms: Period = 0.0
    """Random extra delay, up to this time."""
    loss: Share = 0.0
    """Fraction of messages that are lost."""
    duplicate: Share = 0.0
    """Fraction of messages that arrive twice."""
    reorder: Share = 0.0
    """Fraction of messages that arrive out of order."""
    corrupt: Share = 0.0
    """Fraction of messages in which one bit is flipped."""
    rate_bytes: Count = 0
    """Bandwidth in bytes per second; 0 = no limit."""
    count: Count = 0
    """Affect only this many messages, or writes if `answer` is set; 0 = all."""
    blocked: bool = False
    """Drop all messages."""
    answer: WrongAnswer | None = None
    """The error that a client's writes fail with. `lost`: "request timed out", although the
    write is applied. With the others, it is not applied."""
    for_ms: Milliseconds | None = None
    """Remove the fault after this time."""


@declare("slow", needs=runs_members)
class Slow(OnNodes, Method[FaultsChanged], frozen=True):
    """Limit nodes' CPU, slow down or fail their disks, or skew their clocks.

    For services, only the CPU can be limited.
    """

    cpu: Annotated[float, msgspec.Meta(gt=0, lt=1)] | None = None
    """Fraction of one core that each node gets."""
    fsync_ms: Period = 0.0
    """Extra latency of each disk sync."""
    disk: DiskFailure | None = None
    """Fail writes with a disk-full or I/O error."""
    clock_ms: Annotated[float, msgspec.Meta(ge=-MILLISECONDS_MAX, le=MILLISECONDS_MAX)] = 0.0
    """Offset of the wall clock."""
    clock_rate: Annotated[float, msgspec.Meta(ge=0.1, le=10)] = 1.0
    """Speed of the clock. 1.1 is 10 % too fast."""
    for_ms: Milliseconds | None = None
    """Remove the fault after this time."""


@declare("failpoint", needs=runs_members)
class Failpoint(Method[FaultsChanged], frozen=True):
    """Trigger a failure at a named place in the code. `conclave failpoint ls` lists them."""

    point: str
    """The name of the failpoint."""
    nodes: tuple[str, ...]
    """Names or selectors."""
    action: FailpointAction
    """Kill the process, make it sleep, or fail the disk operation."""
    sleep_ms: Period = 0.0
    """Duration of the `sleep` action."""
    count: Count = 0
    """Trigger it only this many times; 0 = no limit."""
    for_ms: Milliseconds | None = None
    """Remove the fault after this time."""


@declare("heal", needs=injects_faults)
class Heal(Method[FaultsChanged], frozen=True):
    """Remove faults. Without parameters, remove all faults and resume paused nodes."""

    faults: tuple[int, ...] = ()
    """IDs of faults."""
    ways: tuple[str, ...] = ()
    """Links to heal."""
    nodes: tuple[str, ...] = ()
    """Nodes and services to heal."""

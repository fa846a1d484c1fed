"""The parameters of the management commands: types, defaults, limits and descriptions.

    {"method": "kill", "params": {"nodes": ["n2"], "power_loss": true}}  ──►  Kill

Unknown parameters are refused. The steps of drills (`tools.scenario.plan.step`) derive from these
classes, and the pages of `docs/reference` show their docstrings. Tests compare the methods of
`Cluster` and the options of the command line with them. Those of the operations on data are in
`cluster.operations.params`.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal

import msgspec

from conclave.cluster.model.digest import DIGEST_LENGTH_MAX
from conclave.cluster.model.document import (
    DiskFailure,
    FailpointAction,
    PartitionShape,
    ProfileName,
    WrongAnswer,
)
from conclave.cluster.model.params import MILLISECONDS_MAX, Milliseconds, Params
from conclave.cluster.model.point import TrapFault
from conclave.cluster.model.selector import SELECTORS_MAX
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.settings.config import NODES_MAX

SINCE_MS_MAX = 3_650 * 86_400_000
Period = Annotated[float, msgspec.Meta(ge=0, le=MILLISECONDS_MAX)]
"""Milliseconds, possibly fractional."""
Share = Annotated[float, msgspec.Meta(ge=0, le=1)]
Count = Annotated[int, msgspec.Meta(ge=0, le=2**53)]
Digest = Annotated[str, msgspec.Meta(max_length=DIGEST_LENGTH_MAX, pattern="^[0-9a-f*-]*$")]
Group = Annotated[tuple[str, ...], msgspec.Meta(max_length=SELECTORS_MAX)]


class OnNodes(Params, frozen=True):
    """Base class of commands for nodes."""

    nodes: tuple[str, ...]
    """Names or selectors."""


class Start(OnNodes, frozen=True):
    """Start nodes."""

    wait: bool = True
    """Wait until the nodes serve clients."""


class Stop(OnNodes, frozen=True):
    """Stop nodes. A leader transfers leadership first."""

    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""


class RestartNodes(OnNodes, frozen=True):
    """Stop nodes and start them again."""

    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""
    rolling: bool = False
    """One node at a time, each after the previous has caught up. Refused if the others are not a
    healthy quorum. Selectors are processed in order, and within each the leader is last.
    The command stops when its client disconnects."""
    force: bool = False
    """Continue a rolling restart even if quorum is lost."""


class Kill(OnNodes, frozen=True):
    """Kill nodes without warning, or send them another signal."""

    signal: str = "SIGKILL"
    """With or without `SIG`."""
    power_loss: bool = False
    """Also discard everything that the nodes had not synced to disk."""
    restart_after_ms: Milliseconds | None = None
    """Start the nodes again after this time."""
    rolling: bool = False
    """One node at a time. Each is started again and has caught up before the next. The order and
    the quorum check are the same as in a rolling restart."""
    gap_ms: Milliseconds = 0
    """Kill one node at a time, with this pause between two nodes."""
    force: bool = False
    """Continue a rolling kill even if quorum is lost."""
    lose_disk: bool = False
    """Also set the nodes' data aside, even if they are already down. They cannot start until they
    are replaced, or the cluster is recovered or restored."""


class Pause(OnNodes, frozen=True):
    """Pause node processes (SIGSTOP)."""

    for_ms: Milliseconds | None = None
    """Resume the nodes after this time."""


class Resume(OnNodes, frozen=True):
    """Resume paused nodes (SIGCONT)."""


class Transfer(Params, frozen=True):
    """Transfer leadership to another node."""

    to: str | None = None
    """The new leader. Default: the most up-to-date follower."""
    timeout_ms: Milliseconds = 5_000
    """Time out after this duration."""


class Defrag(OnNodes, frozen=True):
    """Defragment the nodes' databases, one node at a time and the leader last, until one fails.
    Learners are skipped. A real etcd does not serve requests during defragmentation, so its leader
    first hands over the leadership."""

    timeout_ms: Milliseconds | None = None
    """Time out after this duration. Default: after 2 minutes without progress."""
    if_free: Share | None = None
    """Skip the nodes whose database has a smaller fraction of unused space."""


class Reconfigure(Params, frozen=True):
    """Restart the nodes one at a time with other settings, as `conclave up --rolling` does. The
    change goes on if the client disconnects."""

    settings: dict[str, Any]
    """The fields of `cluster.json` to change, such as `quota_backend_bytes`."""


class Authenticate(Params, frozen=True):
    """Set the etcd user for membership changes, `transfer` and maintenance. Only a real etcd with
    authentication needs one. The supervisor keeps it in memory until it stops. That of a connected
    cluster only checks it, and responds with `per_call`: send `login` with each call."""

    user: str
    """A user with the role `root`."""
    password: str
    """The user's password."""


class Add(Params, frozen=True):
    """Add a node to the cluster."""

    learner: bool = False
    """Keep the node as a non-voting learner."""
    timeout_ms: Milliseconds | None = None
    """Time out after this duration. Default: after 30 s without progress."""


class Change(OnNodes, frozen=True):
    """Base class of commands that change members."""

    timeout_ms: Milliseconds | None = None
    """Time out after this duration. Default: after 30 s without progress."""


class Promote(Change, frozen=True):
    """Promote learners to voting members once they have caught up."""


class Remove(Change, frozen=True):
    """Remove nodes from the cluster permanently."""


class Replace(Change, frozen=True):
    """Replace each node with an empty one with a new member ID."""


class Plan(Params, frozen=True):
    """List the commands that an operation would run on the machines of a connected cluster. For
    `start` and `replace`, also run its checks. The others have `dry_run` for that."""

    command: Literal["start", "replace", "recover", "restore"]
    """`restore` stands for `snapshot.restore`."""
    nodes: tuple[str, ...] = ()
    """Names or selectors, for `start` and `replace`."""


class Health(Params, frozen=True):
    """Same as `GET /health`."""

    heartbeat_max_ms: Period | None = None
    """The cluster is degraded if heartbeats on a link take longer than this, or go unanswered.
    The response waits for the next heartbeats, at most 2 s."""
    strict: bool = False
    """The cluster is degraded if it has `warnings`."""


class Diagnose(Params, frozen=True):
    """Say why the cluster is slow or unwell, or why it was."""

    for_ms: Annotated[int, msgspec.Meta(ge=1_000, le=300_000)] | None = None
    """Probe the members for this long. The default is 10 s."""
    since_ms: Annotated[int, msgspec.Meta(ge=1, le=SINCE_MS_MAX)] | None = None
    """Instead, explain the incidents of this past period from the supervisor's records."""


class Repair(Params, frozen=True):
    """Perform the steps that the hints name, one at a time, as `conclave repair --yes` does. If the
    client disconnects, the present step goes on, and no further one begins. The result's `health`
    shows whether the cluster is repaired."""

    dry_run: bool = False
    """Only return the steps."""
    steps: Group | None = None
    """Perform only the steps with these IDs, such as those of a dry run."""


class PauseRepairs(Params, frozen=True):
    """Pause `--auto-repair`, also across restarts. It responds when no automatic step runs."""

    for_ms: Milliseconds | None = None
    """Resume after this time."""


class Wait(Params, frozen=True):
    """Wait until a condition holds."""

    condition: str
    """`healthy`, `ready`, `leader`, `no-leader`, `converged`, `down`, `node n2=paused`, `node
    n2=no-leader`, `service lockd=running`, `term>7` or `event TYPE`, a future event."""
    timeout_ms: Milliseconds = 30_000
    """Time out after this duration."""
    for_ms: Milliseconds = 0
    """The condition must hold for this long."""
    heartbeat_max_ms: Period | None = None
    """With `healthy`: the limit on heartbeat latency, as for `health`."""


class Resolve(Params, frozen=True):
    """Return the nodes that match a selector now."""

    selector: str
    """For example `followers`."""


class SavedState(Params, frozen=True):
    """Base class of commands for a saved state."""

    name: str
    """Up to 32 characters from a-z 0-9 - _."""


class Save(SavedState, frozen=True):
    """Save the state of all members. Replaces an existing state with this name."""


class Restore(SavedState, frozen=True):
    """Restart all members from a saved state. Responds when the cluster is ready. The revision
    jumps ahead, and the history counts as compacted."""

    keep_revisions: bool = False
    """Keep the state's revisions and history. Clients that resume a watch miss changes."""
    disable_auth: bool = False
    """Accept a state that turns authentication off. An ephemeral cluster always does."""


class Down(Params, frozen=True):
    """Stop all nodes and the supervisor."""

    wipe: bool = False
    """Delete the data. That is refused while scheduled backups lack writes."""
    allow_data_loss: bool = False
    """Delete it even then."""
    timeout_ms: Milliseconds = 10_000
    """Kill the nodes after this time."""
    reconnect: dict[str, Any] | None = None
    """For `conclave connect`: the `settings` and `secrets` of the next supervisor. If `up --attach`
    owns this one, it starts the next, and the result has `relaunches`."""


class OpenDashboard(Params, frozen=True):
    """Open or close the dashboard."""

    port: Annotated[int, msgspec.Meta(ge=0, le=65_535)] | None = None
    """`null` = the previous port, or any free one."""
    close: bool = False
    """Close the dashboard instead."""
    directory: str = ""
    """Working directory for the user's drills. The web page can set neither this nor `drills`."""
    drills: str = ""
    """Directory of the user's drill files, relative to `directory`; "" = the previous one."""


class Partition(Params, frozen=True):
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


class Link(Params, frozen=True):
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


class AddService(Params, frozen=True):
    """Start a service. Responds when it is ready."""

    settings: ServiceSettings
    """The program and its checks."""
    environment: dict[str, str] = msgspec.field(default_factory=dict)
    """The caller's environment variables. They are not stored."""
    start: bool = True
    """`false` = only declare it, and start its replicas later with `start`."""


class RemoveService(Params, frozen=True):
    """Stop a service and remove it from the cluster."""

    name: str
    """The service."""


class TraceService(Params, frozen=True):
    """Trace a service's programs from their next start on, or stop that. The change is not stored.
    `changed` lists the replicas that need a restart for it. Containers are left out."""

    name: str
    """A selector of services."""
    trace: bool = True
    """`false` = stop tracing."""


class Traces(Params, frozen=True):
    """Flush the services' traces and return their paths. `untraced` lists the names that are not
    traced now."""

    services: tuple[str, ...] = ()
    """Selectors of services, or names from `trace.open`. Default: all."""


class OpenTrace(Params, frozen=True):
    """Trace a program that conclave does not start. Returns the environment variables that point it
    at the proxy."""

    name: str
    """The program's name in the trace."""
    containers: bool = False
    """The program runs in a container. Its endpoints then survive a restart of the cluster."""


class CloseTrace(Params, frozen=True):
    """Close the ports of `trace.open`. The trace is kept."""

    name: str
    """As in `trace.open`."""


class SetTrap(Params, frozen=True):
    """Hold one request or watch event of a traced service until `trap.release`, for a minute at
    most. The `trap.held` event reports when it is held. A trap replaces the previous one, and does
    not apply to streams opened before the first trap. `conclave explore` injects its faults with
    it."""

    service: str
    """The service. The requests of its replicas count together."""
    verb: str
    """As in a trace."""
    fault: TrapFault
    """`crash`, `pause` and `lost` hold the response, and the others the request. The release turns
    `lost` into a timeout and `reject` into an error. `gap` at an event closes its stream.
    `late` becomes a timeout, and keeps the request for `trap.deliver`, or until the service deletes
    its Kubernetes object. `cut` ends a stream before the held event, or when the held watch is
    created, and loses no history. On etcd, it also ends the first new stream that repeats this
    event. `break` is a `cut` that also breaks the connection to Kubernetes. `stale` gives an old
    `version` to a Kubernetes list with `resourceVersion=0`, and holds the events of the watches
    from that version."""
    key: str = ""
    """As in `conclave explore --list`. `*` matches any text without a slash."""
    occurrence: Annotated[int, msgspec.Meta(ge=1, le=2**53)] = 1
    """Hold the Nth request with this verb and key, counted from now."""
    reject_ms: Period = 0.0
    """With `reject`: identical requests from that replica fail for this long after the release."""
    content: Digest = ""
    """Count only writes with this digest, which is the `content` of their records in a trace.
    `*` matches any part between dashes."""
    unlike: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=1_000)] | None = None
    """Count only writes whose digest is not in this list, and was not counted before."""
    changes: bool = False
    """Do not count requests that fail, are cancelled or change nothing. Their responses are not
    held. A request is held before its outcome is known."""
    version: Count = 0
    """With `stale`: the resourceVersion that the list shows."""
    writes: Annotated[tuple[tuple[str, str, Digest], ...], msgspec.Meta(max_length=100)] = ()
    """Count the writes that fit any of these triples of verb, key and content, instead of those
    with `verb` and `key`. The event `trap.held` has all three of the held write."""


class ServiceAnswers(Params, frozen=True):
    """Return the results of a service's probes."""

    name: str
    """The service."""
    since_ms: float = 0.0
    """Only probes that were sent since this time, which is measured like an event's `t_ms`."""


class RecordService(Params, frozen=True):
    """Run and record a service's `writes` and `fresh` checks for a given time. Discards the
    previous recording."""

    name: str
    """The service."""
    for_ms: Milliseconds
    """Duration, after which the `fresh` key is restored; 0 = stop recording now."""
    hold_fresh_ms: Milliseconds = 0
    """Maximum time that `fresh` waits for all replicas to return the last value before it writes
    the next."""


class ServicePromises(ServiceAnswers, frozen=True):
    """Return the results of a service's `leads`, `writes` and `fresh` checks."""

    final: bool = False
    """Stop recording, and check which of its writes the service still has."""


class Slow(OnNodes, frozen=True):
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


class Failpoint(Params, frozen=True):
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


class Heal(Params, frozen=True):
    """Remove faults. Without parameters, remove all faults and resume paused nodes."""

    faults: tuple[int, ...] = ()
    """IDs of faults."""
    ways: tuple[str, ...] = ()
    """Links to heal."""
    nodes: tuple[str, ...] = ()
    """Nodes and services to heal."""

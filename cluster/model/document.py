"""The JSON documents of the supervisor's management socket, and of its progress during a start.

Typed dictionaries only, so that supervisor and clients are checked against the same shape.
Durations are milliseconds and end in `_ms`. An unknown figure is null, never zero. Within one
schema version, fields are only added. Each command in a `hint` or a `next` names its cluster.

The *clock of events* counts the milliseconds since the supervisor's start, like an event's `t_ms`.
A *service* is a program of the user that runs beside the nodes.
"""

from __future__ import annotations

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict

from conclave.cluster.model.backup import ListedSnapshot, Undeleted, Verification
from conclave.cluster.model.diagnosis import Cause

STATUS_SCHEMA = "conclave/status.v1"
FAULTS_SCHEMA = "conclave/faults.v1"
HISTORY_SCHEMA = "conclave/history.v1"
LEADER_SCHEMA = "conclave/leader.v1"
HEALTH_SCHEMA = "conclave/health.v1"
CLIENT = "client"
"""Stands for all etcd clients at one end of a link."""
NOT_CUT = "not cut: "
"""In the warning of a partition, precedes the services that still reach each other."""
FaultKind: TypeAlias = Literal["link", "disk", "clock", "point", "cpu", "pause"]
ProfileName: TypeAlias = Literal["lan", "wan", "3-region", "satellite", "lossy-wifi"]
"""Network profiles of `link` (`cluster.management.profile`)."""
PartitionShape: TypeAlias = Literal["ring", "bridge"]
"""Shapes of partitions (`cluster.model.link_selector`)."""
WrongAnswer: TypeAlias = Literal["lost", "no-leader", "leader-changed", "too-many-requests"]
"""Errors of etcd that `link` injects (`node.api.wrong_answers`)."""
DiskFailure: TypeAlias = Literal["full", "error"]
FailpointAction: TypeAlias = Literal["panic", "sleep", "error"]
HealthState: TypeAlias = Literal["healthy", "degraded", "unavailable"]
ReasonCode: TypeAlias = Literal[
    "down",
    "starting",
    "paused",
    "silent",
    "corrupt",
    "differs",
    "foreign",
    "history-changed",
    "out-of-touch",
    "late",
    "behind",
    "stalled",
    "cut",
    "connection-limit",
    "no-leader",
    "no-quorum",
    "no-commit",
    "alarm",
    "backup-overdue",
    "backup-damaged",
    "unseen",
    "unfinished",
    "certificate",
    "certificate-expired",
    "unreachable",
    "warning",
]
WarningCode: TypeAlias = Literal[
    "disk-low",
    "quota-near",
    "certificate-expiring",
    "mixed-versions",
    "backup-checksums-only",
    "backup-local",
    "backup-unreadable",
    "backup-not-deleted",
    "repair-paused",
    "repair-abandoned",
]
Operation: TypeAlias = Literal["add", "remove", "replace", "recover", "restore", "reconfigure"]
EVENT_SNAPSHOT = "snapshot"
"""Type of the first line of a followed event stream, which has `seq`, `status` and `actions`."""


class HealthReason(TypedDict):
    """Why a member or the cluster is not healthy."""

    member: str | None
    """null = the cluster as a whole."""
    code: ReasonCode
    text: str
    """A human-readable sentence that names the member."""
    link: NotRequired[str]
    """The leader and the member, such as `n1-n2`, if the reason is about `heartbeat_max_ms`."""
    alarm: NotRequired[str]
    """NOSPACE or CORRUPT, if the code is `alarm`."""
    symptom: NotRequired[bool]
    """Present if it does not tell its cause. `causes` may do that."""
    hint: NotRequired[str]
    """The next step. Each reason in a response has one."""


class HealthWarning(TypedDict):
    """A problem that does not affect clients yet."""

    code: WarningCode
    member: str | None
    """null = the cluster as a whole."""
    text: str
    """A human-readable sentence."""
    hint: NotRequired[str]
    """The next step. Each warning in a response has one."""


class Alarm(TypedDict):
    """One of etcd's alarms."""

    member: str
    """The node that raised it, or the ID of a member without one."""
    alarm: str
    """NOSPACE or CORRUPT."""


class MemberHealth(TypedDict):
    """The health of one member."""

    name: str
    """The name of its node, or the ID of an external member."""
    state: HealthState
    """degraded: it is serving slowly. unavailable: it is not confirmed to be serving, or there is
    no leader."""
    voter: bool
    contact_age_ms: float | None
    """Time since its last confirmed contact with the leader; null = never, or it is the leader."""


class HealthDocument(TypedDict):
    """conclave/health.v1: the health of the cluster and its members."""

    schema: str
    cluster: str
    state: HealthState
    """degraded: the cluster is serving, but has the problems in `reasons`. unavailable: it is not
    serving."""
    may_fail: int
    """Failure tolerance: how many members can fail, in any combination, without losing quorum."""
    refusal: NotRequired[str]
    """A sentence that says which writes an alarm refuses. Absent without an alarm."""
    not_seen: list[str]
    """Links and members that the result relies on but that are not monitored, as human-readable
    text."""
    reasons: list[HealthReason]
    members: list[MemberHealth]
    heartbeat_max_ms: NotRequired[float]
    """The limit on heartbeat latency that was checked, if the request had one."""
    causes: NotRequired[list[Cause]]
    """Why it is not healthy, the most likely first. Absent unless a cause is known."""
    warnings: list[HealthWarning]
    """They change `state` only if the request is `strict`."""


class Quorum(TypedDict):
    """Voters needed for a majority, and voters whose process is running."""

    needed: int
    up: int
    voters: int


class SupervisorFigures(TypedDict):
    """The supervisor's own process."""

    pid: int
    loop_lag_ms: float
    zygote_pid: int | None
    installation: str
    """How conclave's installed files were deleted or replaced; "" = they are unchanged."""


class Exit(TypedDict):
    """How the node's last process exited; exactly one of code and signal is set."""

    code: int | None
    signal: str | None
    expected: bool
    reason: str
    """stopped, killed, or why it exited unexpectedly, such as crash or quarantine."""
    detail: str
    """The node's own message, or the likely cause of a signal; "" = unknown."""


def ending(found: Exit) -> str:
    """How a process ended: `exit code 3` or `SIGKILL`."""
    return found["signal"] or f"exit code {found['code']}"


def exit_reason(found: Exit) -> str:
    """Why a process ended, as far as it is known; else how."""
    return found["detail"] or ending(found)


class RoundTrip(TypedDict):
    """Recent heartbeat round trips, in milliseconds; null = none was measured in the period, or a
    member at one end is gone."""

    p50_ms: float | None
    p99_ms: float | None
    max_ms: float | None
    period_ms: float
    """All of the round trips ended within this time before the response. Usually 2000."""
    unanswered_ratio: float | None
    """The fraction of the heartbeats of the last 3 s without a response, from 0 to 1."""


class NodeDocument(TypedDict):
    """One node: its process, its view of the cluster, and its metrics."""

    name: str
    id: str
    """Member ID in lower-case hex, as etcdctl prints it."""
    role: str
    """leader, follower, candidate or learner; "unknown" for a node that has not reported."""
    state: str
    """stopped, starting, running, paused, stopping, exited, backoff or failed. A member of a
    connected cluster is running, exited or unknown."""
    reachable: NotRequired[bool]
    """Only in a connected cluster: whether the member responds at `client`."""
    health: HealthState
    """`StatusDocument.health` has the reasons."""
    pid: int | None
    uptime_ms: float | None
    restarts: int
    applied: int | None
    commit: int | None
    lag: int | None
    """Entries behind the cluster's commit index; for the leader, behind its own. Nodes report at
    different moments, so under load a healthy follower has some."""
    term: int | None
    leader: str | None
    """The leader that this node follows. Nodes may differ during a partition."""
    hb_age_ms: float | None
    """Time since the last heartbeat of its leader; null for the leader and without a process."""
    hb_rtt: RoundTrip
    """Round trips to its peers: as the leader measures them, and for the leader the worst of its
    links."""
    fsync_p99_ms: float | None
    disk_stalled_ms: float | None
    """How long a write has been waiting for the disk; null = no stall detected."""
    write_p50_ms: float | None
    write_p99_ms: float | None
    """Recent write latency of its clients; null without writes, and for a real etcd, which does not
    report it."""
    late_p99_ms: float | None
    """Delay of the leader's heartbeats, or of another node's ticks, in the last ten seconds."""
    cpu_percent: float | None
    rss_bytes: int | None
    database_bytes: int | None
    in_use_bytes: int | None
    """The size of its database, and what a defragmentation would leave of it."""
    quota_bytes: int | None
    """null = unknown, or it has none."""
    version: str | None
    """The version of etcd that it reports to clients."""
    client: str
    """Its client endpoint: host:port, with TLS https://host:port."""
    faults: list[str]
    """Problems of the node, one word each. `StatusDocument.faults` describes injected faults."""
    age_ms: float | None
    """Age of the node's metrics; large for a paused or dead node."""
    exit: Exit | None
    hint: str
    """The next command for a node that exited unexpectedly; "" = none."""


# `from` is a keyword of Python, hence the functional form.
LinkDocument = TypedDict(
    "LinkDocument",
    {
        "from": str,
        "to": str,
        "p50_ms": float | None,
        "p99_ms": float | None,
        "max_ms": float | None,
        "period_ms": float,
        "age_ms": float | None,
        "count": int,
        "unanswered_ratio": float | None,
    },
)


class OutageDocument(TypedDict):
    """A time in which a service failed its probe, on the event clock."""

    began_ms: float
    ended_ms: float | None
    """null while the outage is ongoing."""
    error: str
    """Error of the first probe that failed."""
    probes: int
    """Number of probes that failed."""
    probe: NotRequired[str]
    """The name of the probe, if the service has several."""


ProbeAnswer: TypeAlias = tuple[str, float, float | None, bool]
"""The result of a probe: its name ("" = the only one), when it was sent by the clock of events, the
milliseconds until the answer or the failure (null = it still waits), and whether it succeeded."""


class AnswersDocument(TypedDict):
    """The results of a service's probes."""

    answers: list[ProbeAnswer]


LeadsAnswer: TypeAlias = tuple[str, float, float, bool]
FreshAnswer: TypeAlias = tuple[str, float, int]
WriteResult: TypeAlias = tuple[int, bool, int]


class PromisesDocument(TypedDict):
    """The results of a service's `leads`, `writes` and `fresh` checks, on the event clock."""

    leads: list[LeadsAnswer]
    """A replica, the request time, the response time, and whether it is the leader."""
    timeouts: list[tuple[str, float]]
    """`leads` requests to a running replica that timed out, and when they were sent. `leads` lists
    them as "not the leader"."""
    commits: list[tuple[int, float]]
    """The number of each value of `fresh`, and when etcd acknowledged it."""
    fresh: list[FreshAnswer]
    """A replica, the request time, and the number of the value in its response; 0 = none."""
    writes: list[WriteResult] | None
    """An id, whether it was acknowledged, and how often it is listed; null = there is no list."""
    write_times: list[tuple[int, float, float]]
    """Each acknowledged id that is not listed, with its request time and its response time."""
    errors: dict[str, str]
    """The last error of `writes`, `fresh` and `list`."""


class NamedPort(TypedDict):
    """A port of a service that others reach through the supervisor. The service listens at
    `listen`, and the others connect to `announce`."""

    listen: int
    announce: int


class ServiceDocument(TypedDict):
    """A user program that runs alongside the nodes, or a group of replicas."""

    name: str
    state: str
    """One of the states of a node."""
    pid: int | None
    port: int
    """The port that the program was given."""
    uptime_ms: float | None
    restarts: int
    cpu_percent: float | None
    rss_bytes: int | None
    exit: Exit | None
    by_owner: NotRequired[bool]
    """A container that was paused or stopped outside conclave. `heal`, the selectors `down`
    and `paused`, and the end of a drill leave it alone."""
    probes: int
    failed: int
    available: bool | None
    """The last probe succeeded; null without a probe."""
    unavailable_total_ms: float
    unavailable_max_ms: float
    outages: list[OutageDocument]
    """The newest, oldest first."""
    ports: NotRequired[dict[str, NamedPort]]
    replicas: NotRequired[list[str]]
    """For a group: its services."""
    leaders: NotRequired[list[str]]
    """The replicas that claim to be the leader. For a replica, its own name if it makes that
    claim."""
    trace: NotRequired[bool]
    """Its requests are recorded; for a group, those of at least one replica."""
    promises: NotRequired[list[str]]
    """Which of `leads`, `writes` and `fresh` it has."""
    budget: NotRequired[dict[str, float]]


class ExternalMember(TypedDict):
    """A member that was added with `etcdctl member add`, not with `conclave add`."""

    id: str
    """Member ID in lower-case hex, as etcdctl prints it."""
    learner: bool
    up: bool
    """A node has recently received messages from it."""


class TlsDocument(TypedDict):
    """Files that clients of a cluster with TLS need; paths of PEM files."""

    cacert: str
    """The CA certificate."""
    cert: str | None
    key: str | None
    """The client certificate and its key; null = not required."""
    client_cert_auth: bool
    """The common name of the client certificate is the etcd user."""
    not_after: str | None
    """When the first certificate in use expires, CAs included, RFC 3339 UTC; null = unknown."""


OpenTo = Literal["containers", "users", "certificates", "anyone"]


class ReachDocument(TypedDict):
    """How remote clients reach the nodes."""

    listen: list[str]
    """Addresses that all nodes listen on."""
    advertise: str
    """The setting; "" = conclave has chosen the address."""
    endpoints: list[str]
    """Endpoints for clients in containers and on other machines, in node order; [] = the bridge
    networks that a real etcd listens on no longer exist."""
    open_to: OpenTo
    """Which clients on other machines are served: none (`containers`), those with a certificate, or
    all. With `users`, they are served while authentication is enabled. Containers always are."""


class FaultDocument(TypedDict):
    """One injected fault."""

    id: int
    """Not reused while the supervisor runs."""
    kind: FaultKind
    target: str
    """A node, a service or a link: "n2", "n1:n2", "client:n2", "lockd:n2"."""
    text: str
    """Human-readable description: "blocked", "delay 20ms loss 5%"."""
    since_ms: float
    """On the event clock (`t_ms`)."""
    ends_ms: float | None
    """On the same clock; null = until it is healed or the supervisor exits."""
    hits: int
    """How often the fault had an effect: messages, syncs, passes of a failpoint."""
    cuts: NotRequired[bool]
    """Present if no message passes the link."""


class FaultsDocument(TypedDict):
    """conclave/faults.v1: the active faults, oldest first."""

    schema: str
    faults: list[FaultDocument]
    now_ms: float
    """Time of this response on the event clock."""


class FaultsChanged(TypedDict):
    """The response to every command that injects or heals faults."""

    selector: str
    resolved: list[str]
    """Nodes that matched the selector."""
    faults: list[FaultDocument]
    """The faults that were injected or removed."""
    ms: float
    warning: NotRequired[str]
    """A possibly unintended effect: quorum is lost, or services can still reach each other."""


class TargetDocument(TypedDict):
    """The limits of a drill on an external etcd."""

    permission: dict[str, Any]
    """The faults and writes that the user has agreed to."""
    objection: str
    """Why the drill must stop now, such as an alarm; "" = it can continue."""
    members: dict[str, str]
    """The members' own endpoints, by name. Those in the rest of the status point to the proxy."""
    tls: TlsDocument | None
    """The certificate files for these endpoints."""


class ConnectionDocument(TypedDict):
    """An external etcd that is observed."""

    cluster_id: str
    """In lower-case hex; "0" = unknown."""
    maintenance: bool
    """Whether it was connected with `--allow-maintenance`."""
    not_after: str | None
    """As in `tls`, also if only the peers use TLS. It includes the members' certificates."""


class BackupsDocument(TypedDict):
    """The schedule of backups, and its last result."""

    every_ms: int
    keep: int
    """0 = older backups are thinned out."""
    lag_max_ms: int
    """How long a write may stay unsaved."""
    directory: str
    encrypted: bool
    newest: ListedSnapshot | None
    """null = this cluster has no backup in the directory yet."""
    confirmed: str | None
    """When a backup last had all of the cluster's data, RFC 3339 UTC; null = never. An unchanged
    cluster gets no new file, so this may be later than the time of `newest`."""
    age_ms: float | None
    """Time since `confirmed`."""
    lag_ms: float
    """The backups have all writes that are older than this."""
    revision: int
    """The last one that they have; 0 = none."""
    verified: Verification | None
    """The last verification; null = there was none."""
    undeleted: Undeleted | None
    """null = the last backup has deleted all files that had expired."""
    error: str
    """Why the last attempt failed, or why changes are not saved; "" = all is well."""
    hint: str
    """How to repair `error`."""
    failures: int
    """Failed attempts since the supervisor started."""
    overdue: bool
    """No backup was confirmed for two intervals, and for at least 10 s. Or none was confirmed
    yet, and an attempt has failed. Or the lag exceeds twice its limit, and 10 s."""


class LastOutage(TypedDict):
    """A time in which the health was `unavailable`, or a service failed its probe. A transfer of
    leadership counts only if it takes more than a second."""

    cause: str
    """Such as "n1 killed". Unless it is `established`, only the first reasons or errors."""
    established: bool
    """The cause is a transfer, a fault that took the leader or its quorum away, or the end or pause
    of the service's process."""
    began_ms: float
    """When that fault was injected, or else when the outage was noticed, on the event clock. The
    other times count from here."""
    of_cluster: bool
    """False = only services were unavailable."""
    elected: str | None
    elected_ms: float | None
    """The leader that was elected during the outage, and when; null = none was."""
    resumed_ms: float | None
    """When the cluster served again; null = not yet, or it never stopped."""
    services: dict[str, float | None]
    """When each affected service was available again; null = not yet."""


class Refusal(TypedDict):
    """Why a cluster does not permit an action."""

    message: str
    hint: str


class ActionsDocument(TypedDict):
    """The actions that a cluster permits."""

    refused: dict[str, Refusal]
    """Those of `write`, `drill`, `link`, `heal` and `logs` that it does not permit."""
    subjects: dict[str, dict[str, bool]]
    """The permitted actions for each node, each service and `client`, and whether they would change
    something now: `kill`, `pause`, `resume`, `restart`, `stop`, `start`, `transfer`, `link`,
    `isolate` (a partition of this node alone), `slow.disk`, `slow.cpu` and `slow.clock`."""
    isolated: dict[str, list[int]]
    """Each node whose links to all others are cut in both directions, and the IDs of the faults to
    heal so that it rejoins."""
    start: str
    """The command that starts the cluster again after `conclave down`."""


class StatusDocument(TypedDict):
    """conclave/status.v1: the whole cluster at one moment."""

    schema: str
    cluster: str
    engine: str
    """Program of the nodes: conclave or etcd."""
    state: str
    """READY, DEGRADED, STARTING or DOWN. READY: the leader has committed a write in its term, and
    the health is not unavailable. DEGRADED means unavailable: the cluster was READY, and does not
    serve now. It is not the health `degraded`, with which a cluster serves and is READY.
    Human-readable output shows it as NOT SERVING."""
    health: HealthDocument
    leader: str | None
    term: int
    commit: int
    quorum: Quorum
    leaderless_ms: float
    """Total time without a leader since the first election of this run."""
    elections: int
    uptime_ms: float
    supervisor: SupervisorFigures
    endpoints: list[str]
    """host:port of every node, in node order; with TLS https://host:port."""
    reach: ReachDocument | None
    """null = only local clients can connect."""
    tls: TlsDocument | None
    """null = plain text."""
    directory: str
    settings: dict[str, int | str]
    """Settings of the nodes, with the names of etcd's flags; durations in milliseconds."""
    nodes: list[NodeDocument]
    external_members: list[ExternalMember]
    """Members that the supervisor did not start. They count toward quorum."""
    services: list[ServiceDocument]
    groups: list[ServiceDocument]
    """Services with replicas. Their probes are here, and their replicas in `services`."""
    links: list[LinkDocument]
    faults: list[FaultDocument]
    """Active injected faults, oldest first."""
    fault_hits: int
    """Hits of all faults in this run."""
    target: NotRequired[TargetDocument]
    """Only during a drill on an external etcd."""
    connection: NotRequired[ConnectionDocument]
    """Only for a connected cluster. `endpoints` then has those at which a member has responded."""
    etcd: NotRequired[str]
    """The path of the program, with the engine `etcd`."""
    etcd_version: NotRequired[str]
    """Its release, or those of a target's members."""
    operation: Operation | None
    """The operation that is unfinished. `health` has the details."""
    causes: list[Cause]
    """The causes that the supervisor's records of the last seconds show, the most likely first. One
    that has ended is left out."""
    last_outage: NotRequired[LastOutage | None]
    """null = this run has had none. Absent for a connected cluster, which is polled too rarely."""
    backups: NotRequired[BackupsDocument]
    """Only with scheduled backups."""


class LeaderDocument(TypedDict):
    """conclave/leader.v1: the leader, which a majority has confirmed during this request."""

    schema: str
    cluster: str
    name: str
    """The name of its node, or the ID of an external member."""
    term: int
    endpoint: str | None
    """Its client endpoint: host:port, with TLS https://host:port; null for an external member."""
    since: str
    """When it was elected, RFC 3339 UTC. For an external etcd: when it was first seen to lead."""
    duration_ms: float
    """Time since its election."""


class Reign(TypedDict):
    """One period of leadership; times are RFC 3339 UTC."""

    leader: str
    term: int
    since: str
    until: str | None
    duration_ms: float | None
    gap_ms: float | None
    """Time without a leader before this leadership."""
    reason: str
    """Why the previous leadership ended ("n1 killed", "transfer", "start")."""
    cause: Cause | None
    """Why the previous leader lost its leadership; null = it was intended, or is unknown."""


class HistoryDocument(TypedDict):
    """conclave/history.v1, oldest first."""

    schema: str
    cluster: str
    reigns: list[Reign]


class SampledNode(TypedDict):
    """The changing part of a `NodeDocument`."""

    state: str
    role: str
    applied: int | None
    write_p50_ms: float | None
    write_p99_ms: float | None
    fsync_p99_ms: float | None
    cpu_percent: float | None
    rss_bytes: int | None


class Sample(TypedDict):
    """The cluster during one second."""

    t_ms: float
    """On the event clock (`t_ms`)."""
    state: str
    """As in the status, so DEGRADED means unavailable."""
    leader: str | None
    term: int
    commit: int
    nodes: dict[str, SampledNode]
    links: dict[str, tuple[float, float]]
    """Recent heartbeat round trips by link ("n1:n2"): median and 99th percentile in
    milliseconds. Links without a round trip are missing."""


class LostDisks(TypedDict):
    """The data that `kill` has taken from nodes."""

    nodes: list[str]
    set_aside: str
    """The directory that has it now."""
    next: str
    """The command that repairs the cluster."""


class Affected(TypedDict):
    """The response to every command on nodes."""

    selector: str
    resolved: list[str]
    done: list[str]
    unchanged: list[str]
    """Nodes that were already in the requested state; commands are idempotent."""
    failed: dict[str, str]
    """Node → reason. If not empty, the exit code is 5, or 1 when no node succeeded."""
    ms: float
    lost_disks: NotRequired[LostDisks]
    """Only after `kill` with `lose_disk`."""
    skipped: NotRequired[dict[str, str]]
    """Only after `defrag`: node → reason. These nodes are also `unchanged`."""


class ConditionMet(TypedDict):
    """The response to `wait`."""

    condition: str
    waited_ms: float


class Progress(TypedDict, total=False):
    """One line of the launcher's progress; `phase` and `ms` are always present.

    - "snapshot": conclave's own nodes have their first stores, if these come from a snapshot.
    - "zygote": the zygote has loaded.
    - "node": a node serves (node, ms since its fork).
    - "node-failed": node (or `service NAME`), reason. A quorum may still form.
    - "nodes": all nodes serve or have failed (ms since the zygote had loaded).
    - "leader": node, term, ms since the nodes serve.
    - "write": the first write is committed (ms since the leader, alarms).
    - "ready": status, ms since the launch.
    - "already-up": status, and any warnings.
    """

    phase: str
    ms: float
    node: str
    reason: str
    term: int
    alarms: list[str]
    warnings: list[str]
    status: StatusDocument


Event = dict[str, Any]
"""{"seq", "ts", "t_ms", "type", "node"?, …}: one line of events.jsonl. Types add their own
fields."""


def faults_document(faults: list[FaultDocument], now_ms: float) -> FaultsDocument:
    """conclave/faults.v1."""
    return {"schema": FAULTS_SCHEMA, "faults": faults, "now_ms": now_ms}


def service_rows(status: StatusDocument) -> dict[str, ServiceDocument]:
    """Groups and services by name."""
    return {row["name"]: row for row in (*status["groups"], *status["services"])}

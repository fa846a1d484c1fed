"""The JSON documents of the supervisor's management socket, and of its progress during a start.

Typed dictionaries only, so that supervisor and clients are checked against the same shape.
Durations are milliseconds and end in `_ms`. An unknown figure is null, never zero. Within one
schema version, fields are only added.

The *clock of events* counts the milliseconds since the supervisor's start, like an event's `t_ms`.
A *service* is a program of the user that runs beside the nodes.
"""

from __future__ import annotations

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict

STATUS_SCHEMA = "conclave/status.v1"
FAULTS_SCHEMA = "conclave/faults.v1"
HISTORY_SCHEMA = "conclave/history.v1"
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
    "out-of-touch",
    "late",
    "behind",
    "stalled",
    "cut",
    "no-leader",
    "no-quorum",
    "no-commit",
    "alarm",
    "unseen",
]
EVENT_SNAPSHOT = "snapshot"
"""Type of the first line of a followed event stream, which has `seq` and `status`."""


class HealthReason(TypedDict):
    """Why a member or the cluster is not healthy."""

    member: str | None
    """null = the cluster as a whole."""
    code: ReasonCode
    text: str
    """A sentence for people, which names the member."""


class MemberHealth(TypedDict):
    """The health of one member."""

    name: str
    """The name of its node, or the ID of an external member."""
    state: HealthState
    """degraded: it serves late. unavailable: it is not seen to serve, or no leader does."""
    voter: bool
    contact_age_ms: float | None
    """Time since it was seen in touch with the leader; null = never, or it leads."""


class HealthDocument(TypedDict):
    """conclave/health.v1: whether all is well."""

    schema: str
    cluster: str
    state: HealthState
    """degraded: the cluster serves, but there are reasons. unavailable: it does not serve."""
    may_fail: int
    """Number of members that may fail, whichever they are, while the others still have a quorum."""
    not_seen: NotRequired[list[str]]
    """Links that `may_fail` relies on and that are not checked, as text for people."""
    reasons: list[HealthReason]
    members: list[MemberHealth]


class Quorum(TypedDict):
    """Voters needed for a majority, and voters whose process runs."""

    needed: int
    up: int
    voters: int


class SupervisorFigures(TypedDict):
    """The supervisor's own process."""

    pid: int
    loop_lag_ms: float
    zygote_pid: int | None
    installation: NotRequired[str]
    """How conclave's installed files were deleted or replaced; "" = they are unchanged."""


class Exit(TypedDict):
    """How the last process of a node ended; exactly one of code and signal is set."""

    code: int | None
    signal: str | None
    expected: bool
    reason: str
    """stopped, killed, or why it ended unexpectedly, such as crash or quarantine."""
    detail: str
    """The node's own message, or the likely cause of a signal; "" = unknown."""


def ending(found: Exit) -> str:
    """How a process ended: `exit code 3` or `SIGKILL`."""
    return found["signal"] or f"exit code {found['code']}"


def exit_reason(found: Exit) -> str:
    """Why a process ended, as far as it is known; else how."""
    return found["detail"] or ending(found)


class RoundTrip(TypedDict):
    """Heartbeat round trips of the last 30 to 60 s, in milliseconds; null = not measured yet, or a
    member at one end is gone."""

    p50_ms: float | None
    p99_ms: float | None
    max_ms: float | None


class NodeDocument(TypedDict):
    """One node: its process, its view of the cluster, its figures."""

    name: str
    id: str
    """Member ID in lower-case hex, as etcdctl prints it."""
    role: str
    """leader, follower, candidate or learner; "unknown" for a node that has not reported."""
    state: str
    """stopped, starting, running, paused, stopping, exited, backoff or failed."""
    health: NotRequired[HealthState]
    """`StatusDocument.health` has the reasons."""
    pid: int | None
    uptime_ms: float | None
    restarts: int
    applied: int | None
    commit: int | None
    lag: int | None
    """Entries behind the cluster's commit index."""
    term: int | None
    leader: str | None
    """The leader that this node follows. Nodes may differ during a partition."""
    hb_age_ms: float | None
    """Time since the last heartbeat of its leader; null for the leader and without a process."""
    hb_rtt: RoundTrip
    """Round trips to its peers: as the leader measures them, and for the leader the worst of its
    links."""
    fsync_p99_ms: float | None
    disk_stalled_ms: NotRequired[float | None]
    """For how long a write has waited for its disk; null = the disk is not seen to stall."""
    write_p50_ms: float | None
    write_p99_ms: float | None
    """Recent write latency of its clients; null without writes, and for a real etcd, which does not
    report it."""
    late_p99_ms: float | None
    """Lateness of a leader's heartbeats in the last ten seconds; of other nodes, of their ticks."""
    cpu_percent: float | None
    rss_bytes: int | None
    client: str
    """Its client endpoint: host:port, with TLS https://host:port."""
    faults: list[str]
    """Problems of the node, one word each. `StatusDocument.faults` describes injected faults."""
    age_ms: float | None
    """Age of the node's figures; large for a paused or dead node."""
    exit: Exit | None
    hint: str
    """The next command for a node that ended unexpectedly; "" = none."""


# `from` is a keyword of Python, hence the functional form.
LinkDocument = TypedDict(
    "LinkDocument",
    {
        "from": str,
        "to": str,
        "p50_ms": float | None,
        "p99_ms": float | None,
        "max_ms": float | None,
        "age_ms": float | None,
        "count": int,
    },
)


class OutageDocument(TypedDict):
    """A time in which a service did not answer its probe, by the clock of events."""

    began_ms: float
    ended_ms: float | None
    """null while it lasts."""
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
    """The results of a service's checks `leads`, `writes` and `fresh`, by the clock of events."""

    leads: list[LeadsAnswer]
    """A replica, when it was asked, when its answer was known, and whether it leads."""
    timeouts: list[tuple[str, float]]
    """Questions of `leads` that a running replica did not answer in time, and when they were sent.
    `leads` lists them as "does not lead"."""
    commits: list[tuple[int, float]]
    """The number of each value of `fresh`, and when etcd acknowledged it."""
    fresh: list[FreshAnswer]
    """A replica, when it was asked, and the number of the value in its answer; 0 = none."""
    writes: list[WriteResult] | None
    """An id, whether it was acknowledged, and how often it is listed; null = there is no list."""
    errors: dict[str, str]
    """The last error of `writes`, `fresh` and `list`."""


class NamedPort(TypedDict):
    """A port of a service that others reach through the supervisor. The service listens at
    `listen`, and the others connect to `announce`."""

    listen: int
    announce: int


class ServiceDocument(TypedDict):
    """A program of the user that runs beside the nodes, or a group of replicas."""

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
    """A container that was paused or has ended, and not by conclave. `heal`, the selectors `down`
    and `paused`, and the end of a drill leave it alone."""
    probes: int
    failed: int
    available: bool | None
    """The last probe was answered; null without a probe."""
    unavailable_total_ms: float
    unavailable_max_ms: float
    outages: list[OutageDocument]
    """The newest, oldest first."""
    ports: NotRequired[dict[str, NamedPort]]
    replicas: NotRequired[list[str]]
    """Of a group: its services."""
    leaders: NotRequired[list[str]]
    """The replicas that think they lead. A replica that does has its own name here."""
    trace: NotRequired[bool]
    """Its requests are recorded; of a group, those of at least one replica."""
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
    """The authority to trust."""
    cert: str | None
    key: str | None
    """The client certificate and its key; null = not required."""
    client_cert_auth: bool
    """The common name of the client certificate is the etcd user."""
    not_after: str
    """When the first certificate expires, RFC 3339 UTC."""


OpenTo = Literal["containers", "users", "certificates", "anyone"]


class ReachDocument(TypedDict):
    """Where clients elsewhere reach the nodes."""

    listen: list[str]
    """Addresses at which all nodes listen."""
    advertise: NotRequired[str]
    """The setting; "" = conclave has chosen the address."""
    endpoints: list[str]
    """What clients in containers and on other machines connect to, in node order; [] = the bridges
    at which a real etcd listens are gone."""
    open_to: OpenTo
    """Clients of other machines that are served: none (`containers`), those with a certificate, or
    all. With `users`, they are served while authentication is enabled. Containers always are."""


class FaultDocument(TypedDict):
    """One injected fault."""

    id: int
    """Not reused while the supervisor runs."""
    kind: FaultKind
    target: str
    """A node, a service or a link: "n2", "n1:n2", "client:n2", "lockd:n2"."""
    text: str
    """Description for people: "blocked", "delay 20ms loss 5%"."""
    since_ms: float
    """On the clock of events (`t_ms`)."""
    ends_ms: float | None
    """On the same clock; null = until it is healed or the supervisor ends."""
    hits: int
    """How often the fault had an effect: messages, syncs, passes of a failpoint."""


class FaultsDocument(TypedDict):
    """conclave/faults.v1: the active faults, oldest first."""

    schema: str
    faults: list[FaultDocument]
    now_ms: float
    """Time of this answer on the clock of events."""


class FaultsChanged(TypedDict):
    """Answer of every command that injects or heals faults."""

    selector: str
    resolved: list[str]
    """Nodes that matched the selector."""
    faults: list[FaultDocument]
    """The faults that were injected, or that ended."""
    ms: float
    warning: NotRequired[str]
    """Possibly unintended effect: no node can reach a quorum now, or services are not cut off."""


class TargetDocument(TypedDict):
    """The limits of a drill on an etcd that others run."""

    permission: dict[str, Any]
    """The faults and writes that the user has agreed to."""
    objection: str
    """Why the drill has to end now, such as an alarm; "" = it may go on."""
    members: dict[str, str]
    """The members' own endpoints, by name. Those in the rest of the status lead to the proxy."""
    tls: TlsDocument | None
    """The certificate files for these endpoints."""


class StatusDocument(TypedDict):
    """conclave/status.v1: the whole cluster at one moment."""

    schema: str
    cluster: str
    engine: str
    """Program of the nodes: conclave or etcd."""
    state: str
    """READY, DEGRADED, STARTING or DOWN. READY: the leader has committed a write in its term, and
    the health is not unavailable. The value DEGRADED means that it was READY and does not serve
    now. Text for people shows it as NOT SERVING, because the health `degraded` serves."""
    health: NotRequired[HealthDocument]
    """Missing if the supervisor is of a version without it."""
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
    reach: NotRequired[ReachDocument | None]
    """null = only this machine has clients."""
    tls: TlsDocument | None
    """null = plain text."""
    directory: str
    settings: dict[str, int | str]
    """Settings of the nodes, with the names of etcd's flags; durations in milliseconds."""
    nodes: list[NodeDocument]
    external_members: list[ExternalMember]
    """Members that the supervisor did not start. They count for the quorum."""
    services: list[ServiceDocument]
    groups: NotRequired[list[ServiceDocument]]
    """Services with replicas. Their probes are here, and their replicas in `services`."""
    links: list[LinkDocument]
    faults: list[FaultDocument]
    """Active injected faults, oldest first."""
    fault_hits: int
    """Hits of all faults in this run."""
    target: NotRequired[TargetDocument]
    """Only for an etcd that others run."""


class Reign(TypedDict):
    """One leadership in the history; times are RFC 3339 UTC."""

    leader: str
    term: int
    since: str
    until: str | None
    duration_ms: float | None
    gap_ms: float | None
    """Time without a leader before this leadership."""
    reason: str
    """Why the previous leadership ended ("n1 killed", "transfer", "start")."""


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
    """On the clock of events."""
    state: str
    leader: str | None
    term: int
    commit: int
    nodes: dict[str, SampledNode]
    links: dict[str, tuple[float, float]]
    """Heartbeat round trips of this second by link ("n1:n2"): median and 99th percentile in
    milliseconds. Links without a round trip are missing."""


class Affected(TypedDict):
    """Answer of every command on nodes."""

    selector: str
    resolved: list[str]
    done: list[str]
    unchanged: list[str]
    """Nodes that were already in the requested state; commands are idempotent."""
    failed: dict[str, str]
    """Node → reason. If not empty, the exit code is 5, or 1 when no node succeeded."""
    ms: float


class ConditionMet(TypedDict):
    """Answer of `wait`."""

    condition: str
    waited_ms: float


class Progress(TypedDict, total=False):
    """One line of the launcher's progress; `phase` and `ms` are always present.

    - "zygote": the zygote has loaded.
    - "node": a node serves (node, ms since its fork).
    - "node-failed": node (or `service NAME`), reason. A quorum may still form.
    - "nodes": all nodes serve or have failed (ms since the zygote had loaded).
    - "leader": node, term, ms since the nodes serve.
    - "write": the first write is committed (ms since the leader).
    - "ready": status, ms since the launch.
    - "already-up": status.
    """

    phase: str
    ms: float
    node: str
    reason: str
    term: int
    status: StatusDocument


Event = dict[str, Any]
"""{"seq", "ts", "t_ms", "type", "node"?, …}: one line of events.jsonl. Types add their own
fields."""


def faults_document(faults: list[FaultDocument], now_ms: float) -> FaultsDocument:
    """conclave/faults.v1."""
    return {"schema": FAULTS_SCHEMA, "faults": faults, "now_ms": now_ms}


def state_text(state: str) -> str:
    """The state of a cluster as text for people, in which "degraded" is only a health."""
    return "NOT SERVING" if state == "DEGRADED" else state


def service_rows(status: StatusDocument) -> dict[str, ServiceDocument]:
    """Groups and services by name."""
    return {row["name"]: row for row in (*status.get("groups", ()), *status["services"])}


def endpoints_of(status: StatusDocument) -> list[str]:
    """Endpoints for clients: members with a vote, because learners refuse most requests."""
    learners = [node["client"] for node in status["nodes"] if node["role"] == "learner"]
    return [endpoint for endpoint in status["endpoints"] if endpoint not in learners]

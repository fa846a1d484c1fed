"""The measurements that a diagnosis rests on. A *sample* covers about one second.

Counts and sums are those of the sample's own interval, so samples can be added up. A field that was
not measured keeps its default.
"""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from conclave.cluster.model.document import HealthReason

Presence = Literal["running", "starting", "paused", "down", "silent", "hidden", "unseen"]
"""The observer cannot reach a member in the last three cases. Its peers do not hear a `silent` one
either, they hear a `hidden` one, and they do not tell about an `unseen` one."""


class Durations(Struct, frozen=True, array_like=True):
    """Durations of which only the number and the sum are known."""

    count: int = 0
    sum_ms: float = 0.0

    def __add__(self, other: Durations) -> Durations:
        return Durations(self.count + other.count, self.sum_ms + other.sum_ms)

    @property
    def mean_ms(self) -> float:
        return self.sum_ms / self.count if self.count else 0.0


class Process(Struct, kw_only=True, omit_defaults=True):
    """What the kernel reports about a member on this machine."""

    is_stopped: bool = False
    """A signal had stopped it at some moment of the sample."""
    queued_ms: float = 0.0
    """The longest time that one of its threads has waited for a CPU."""
    throttled_ms: float = 0.0
    """The time for which the CPU limit of its cgroup has held it."""
    disk_free_bytes: int | None = None


class FullPort(Struct, frozen=True, kw_only=True):
    """The client port of a node that refuses further connections."""

    number: int
    connections: int


class MemberSample(Struct, kw_only=True, omit_defaults=True):
    """One member. The supervisor's records have no probes, but `lateness` and `round_trips`."""

    presence: Presence = "running"
    exit: str = ""
    """How its process has ended, such as `SIGKILL` or `exit code 74: no space left on device`."""
    is_learner: bool = False
    has_contact: bool = True
    """False if the health shows that it runs, but is out of touch with the leader."""
    has_leader: bool = True
    """False if it reports that it knows none."""

    pings_ms: list[float] = []
    """Requests that need only its process, sent at random moments."""
    echoes_ms: list[float] = []
    """The same requests, each sent right after the response to a ping."""
    reads_ms: list[float] = []
    """Linearizable reads. Like a ping, one that has failed counts with the time that it took."""
    reads_failed: int = 0
    pings_failed: int = 0
    accepts_connections: bool = False
    """A ping has failed, although the kernel of its machine has accepted the connection."""
    retransmissions: int = 0
    """TCP segments of pings that the observer has sent again."""

    lateness: Durations = Durations()
    """How late its event loop was. For a real etcd, the delays of its status beyond the usual."""
    lateness_includes_disk: bool = False
    """etcd's status can wait for the disk."""
    silence_ms: float = 0.0
    """For how long its process has shown no sign of life, beyond the usual interval."""
    round_trips: dict[str, Durations] = {}
    """Heartbeats and other round trips to each peer, by its name."""
    unanswered: dict[str, float] = {}
    """The fraction of its recent heartbeats to each peer that got no response."""
    peer_bytes: dict[str, int] = {}
    peer_sent_bytes: dict[str, int] = {}
    """The size of the Raft messages from and to each peer."""

    syncs: Durations = Durations()
    commits: Durations = Durations()
    """Commits of a real etcd's database file."""
    disk_wait_ms: float = 0.0
    """The age of its oldest write that is not on disk yet."""

    cpu_ms: float | None = None
    requests: dict[str, int] = {}
    """By method, such as `Range`. For streams, the messages from clients."""
    puts: int = 0
    """Keys that it has written, for the clients of any member. One transaction can have many."""
    watch_events: int = 0
    sent_bytes: int = 0
    received_bytes: int = 0
    """To and from its clients."""
    is_defragmenting: bool = False
    full_port: FullPort | None = None

    database_bytes: int = 0
    in_use_bytes: int = 0
    quota_bytes: int = 0
    alarms: list[str] = []
    process: Process | None = None


class Sample(Struct, kw_only=True, omit_defaults=True):
    """The cluster during one interval."""

    at: float
    """The end of the interval, in seconds since the epoch."""
    seconds: float
    leader: str | None = None
    term: int = 0
    members: dict[str, MemberSample]
    own_lateness: Durations = Durations()
    """How late the observer's own timers were."""
    machine_busy: float | None = None
    """The fraction of the CPUs of the observer's machine that was in use."""


class BusyProcess(Struct, frozen=True, kw_only=True):
    """A process of this machine that is not a member."""

    pid: int
    name: str
    cpu_percent: float


class Caller(Struct, frozen=True, kw_only=True):
    """A group of requests at one of conclave's nodes."""

    client: str
    """Its address, with its program or its etcd user if they are known."""
    request: str
    """The method, such as `Range`."""
    prefix: str
    """The common beginning of their keys, as printable text."""
    share: float
    """Their estimated fraction of the node's work for clients."""


class Origin(Struct, frozen=True, kw_only=True):
    """The Kubernetes objects below a prefix. A field is "" if it is unknown, or if they differ."""

    kind: str
    namespace: str
    manager: str
    """The field manager of the last write to the object that weighs most."""


class Keyspace(Struct, frozen=True, kw_only=True):
    """The present keys and values, and an estimate of their history."""

    keys: int
    bytes: int
    prefixes: dict[str, int]
    """The prefixes that hold the most bytes, the largest first. None contains another."""
    revisions: int | None = None
    """The number of revisions since the last compaction."""
    is_estimate: bool = False
    history: dict[str, int] = {}
    """As `prefixes`, for the values that were replaced or deleted since the last compaction."""
    history_keys: dict[str, int] = {}
    """The single keys that have a notable part of it, the largest first."""
    replaced_bytes: int = 0
    """The part of the history that was read. It is no estimate, but may be far from all."""
    origins: dict[str, Origin] = {}
    """For the prefixes of the keys and of their history."""


class Measurements(Struct, kw_only=True):
    """The input of the rules."""

    cluster: str = ""
    """The name for the commands in next steps; "" = the cluster has only endpoints."""
    endpoints: tuple[str, ...] = ()
    """Those for the commands, if it has no name."""
    runs_members: bool = True
    """The supervisor has the members' logs and exit codes, and knows their metrics' ports."""
    samples: list[Sample]
    is_past: bool = False
    """The last sample does not show the present, so all causes have ended."""
    reasons: list[HealthReason] = []
    """Those of the health that have lasted. The supervisor's records have none."""
    busy_processes: list[BusyProcess] = []
    """The busiest first."""
    callers: dict[str, list[Caller]] = {}
    """By the name of the node, the largest share first."""
    keyspace: Keyspace | None = None
    """Measured only if space is short."""
    endpoint_errors: list[str] = []
    """Why no member is known."""
    lacks_login: bool = False
    """An endpoint responds, but the login has not ended."""

"""The configuration of one member: its identity, its files and its limits.

`cluster.resources.node_config` creates it, `node.__main__` reads it.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

import msgspec

from conclave.node.access.audience import EVERYONE, Audience
from conclave.node.errors import ConfigError
from conclave.node.options.settings import EtcdSettings
from conclave.node.release import ETCD_VERSION as ETCD_VERSION
from conclave.transport.tls.files import ServerFiles

IN_POD_VARIABLE = "CONCLAVE_IN_POD"
"""Set for a program that stands in for an image. Its peers are in other pods of this machine."""
QUOTA_BYTES = 2 << 30
"""etcd's default for --quota-backend-bytes."""
REQUEST_BYTES_MAX = (16 << 20) - 1
"""The highest `max_request_bytes` of any member, and so the largest request in any log."""


def require(condition: bool, relation: str) -> None:
    """Check a relation between limits.

    Raises:
        ConfigError: `relation` is not true.
    """
    if not condition:
        raise ConfigError(f"conflicting limits: {relation}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits(EtcdSettings):
    """The user's settings, and limits that a user cannot set. Sizes in bytes."""

    message_overhead_bytes: int = 512 * 1024
    """A gRPC message may be larger than a request by this size."""
    append_bytes_max: int = 256 * 1024
    inflight_messages_max: int = 256
    inflight_bytes_max: int = 8 << 20
    uncommitted_bytes_max: int = 16 << 20
    apply_bytes_max: int = 4 << 20
    pending_reads_max: int = 10_000
    pending_proposals_max: int = 20_000
    pending_bytes_max: int = 64 << 20
    """Size of unanswered requests. They are kept and proposed again if the leader is lost."""
    apply_lag_entries_max: int = 5_000
    """With more committed entries that are not applied, requests get TooManyRequests, as in
    etcd."""
    connections_max: int = 10_000
    watch_backlog_bytes_max: int = 8 << 20
    """With more unsent events on a connection, its watchers pause and later catch up."""
    writer_batches_max: int = 4_096
    writer_bytes_max: int = 64 << 20
    log_entries_kept: int = 5_000
    """Entries kept for slow followers when the log is compacted."""
    log_entries_held_max: int = 100_000
    """Entries kept at most for a follower that is catching up, for example after a snapshot."""
    snapshot_chunk_bytes: int = 256 * 1024
    snapshot_streams_max: int = 2
    lease_expiries_per_second: int = 1_000
    gateway: bool = True
    """Serve the JSON gateway (etcd --enable-grpc-gateway)."""
    host_whitelist: tuple[str, ...] = ("*",)
    """Host names that clients may use over HTTP without TLS (etcd --host-whitelist); "*" = any."""
    request_timeout_ms: int = 5_000
    """Time for one request on the server, to which two election timeouts are added."""

    @property
    def message_bytes_max(self) -> int:
        """The largest gRPC message in both directions, also for fragments of watch responses."""
        return self.max_request_bytes + self.message_overhead_bytes

    @property
    def quota_bytes(self) -> int:
        """`quota_backend_bytes`, or its default."""
        return self.quota_backend_bytes or QUOTA_BYTES

    def __post_init__(self) -> None:
        """Check the relations between limits.

        Raises:
            ConfigError: a limit does not fit another one.
        """
        require(
            self.inflight_bytes_max >= self.append_bytes_max,
            f"inflight bytes must be at least {self.append_bytes_max}, the maximum append size",
        )
        queue_bytes = min(self.uncommitted_bytes_max, self.pending_bytes_max, REQUEST_BYTES_MAX + 1)
        require(
            self.max_request_bytes < queue_bytes,
            f"the maximum request size must be less than {queue_bytes} bytes",
        )
        require(
            self.log_entries_kept < self.snapshot_count,
            f"retained log entries must be fewer than the snapshot count, {self.snapshot_count}",
        )
        require(
            self.log_entries_held_max >= self.log_entries_kept,
            f"log entries retained for followers must be at least {self.log_entries_kept}",
        )
        require(
            self.writer_bytes_max >= self.uncommitted_bytes_max,
            f"writer bytes must be at least {self.uncommitted_bytes_max}, the uncommitted limit",
        )


class Ticks(msgspec.Struct, frozen=True, kw_only=True):
    """Raft's time unit and timeouts in ticks. Election timeouts are random: [election, 2 *
    election)."""

    tick_ms: int = 10
    heartbeat: int = 5
    election: int = 50
    campaign_on_disconnect: bool = True
    """Followers campaign when the connection to the leader ends. Otherwise, as in etcd, only its
    silence counts."""

    @property
    def quiet_heartbeat(self) -> int:
        """The heartbeat period of an idle cluster, in ticks. A follower can miss one heartbeat and
        get the next late without campaigning. etcd always has the same period."""
        if not self.campaign_on_disconnect:
            return self.heartbeat
        return max(self.heartbeat, self.election * 2 // 5)

    def __post_init__(self) -> None:
        """Check that several heartbeats fit into an election timeout.

        Raises:
            ConfigError: they do not.
        """
        require(
            self.tick_ms >= 1 and self.heartbeat >= 1,
            "the heartbeat interval must be at least 1 ms",
        )
        require(
            self.election >= 3 * self.heartbeat,
            "the election timeout must be at least three heartbeat intervals",
        )


class MemberSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One member in the configuration of the start."""

    id: int
    name: str
    client_host: str
    client_port: int
    client_scheme: Literal["http", "https"] = "http"
    peer_urls: tuple[str, ...] = ()
    """Addresses for the other members; () = a socket in the run directory."""
    advertised_urls: tuple[str, ...] = ()
    """Addresses for clients; () = `client_url`."""

    @property
    def client_url(self) -> str:
        """The URL at which the member listens for clients."""
        return f"{self.client_scheme}://{self.client_host}:{self.client_port}"

    @property
    def client_urls(self) -> tuple[str, ...]:
        """The URLs that clients use and MemberList reports."""
        return self.advertised_urls or (self.client_url,)


class NodeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of one node process."""

    cluster_id: int
    member_id: int
    members: tuple[MemberSpec, ...]
    """The first members. After the first start, the stored configuration is used."""
    data_directory: str
    """The LevelDB directory. Its lock and other files are beside it (`store.directory`)."""
    run_directory: str = ""
    """Directory of the peer sockets. Their paths are limited to 107 bytes."""
    listen: tuple[str, ...] = ()
    """Addresses of the client port; () = `client_host` of this member."""
    audience: Audience = EVERYONE
    """The clients that these addresses admit."""
    guests_only: bool = False
    """At the address 0.0.0.0, always refuse clients of other machines. It is then open for this
    machine and its containers (*guests*) only."""
    peers_on_network: bool = False
    """Peer URLs may name other containers of this machine. Otherwise only its own addresses
    count."""
    shared_memory: bool = True
    """The log goes through shared memory to members in the run directory. False = ZeroMQ only."""
    announced_address: str = ""
    """Address that this member announces to the others; "" = the one in the member list, which may
    be old."""
    log_path: str = ""
    """The node's log: a file, because a pipe without a reader would block the node."""
    page_path: str = ""
    """The status page in shared memory; "" = a private one."""
    faults_path: str = ""
    """Shared memory in which the supervisor publishes faults (`node.faults.schema`); "" = none."""
    bootstrap: bool = False
    """The first start. The data directory must be empty."""
    join: bool = False
    """At the first start: join a running cluster, whose configuration comes with a snapshot. Until
    then, `members` are the peers. No effect at later starts."""
    donor_id: int = 0
    donor_directory: str = ""
    """A running member and its LevelDB directory, which a joining member copies; 0 = none."""
    seed_path: str = ""
    """An etcd snapshot with the first state of a new cluster; "" = an empty state."""
    seed_digest: str = ""
    """SHA-256 of that file in hex."""
    origin: int = 0
    """Identifies the first state, if clusters with this ID may have begun with others; else 0. Only
    members of one origin exchange frames, because Raft does not compare first states."""
    own_token: str = ""
    """Auth token of the supervisor, which is valid without a user; "" = none."""
    unsafe_no_fsync: bool = False
    """Do not sync files (`node.unsynced`)."""
    campaign_first: bool = False
    """Start an election at once, so that a new cluster does not wait for an election timeout."""
    store_uuid: str = ""
    """The UUID that the store must have, as hex; "" = any."""
    state_compared: bool = False
    """All members start with copies of states that were compared before the copy was made. So this
    member does not wait for another comparison before it serves."""
    tls: ServerFiles | None = None
    """Certificates of the client port; None = no TLS."""
    page_origins: tuple[str, ...] | None = None
    """Web origins that may use the client port over HTTP, besides those of loopback; None = those
    of `limits.cors`."""
    ticks: Ticks = Ticks()
    repeat_lost_requests: bool = True
    """Propose again what a dead leader has lost. Otherwise, as in etcd, clients get a timeout."""
    limits: Limits = Limits()

    @property
    def spec(self) -> MemberSpec:
        """This member in `members`.

        Raises:
            ConfigError: it is missing there.
        """
        for member in self.members:
            if member.id == self.member_id:
                return member
        raise ConfigError(f"member {self.member_id:x} is not in the member list")

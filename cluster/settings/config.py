"""The configuration of a cluster, its identity, and the paths of its files.

The user chooses `ClusterConfig`. `Identity` (cluster ID and member IDs) is generated once and then
read from the data directory. `ClusterPaths` names every file. The functions for the folders of all
clusters are in `cluster.host.places`.

The data directory:

    cluster.json       configuration and identity; the `Fallback` while new settings are on trial
    ports.json         client ports
    peers.json         peer ports of real etcds
    supervisor.lock    locked by the supervisor, with its pid
    supervisor.log, events.jsonl
    incidents.jsonl    elections and periods of trouble, with their causes and measurements
    started.json       nodes that have served
    last-seen.json     the disk of each store, as of its member's last start
    backups.json       the result of the last scheduled backup
    recording.json     the present recording of changes
    recording.end      how far the changes are saved
    unsaved.json       why the last ones are not, if that is so
    ended.json         how far the previous recording was saved
    verified.json      the last verification of the backups
    repairs.json       the pause and the recent attempts of automatic repairs
    snapshots/         the last two from before a repair's compaction, without scheduled backups
    sockets/           the members' sockets, and a second management socket
    tls/               generated certificates
    n1/db, n1/log …    the files of each node
    removed/           the files of removed nodes, and the stores before a recovery or restore
    saved/             saved states, and the records of unfinished operations
    wiped-TIME-…/      a whole cluster that a guessed wipe has set aside

If the data is elsewhere, a file in the default data directory has its path: `elsewhere.json` after
`up --data`, and `ephemeral.json` while an ephemeral cluster runs.

The runtime directory has mode 0700, and a short path, because a socket address holds 107 bytes:

    cluster.json   the path of the data directory
    ctl.sock       the management socket
    linked.sock    the target of `cluster.directories.socket_link`, if the cluster needs one
    pid            locked by the supervisor, with its pid
    sockets        a link to `sockets/` of the data directory
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields, replace
from errno import EACCES
from itertools import count
from pathlib import Path
from typing import Any, Literal, NamedTuple, get_args
from zlib import crc32

from conclave.cluster.directories import old_forms
from conclave.cluster.directories.known_clusters import holder
from conclave.cluster.directories.missing import hint_without_settings
from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.places import (
    SOCKET_PATH_MAX,
    absolute,
    data_root,
    inner_socket,
    management_socket,
    parse_json,
    runtime_root,
    write_json,
)
from conclave.cluster.model.capabilities import Capabilities, capabilities_in
from conclave.cluster.model.document import OpenTo
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.model.hints import Hint, command, separated
from conclave.cluster.model.names import NAME, NODE_NAME, NODES_MAX, node_number
from conclave.cluster.model.state import RestartPolicy
from conclave.cluster.settings import backups
from conclave.cluster.settings.limits import ClusterLimits, check_types, require_text
from conclave.cluster.settings.limits import require as _require
from conclave.cluster.settings.metrics_listen import check_new_metrics_port, read_metrics_listen
from conclave.cluster.settings.reach import (
    CONTAINERS,
    Reach,
    find_reach,
    read_advertise,
    read_listen,
)
from conclave.cluster.settings.tls import PLAIN, ClusterTls

FORMAT_VERSION = 3
ANY_PORTS = -1
"""Value of `port_base`: any free block, whatever ports the cluster had before."""
OF_SEED_STATE = ("seed_at", "seed_revision", "seed_history")
"""The fields that choose a state in the source of `--from-snapshot`."""
OF_THE_DATA = frozenset(
    {"name", "nodes", "engine", "target", "directory", "ephemeral", "unsafe_no_fsync"}
    | {"first_leader", "seed_path", "seed_digest", "seed_identity"}
    | {*OF_SEED_STATE, "keep_revisions", "skip_hash_check"}
)
"""The fields that say which data a cluster has, and where. A failed start does not undo them."""
OF_BACKUPS = ("backup_every_ms", "backup_keep", "backup_to", "backup_lag_ms", "backup_encrypt_to")
"""The fields of scheduled backups. Only the supervisor reads them."""
LOCK = "supervisor.lock"
EngineName = Literal["conclave", "etcd"]
LeaderLoss = Literal["fast", "etcd"]
Transport = Literal["shared-memory", "zeromq"]


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterConfig(ClusterLimits):
    """The settings of one cluster.

    Raises:
        BadRequest: a value has the wrong type or is out of range.
    """

    name: str = "default"
    nodes: int = 3
    engine: str = "conclave"
    """The program that the nodes run: `conclave`, or `etcd` for a real one."""
    target: str = ""
    """An external etcd instead of own nodes, as JSON (`cluster.engine.external.description`)."""
    etcd_path: str = ""
    """Program of the engine `etcd`; "" = that of `CONCLAVE_ETCD`, or else the one on PATH."""
    client_links: bool = False
    """Clients of the engine `etcd` connect through the relay even if the cluster is open to all
    accounts, so that their links can have faults."""
    directory: str = ""
    """Data directory; "" = $XDG_DATA_HOME/conclave/NAME, or a temporary one when ephemeral."""
    ephemeral: bool = False
    """The data directory is deleted when the cluster stops."""
    unsafe_no_fsync: bool = False
    """As etcd's flag: writes survive the end of all processes, but not a power cut. Only for
    ephemeral clusters. `Cluster.up(ephemeral=True)` sets it."""
    host: str = "127.0.0.1"
    listen: str = ""
    """More addresses for clients, separated by commas: IP addresses of this machine, or
    `containers` (see `cluster.settings.reach`)."""
    advertise: str = ""
    """HOST or HOST:PORT that clients elsewhere connect to; "" = the first address in `listen`."""
    share: bool = False
    """All accounts of this machine may read and write without a user and a certificate."""
    open_to_network: bool = False
    """Other machines may do that too."""
    port_base: int = 0
    """First client port of a consecutive block; 0 = etcd's own 2379, 22379, 32379, … where free."""
    restart_policy: RestartPolicy = "never"
    """The default is never, because a drill tool must not hide crashes."""
    auto_repair: bool = False
    """The supervisor does what `conclave repair` does, except after a command or a drill."""
    first_leader: str = "n1"
    """Campaigns at once at the first start, which saves an election timeout."""
    seed_path: str = ""
    """An etcd snapshot to start the cluster with, or a directory or an S3 URL with scheduled
    backups; "" = start with an empty keyspace."""
    seed_digest: str = ""
    """SHA-256 of that file, stored when the cluster is created."""
    seed_at: str | None = None
    """Start with the state of those backups at this time, such as `10m`, instead of the newest."""
    seed_revision: int | None = None
    """Start with their state at this revision."""
    seed_history: str | None = None
    """The ID of one history in those backups."""
    seed_identity: str = ""
    """The file or the pipe with the private key, if that snapshot is encrypted."""
    keep_revisions: bool = False
    """Keep that snapshot's revisions and history, instead of a jump past all earlier revisions."""
    skip_hash_check: bool = False
    """Accept that snapshot without a checksum."""
    tls: ClusterTls = PLAIN
    """TLS between clients and nodes; off by default."""
    leader_loss: str = "fast"
    """What the death of a leader costs. `fast`: members notice its closed connection, and repeat
    lost requests. `etcd`: as in etcd, only its silence counts, and lost requests time out."""
    transport: str = "shared-memory"
    """How the log travels between nodes: `shared-memory`, or `zeromq` like all other messages."""
    tick_ms: int = 10
    heartbeat_ticks: int = 5
    election_ticks: int = 50
    backup_every_ms: int = 0
    """Time between scheduled backups; 0 = there are none."""
    backup_keep: int = 0
    """Number of scheduled backups to keep; 0 = thin out the older ones. Those from before a restore
    or a wipe do not count."""
    backup_to: str = ""
    """Directory of the scheduled backups, outside of the data directory, or `s3://BUCKET/PREFIX`."""
    backup_lag_ms: int = 0
    """How long a write may stay unsaved; 0 = 1 s for a directory, and 10 s for S3."""
    backup_encrypt_to: str = ""
    """Public keys of age or SSH, separated by commas; "" = the backups are not encrypted."""
    metrics_listen: str = ""
    """PORT on loopback, or HOST:PORT, at which the supervisor serves /metrics and /health."""

    def __post_init__(self) -> None:
        """Check all values."""
        check_types(self)
        _require(
            bool(NAME.fullmatch(self.name)), f"invalid cluster name {self.name!r}: use a-z 0-9 - _"
        )
        _require(
            1 <= self.nodes <= NODES_MAX,
            f"nodes must be 1 to {NODES_MAX}, not {self.nodes}",
            "nodes",
        )
        _require(
            self.restart_policy in get_args(RestartPolicy),
            f"invalid restart policy {self.restart_policy!r}: use never, on-failure or always",
        )
        _require(
            self.engine in get_args(EngineName),
            f"invalid engine {self.engine!r}: use {' or '.join(get_args(EngineName))}",
        )
        if self.engine == "etcd":  # it has no other way, whatever a program or a stored file says
            object.__setattr__(self, "leader_loss", "etcd")
        _require(
            self.leader_loss in get_args(LeaderLoss),
            f"invalid leader loss {self.leader_loss!r}: use {' or '.join(get_args(LeaderLoss))}",
        )
        _require(
            self.transport in get_args(Transport),
            f"invalid transport {self.transport!r}: use {' or '.join(get_args(Transport))}",
        )
        _require(
            self.engine != "etcd" or self.transport != "zeromq",
            "--transport cannot be used with --engine etcd, which has its own transport",
        )
        _require(
            self.port_base in (0, ANY_PORTS) or 1024 <= self.port_base <= 65_536 - self.nodes,
            f"--ports {self.port_base}: use 1024 to {65_536 - self.nodes} for {self.nodes} nodes",
        )
        _require(
            not (self.ephemeral and self.directory),
            "--data and --ephemeral are mutually exclusive",
        )
        _require(
            self.ephemeral or not self.unsafe_no_fsync,
            "unsafe_no_fsync requires an ephemeral cluster",
        )
        _require(
            self.first_leader in self.names,
            f"the first leader {self.first_leader!r} is not a node of the cluster",
            "first_leader",
        )
        _require(
            self.tick_ms >= 1 and self.election_ticks >= 3 * self.heartbeat_ticks >= 3,
            "the election timeout must be at least three heartbeat intervals",
        )
        self._check_reach()
        self._check_backups()
        read_metrics_listen(self.metrics_listen)
        require_text("snapshot", self.seed_path)
        require_text("--identity", self.seed_identity)
        self._check_seed_state()
        require_text("etcd", self.etcd_path)
        self.check_limits()

    def _check_reach(self) -> None:
        """Check `listen` and `advertise`. A real etcd cannot tell other machines from this one."""
        if not (self.listen or self.advertise):
            return
        wanted = set(read_listen(self.listen))
        read_advertise(self.advertise)
        _require(
            self.engine == "conclave" or self.admits_all_machines or wanted <= {CONTAINERS},
            "with --engine etcd, --listen requires --client-cert-auth or --open-to-network",
        )

    def _check_seed_state(self) -> None:
        _require(
            bool(self.seed_path) or self.seed_state == (None, None, None),
            "--at, --rev and --history require --from-snapshot",
        )
        _require(
            self.seed_at is None or self.seed_revision is None,
            "--at and --rev are mutually exclusive",
        )
        _require(self.seed_revision is None or self.seed_revision > 0, "--rev must be at least 1")

    def begins_backups(self, stored: ClusterConfig | None) -> bool:
        """Whether it has a schedule with a destination that the stored settings do not use."""
        is_known = stored and stored.backup_every_ms and stored.backup_to == self.backup_to
        return bool(self.backup_every_ms) and not is_known

    def _check_backups(self) -> None:
        require_text("--backup-to", self.backup_to)
        backups.check_schedule(self.backup_every_ms, self.backup_keep, self.backup_lag_ms)
        backups.check_location(self.backup_to, is_required=bool(self.backup_every_ms))

    @property
    def seed_state(self) -> tuple[str | None, int | None, str | None]:
        """The values of `OF_SEED_STATE`."""
        return self.seed_at, self.seed_revision, self.seed_history

    @property
    def capabilities(self) -> Capabilities:
        """What the cluster's supervisor can and may do."""
        return capabilities_in(self.target, ephemeral=self.ephemeral)

    @property
    def is_connected(self) -> bool:
        """Whether `conclave connect` has made it. A drill's target is ephemeral."""
        return bool(self.target) and not self.ephemeral

    @property
    def requires_certificates(self) -> bool:
        """Whether each client needs a certificate."""
        return self.tls.client_cert_auth or bool(self.tls.trusted_ca_file)

    @property
    def admits_all_machines(self) -> bool:
        """Whether a client's address does not matter."""
        return self.open_to_network or self.requires_certificates

    @property
    def admits_all_accounts(self) -> bool:
        """Whether the account of a client on this machine does not matter."""
        return self.share or self.admits_all_machines

    @property
    def relays_clients(self) -> bool:
        """Whether the members of the engine `etcd` are private, and clients use the relay."""
        return self.client_links or not self.admits_all_accounts

    @property
    def names(self) -> tuple[str, ...]:
        """n1 to nN."""
        return tuple(f"n{number}" for number in range(1, self.nodes + 1))

    def resized(self, nodes: int) -> ClusterConfig:
        """A copy with another number of nodes."""
        first = self.first_leader if node_number(self.first_leader) <= nodes else "n1"
        return replace(self, nodes=nodes, first_leader=first)

    def document(self) -> dict[str, Any]:
        """The settings as plain values, for JSON."""
        return asdict(self)

    @classmethod
    def from_document(cls, document: Mapping[str, Any]) -> ClusterConfig:
        """The settings from a JSON document.

        Raises:
            BadRequest: a field is unknown, or a value has the wrong type or is out of range.
        """
        if "tls" in document:
            document = {**document, "tls": ClusterTls.from_document(document["tls"])}
        known = {field.name for field in fields(cls)}
        if unknown := sorted(set(document) - known):
            from conclave.spelling import meant  # only this failure needs it

            near = ", ".join(filter(None, (meant(name, known) for name in unknown)))
            question = f"; did you mean {near}?" if near else ""
            raise BadRequest(f"unknown settings: {', '.join(unknown)}{question}")
        return cls(**document)


@dataclass(frozen=True, slots=True)
class Identity:
    """The IDs of a cluster and its members, generated when the data directory is created."""

    cluster_id: int
    members: tuple[tuple[str, int], ...]
    """(name, member ID) in node order. IDs are uint64 > 0 and never used twice."""
    changed: bool = False
    """The members are no longer the founding ones, so a node that starts for the first time
    joins."""

    @classmethod
    def draw(cls, names: tuple[str, ...]) -> Identity:
        """A new identity with random IDs."""
        return cls(_random_id(), tuple((name, _random_id()) for name in names))

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(name for name, _ in self.members)

    def member_id(self, name: str) -> int:
        """The ID of an existing node."""
        return dict(self.members)[name]

    def add(self, name: str, member_id: int) -> Identity:
        """A copy with one more member, whose ID the cluster has assigned."""
        rows = sorted([*self.members, (name, member_id)], key=lambda row: node_number(row[0]))
        return Identity(self.cluster_id, tuple(rows), changed=True)

    def remove(self, name: str) -> Identity:
        """A copy without a member."""
        rows = tuple(row for row in self.members if row[0] != name)
        return Identity(self.cluster_id, rows, changed=True)

    def free_name(self) -> str:
        """The first unused name of n1, n2, …"""
        taken = {name for name, _ in self.members}
        return next(name for number in count(1) if (name := f"n{number}") not in taken)


@dataclass(frozen=True, slots=True)
class ClusterPaths:
    """Every path of one cluster. Pure: no file is read or created."""

    data: Path
    runtime: Path
    short_data: Path | None = None
    """A short ASCII path of the data directory, valid while the supervisor runs."""
    short_sockets: Path | None = None
    """A short path of `sockets`; None = the file system supports no sockets."""

    @property
    def sockets(self) -> Path:
        """The folder where members listen for each other, and the supervisor for commands.

        It is in the data directory, because the runtime directory may be emptied while the cluster
        runs, and other shells may use another one.
        """
        return self.data / "sockets"

    @property
    def run_directory(self) -> Path:
        """The folder of the members' sockets, as the nodes get it."""
        return self.short_sockets or self.runtime

    @property
    def public_directory(self) -> Path:
        """The same folder for members that the user starts.

        Their settings outlive the supervisor. So this is a permanent path or link, if one fits into
        a socket address.
        """
        room = SOCKET_PATH_MAX - len("/0123456789abcdef.0")
        permanent = [self.sockets, self.sockets_link] if self.short_sockets else []
        fitting = (path for path in permanent if len(os.fsencode(path)) <= room)
        return next(fitting, self.run_directory)

    @property
    def sockets_link(self) -> Path:
        """A link to `sockets`, which is often shorter."""
        return self.runtime / "sockets"

    def for_members(self) -> ClusterPaths:
        """The same paths in valid UTF-8, because nodes get their configuration in UTF-8."""
        try:
            str(self.data).encode()
        except UnicodeEncodeError:
            return replace(self, data=self.short_data or self.data)
        return self

    @property
    def config(self) -> Path:
        return self.data / "cluster.json"

    @property
    def ports(self) -> Path:
        return self.data / "ports.json"

    @property
    def peer_ports(self) -> Path:
        return self.data / "peers.json"

    @property
    def lock(self) -> Path:
        return self.data / LOCK

    @property
    def events(self) -> Path:
        return self.data / "events.jsonl"

    @property
    def incidents(self) -> Path:
        return self.data / "incidents.jsonl"

    @property
    def last_seen(self) -> Path:
        return self.data / "last-seen.json"

    @property
    def repairs(self) -> Path:
        return self.data / "repairs.json"

    @property
    def snapshots(self) -> Path:
        return self.data / "snapshots"

    @property
    def dashboard(self) -> Path:
        return self.data / "dashboard.json"

    @property
    def supervisor_log(self) -> Path:
        return self.data / "supervisor.log"

    @property
    def socket(self) -> Path:
        return management_socket(self.runtime)

    @property
    def inner_socket(self) -> Path:
        """The management socket in the data directory."""
        return inner_socket(self.data)

    @property
    def pid(self) -> Path:
        return self.runtime / "pid"

    @property
    def pointer(self) -> Path:
        return self.runtime / "cluster.json"

    def folder(self, node: str) -> Path:
        """The folder of a node. Members that others run may have any name, so their folders are
        below `n0`."""
        return self.data / node if NODE_NAME.fullmatch(node) else self.data / "n0" / node

    def database(self, node: str) -> Path:
        return self.folder(node) / "db"

    def log(self, node: str) -> Path:
        return self.folder(node) / "log"

    @property
    def started(self) -> Path:
        return self.data / "started.json"

    @property
    def saved(self) -> Path:
        """States to which the cluster can be restored."""
        return self.data / "saved"

    @property
    def changes(self) -> Path:
        """Exists while a membership change is unfinished (`cluster.members.changes.change`)."""
        return self.saved / ".changes.json"

    @property
    def aside(self) -> Path:
        """The data that was set aside (`cluster.resources.aside`)."""
        return self.data / "removed"

    def removed(self, node: str, member_id: int) -> Path:
        """Where the files of a removed node are kept."""
        return self.aside / f"{node}-{member_id:016x}"


def reach_of(config: ClusterConfig) -> Reach:
    """Look up the addresses of a cluster. Raises what `find_reach` raises."""
    guards = config.engine == "conclave"
    found = find_reach(config.listen, config.advertise, config.host, guards=guards)
    return replace(found, certified=config.tls.own)


def open_to(config: ClusterConfig) -> OpenTo:
    """Which clients of other machines are served."""
    if config.engine == "conclave" and read_listen(config.listen) == (CONTAINERS,):
        return "containers"
    if config.requires_certificates:
        return "certificates"
    if config.open_to_network:
        return "anyone"
    return "users" if config.engine == "conclave" else "containers"


def paths_of(config: ClusterConfig, environment: Mapping[str, str] = os.environ) -> ClusterPaths:
    """The paths of a cluster."""
    if config.directory:
        data = Path(config.directory).absolute()
    elif config.ephemeral:
        temporary = absolute("TMPDIR", environment) or "/tmp"  # noqa: S108
        # All homes of a user share this folder, and each may have a cluster of this name.
        home = crc32(os.fsencode(data_root(environment)))
        data = Path(temporary, f"conclave-{os.getuid()}-ephemeral", f"{config.name}-{home:08x}")
    else:
        data = data_root(environment) / config.name
    return ClusterPaths(data, runtime_root(environment) / config.name)


def check_new_backups(wanted: ClusterConfig, stored: ClusterConfig | None) -> None:
    """Check the settings that the user has just chosen. A remembered directory is not touched,
    because a cluster must start while the disk of its backups is away.

    Raises:
        BadRequest: backups cannot be written with them.
    """
    if wanted.backup_encrypt_to != (stored.backup_encrypt_to if stored else ""):
        from conclave.cluster.settings.age_keys import public_keys  # few clusters need it

        public_keys(wanted.backup_encrypt_to)
    if wanted.backup_to and wanted.backup_to != (stored.backup_to if stored else ""):
        backups.check_writable(wanted.backup_to, paths_of(wanted).data)


class Fallback(NamedTuple):
    """The way back to the last settings that worked (`cluster.daemon.trial`)."""

    settings: dict[str, Any]
    """The fields that the trial has changed, with their earlier values."""
    ports: list[int]
    """The earlier client ports; empty = the same."""
    is_due: bool = False
    """The supervisor still runs, but its start has failed or was interrupted."""


def changes_back(tried: ClusterConfig, earlier: ClusterConfig) -> dict[str, Any]:
    """The earlier values of the fields that differ, except those that describe the data."""
    new = tried.document()
    return {
        name: value
        for name, value in earlier.document().items()
        if value != new[name] and name not in OF_THE_DATA
    }


def read_fallback(path: Path) -> Fallback | None:
    """The fallback in `cluster.json`; None = there is none, or `load` refuses the file."""
    try:
        return Fallback(**parse_json(read_own(path))["fallback"])
    except (OSError, ValueError, KeyError, TypeError):
        return None


def save(path: Path, config: ClusterConfig, identity: Identity) -> None:
    """Like `write`, but the file keeps its fallback."""
    write(path, config, identity, read_fallback(path))


def write(path: Path, config: ClusterConfig, identity: Identity, fallback: Fallback | None) -> None:
    """Write `cluster.json` atomically.

    Raises:
        ValueError: `load` would refuse the file, so it stays as it is.
    """
    document = {
        "format": FORMAT_VERSION,
        "config": config.document(),
        "cluster_id": f"{identity.cluster_id:x}",
        "members": {name: f"{member:x}" for name, member in identity.members},
        "changed": identity.changed,
        **({"fallback": fallback._asdict()} if fallback else {}),
    }
    if not config.target:  # its members have any names
        _identity(document, config.names)
    write_json(path, document)


def load(path: Path, *, falls_back: bool = False) -> tuple[ClusterConfig, Identity] | None:
    """Read `cluster.json`; None if the file does not exist.

    Settings on trial count only while their supervisor runs, and never with `falls_back`.

    Raises:
        Conflict: the file is damaged, cannot be read or was written by a newer release.
    """
    try:
        try:
            content, trusted = read_own(path), True
        except PermissionError:
            content, trusted = read_own(path, root_reads_all=True), False
        document = parse_json(content)
        if document["format"] > FORMAT_VERSION:
            raise Conflict(f"{path} was written by a newer release (format {document['format']})")
        settings = old_forms.stored_settings(document)
        if "fallback" in document and (falls_back or not holder(path.with_name(LOCK))):
            settings = {**settings, **Fallback(**document["fallback"]).settings}
        config = ClusterConfig.from_document(settings)
        if not trusted:  # root does not run a program that another user chose
            config = replace(config, etcd_path="")
        if config.target:
            if not trusted:  # its target file has commands
                raise PermissionError(EACCES, os.strerror(EACCES), str(path))
            return config, Identity(int(document["cluster_id"], 16), ())
        if old_forms.counts_a_node_twice(document):
            config = config.resized(len(document["members"]))
        return config, _identity(document, config.names)
    except FileNotFoundError:
        return None
    except OSError as error:
        from conclave.cluster.host.refusal import refusal  # most commands end without it

        raise refusal(error, path) from error
    except (ValueError, KeyError, TypeError, AttributeError, BadRequest) as error:
        raise Conflict(
            f"{path} is corrupt: {error}", hint=hint_without_settings(path.parent)
        ) from error


def _identity(document: Mapping[str, Any], names: tuple[str, ...]) -> Identity:
    """Read and check the IDs in a document. With an invalid one, a member would fail much later.

    Raises:
        ValueError, KeyError, TypeError, AttributeError: they are invalid.
    """
    members = tuple((name, int(text, 16)) for name, text in document["members"].items())
    cluster_id = int(document["cluster_id"], 16)
    ids = [member for _, member in members]
    changed = document.get("changed", False)
    if type(changed) is not bool:
        raise TypeError(f"invalid value for 'changed': {changed!r}")
    found = tuple(name for name, _ in members)
    good = all(map(NODE_NAME.fullmatch, found)) and len(found) == len(names)
    if not (good if changed else found == names) or len(set(ids)) != len(ids):
        raise ValueError(f"members must be {', '.join(names)}, each with an ID")
    if not all(0 < number < 1 << 64 for number in (cluster_id, *ids)):
        raise ValueError("member IDs must be between 1 and 2^64 - 1")
    return Identity(cluster_id, members, changed)


def settle(wanted: ClusterConfig, stored: ClusterConfig | None) -> ClusterConfig:
    """Combine the requested settings with the stored ones. The stored file decides which nodes
    exist.

    Raises:
        Conflict: the directory holds a cluster of another size, engine or origin.
    """
    check_new_backups(wanted, stored)
    check_new_metrics_port(wanted.metrics_listen, stored.metrics_listen if stored else "")
    if stored is None:
        return wanted
    check_beginning(wanted, stored)
    if wanted.nodes != stored.nodes:
        raise Conflict(
            f"cluster {stored.name!r} has {stored.nodes} nodes, not {wanted.nodes}",
            hint=Hint(
                command("up", n=stored.nodes),
                ", then resize it with ",
                separated(" or ", command("add"), command("remove", "NODE")),
                "; for a separate cluster, choose another name with -c",
            ),
            data={"nodes": stored.nodes, "settings": ["nodes"]},
        )
    return replace(
        wanted,
        first_leader=stored.first_leader,
        seed_digest=stored.seed_digest,
        **{name: getattr(stored, name) for name in OF_SEED_STATE},
        keep_revisions=stored.keep_revisions,
        port_base=wanted.port_base or stored.port_base,
    )


def check_beginning(wanted: ClusterConfig, stored: ClusterConfig) -> None:
    """Check that an existing cluster has the requested engine and first snapshot.

    Raises:
        Conflict: it has others.
    """
    if bool(wanted.target) != bool(stored.target):
        raise other_kind(stored)
    if wanted.engine != stored.engine:
        raise Conflict(
            f"cluster {stored.name!r} uses the engine {stored.engine}, not {wanted.engine}",
            hint=f"use another name (-c), or --engine {stored.engine}",
            data={"settings": ["engine"]},
        )
    if wanted.seed_path != stored.seed_path:
        raise Conflict(
            f"cluster {stored.name!r} already exists, and --from-snapshot applies only to new "
            "clusters",
            hint=Hint(
                "use another name (-c), or replace its data: ",
                command("snapshot.restore", wanted.seed_path or "FILE").on(stored.name),
            ),
        )


def other_kind(stored: ClusterConfig) -> Conflict:
    """The error for a local cluster with the name of an external etcd, or the reverse."""
    kind = "an external etcd" if stored.target else "a local cluster"
    return Conflict(f"{stored.name!r} is the name of {kind}", hint="use another name")


def _random_id() -> int:
    return int.from_bytes(os.urandom(8), "big") or 1

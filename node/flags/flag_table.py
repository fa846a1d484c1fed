"""All flags of etcd since 3.4: type, default, and how `conclave-etcd` treats them (`flag.Use`).

The sections are etcd's. Unsupported flags are listed with the reason. Most of them only cause a
warning, so that test fixtures work. A flag is refused if the member would differ from what the user
asked for.

Source: etcd server/etcdmain/help.go, server/embed/config.go (AddFlags).
"""

from __future__ import annotations

from conclave.duration import write_duration
from conclave.node.flags.flag import Flag, Use, ValueType
from conclave.node.options.settings import LOOPBACK, SETTINGS, EtcdSettings, flag_of

TEXT, SWITCH, COUNT, NUMBER = ValueType.TEXT, ValueType.SWITCH, ValueType.COUNT, ValueType.NUMBER
SPAN, URLS = ValueType.SPAN, ValueType.URLS
LEVELDB = "data is stored in LevelDB, and every write is synced"
ALWAYS = "always enabled"
ZEROMQ = "members use ZeroMQ, which keeps idle connections open"
FIXED = "not configurable"
ABSENT = "not supported"
NO_V2 = "the v2 API has been removed"
OTHER_BEGINNING = "list the members in --initial-cluster"


def _setting(name: str) -> Flag:
    """A flag whose type, default and description are in `node.options.settings`."""
    field = next(each for each in SETTINGS if flag_of(each) == name)
    setting, default = SETTINGS[field], getattr(EtcdSettings(), field)
    text = setting.help
    if setting.choices:
        text += f" Values: {', '.join(setting.choices)}."
    if setting.default_text:
        text += f" Default: {setting.default_text}."
    if field.endswith("_ms"):
        return Flag(name, SPAN, write_duration(default / 1_000), text)
    kind = TEXT if isinstance(default, str) else COUNT if setting.bounds[0] >= 0 else NUMBER
    return Flag(name, kind, str(default), text)


def _idle(reason: str, *flags: tuple[str, ValueType, str]) -> tuple[Flag, ...]:
    return tuple(Flag(name, kind, default, reason, Use.IDLE) for name, kind, default in flags)


def _gone(reason: str, *flags: tuple[str, ValueType, str]) -> tuple[Flag, ...]:
    return tuple(Flag(name, kind, default, reason, Use.GONE) for name, kind, default in flags)


def _refused(reason: str, *flags: tuple[str, ValueType, str]) -> tuple[Flag, ...]:
    return tuple(Flag(name, kind, default, reason, Use.REFUSED) for name, kind, default in flags)


SECTIONS: dict[str, tuple[Flag, ...]] = {
    "Member": (
        Flag("name", TEXT, "default", "Name of this member."),
        Flag("data-dir", TEXT, "", "Data directory. Default: NAME.etcd."),
        Flag("wal-dir", TEXT, "", "Where etcdutl has restored the WAL. conclave writes none."),
        Flag(
            "listen-peer-urls", URLS, "http://localhost:2380", "URLs to listen on for peer traffic."
        ),
        Flag(
            "listen-client-urls",
            URLS,
            "http://localhost:2379",
            "URLs to listen on for client traffic.",
        ),
        Flag(
            "listen-client-http-urls",
            URLS,
            "",
            "URLs to listen on for HTTP only. If set, --listen-client-urls serve only gRPC.",
        ),
        Flag("heartbeat-interval", COUNT, "100", "Heartbeat interval, in milliseconds."),
        Flag("election-timeout", COUNT, "1000", "Election timeout, in milliseconds."),
        _setting("snapshot-count"),
        _setting("quota-backend-bytes"),
        _setting("max-txn-ops"),
        _setting("max-request-bytes"),
        _setting("max-concurrent-streams"),
        _setting("grpc-keepalive-min-time"),
        _setting("grpc-keepalive-interval"),
        _setting("grpc-keepalive-timeout"),
        *_idle(
            LEVELDB,
            ("max-wals", COUNT, "5"),
            ("max-snapshots", COUNT, "5"),
            ("memory-mlock", SWITCH, "false"),
            ("backend-bbolt-freelist-type", TEXT, "map"),
            ("backend-batch-interval", SPAN, "0s"),
            ("backend-batch-limit", NUMBER, "0"),
        ),
        *_idle(ALWAYS, ("initial-election-tick-advance", SWITCH, "true")),
        Flag("enable-grpc-gateway", SWITCH, "true", "Enable the gRPC JSON gateway."),
        *_idle(
            ABSENT,
            ("socket-reuse-port", SWITCH, "false"),
            ("socket-reuse-address", SWITCH, "false"),
        ),
        *_idle("feature gates are not configurable", ("feature-gates", ValueType.GATES, "")),
        *_idle(ZEROMQ, ("raft-read-timeout", SPAN, "5s"), ("raft-write-timeout", SPAN, "5s")),
    ),
    "Clustering": (
        Flag(
            "initial-advertise-peer-urls",
            URLS,
            "http://localhost:2380",
            "Peer URLs to advertise to the rest of the cluster.",
        ),
        Flag(
            "initial-cluster",
            TEXT,
            "default=http://localhost:2380",
            "NAME=URL of every member, for bootstrapping or joining a cluster.",
        ),
        Flag(
            "initial-cluster-state",
            ValueType.STATE,
            "new",
            "Initial cluster state: 'new', or 'existing' to join a running cluster.",
        ),
        Flag(
            "initial-cluster-token",
            TEXT,
            "etcd-cluster",
            "Token that makes cluster and member IDs unique.",
        ),
        Flag(
            "advertise-client-urls",
            URLS,
            "http://localhost:2379",
            "Client URLs to advertise.",
        ),
        *_idle(
            ALWAYS,
            ("strict-reconfig-check", SWITCH, "true"),
            ("pre-vote", SWITCH, "true"),
        ),
        _setting("auto-compaction-retention"),
        _setting("auto-compaction-mode"),
        *_refused(
            OTHER_BEGINNING,
            ("discovery", TEXT, ""),
            ("discovery-token", TEXT, ""),
            ("discovery-endpoints", TEXT, ""),
            ("discovery-srv", TEXT, ""),
            ("discovery-srv-name", TEXT, ""),
        ),
        *_idle(
            ABSENT,
            ("discovery-fallback", TEXT, "exit"),
            ("discovery-proxy", TEXT, ""),
            ("discovery-dial-timeout", SPAN, "2s"),
            ("discovery-request-timeout", SPAN, "5s"),
            ("discovery-keepalive-time", SPAN, "2s"),
            ("discovery-keepalive-timeout", SPAN, "6s"),
            ("discovery-insecure-transport", SWITCH, "true"),
            ("discovery-insecure-skip-tls-verify", SWITCH, "false"),
            ("discovery-cert", TEXT, ""),
            ("discovery-key", TEXT, ""),
            ("discovery-cacert", TEXT, ""),
            ("discovery-user", TEXT, ""),
            ("discovery-password", TEXT, ""),
        ),
    ),
    "Security": (
        Flag("cert-file", TEXT, "", "Path to the TLS certificate for client connections."),
        Flag("key-file", TEXT, "", "Path to the TLS key for client connections."),
        Flag("client-cert-auth", SWITCH, "false", "Require client certificates."),
        Flag("trusted-ca-file", TEXT, "", "Path to the CA that verifies client certificates."),
        Flag("auto-tls", SWITCH, "false", "Use a generated certificate for client connections."),
        Flag(
            "cors",
            TEXT,
            LOOPBACK,
            "Comma-separated origins whose web pages may send requests; loopback means this "
            "machine's, and * allows any.",
        ),
        Flag(
            "host-whitelist",
            TEXT,
            "*",
            "Host names that HTTP clients may use without TLS; * allows any.",
        ),
        Flag("client-crl-file", TEXT, "", "Path to the client certificate revocation list."),
        Flag(
            "client-cert-allowed-cn",
            TEXT,
            "",
            "Allowed common names in client certificates; empty allows any. etcd has this setting "
            "only in its configuration file, as allowed-cn.",
        ),
        Flag(
            "client-cert-allowed-hostname",
            TEXT,
            "",
            "Allowed host names in client certificates; empty allows any.",
        ),
        Flag("cipher-suites", TEXT, "", "Comma-separated list of TLS 1.2 cipher suites."),
        Flag("tls-min-version", TEXT, "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3."),
        Flag(
            "tls-max-version",
            TEXT,
            "",
            "Maximum TLS version: TLS1.2 or TLS1.3; empty means the newest.",
        ),
        *_idle(
            ABSENT,
            ("client-cert-file", TEXT, ""),
            ("client-key-file", TEXT, ""),
            ("self-signed-cert-validity", COUNT, "1"),
        ),
        Flag("peer-cert-file", TEXT, "", "Path to the TLS certificate for peer connections."),
        Flag("peer-key-file", TEXT, "", "Path to the TLS key for peer connections."),
        Flag("peer-client-cert-auth", SWITCH, "false", "Require certificates from peers."),
        Flag(
            "peer-client-cert-file", TEXT, "", "Path to a separate certificate for dialing peers."
        ),
        Flag("peer-client-key-file", TEXT, "", "Path to the key of --peer-client-cert-file."),
        Flag("peer-trusted-ca-file", TEXT, "", "Path to the CA that verifies peer certificates."),
        Flag(
            "peer-cert-allowed-cn",
            TEXT,
            "",
            "Allowed common names in peer certificates; empty allows any.",
        ),
        Flag(
            "peer-cert-allowed-hostname",
            TEXT,
            "",
            "Allowed host names in peer certificates; empty allows any.",
        ),
        Flag(
            "peer-auto-tls",
            SWITCH,
            "false",
            "Encrypt peer connections with a generated certificate, without authentication.",
        ),
        Flag("peer-crl-file", TEXT, "", "Path to the peer certificate revocation list."),
        Flag(
            "peer-skip-client-san-verification",
            SWITCH,
            "false",
            "Accept a peer whose certificate does not name the address it connects from.",
        ),
    ),
    "Auth": (
        _setting("auth-token"),
        _setting("bcrypt-cost"),
        Flag("auth-token-ttl", COUNT, "300", "Seconds until an unused simple token expires."),
    ),
    "Profiling and Monitoring": (
        Flag("listen-metrics-urls", URLS, "", "Additional URLs for /metrics and health checks."),
        *_idle(ABSENT, ("enable-pprof", SWITCH, "false")),
        _setting("metrics"),
    ),
    "Logging": (
        Flag("log-level", TEXT, "info", "Log level: debug, info, warn, error, panic or fatal."),
        Flag(
            "log-outputs",
            TEXT,
            "default",
            "Comma-separated log targets: stderr, stdout or file paths.",
        ),
        Flag("log-format", TEXT, "json", "Log format: json or console."),
        Flag("logger", TEXT, "zap", "Only zap is supported."),
        *_idle(
            ABSENT,
            ("enable-log-rotation", SWITCH, "false"),
            ("log-rotation-config-json", TEXT, ""),
            ("warning-unary-request-duration", SPAN, "300ms"),
        ),
    ),
    "Distributed tracing": _idle(
        ABSENT,
        ("enable-distributed-tracing", SWITCH, "false"),
        ("distributed-tracing-address", TEXT, "localhost:4317"),
        ("distributed-tracing-service-name", TEXT, "etcd"),
        ("distributed-tracing-instance-id", TEXT, ""),
        ("distributed-tracing-sampling-rate", NUMBER, "0"),
    ),
    "Features": (
        Flag(
            "corrupt-check-time",
            SPAN,
            "0s",
            "Interval between corruption checks; 0s means 1 minute.",
        ),
        _setting("watch-progress-notify-interval"),
        Flag(
            "snapshot-catchup-entries",
            COUNT,
            "5000",
            "Number of log entries to keep for slow followers.",
        ),
        *_idle(ALWAYS, ("compact-hash-check-time", SPAN, "1m0s")),
        *_idle(
            LEVELDB,
            ("compaction-batch-limit", NUMBER, "1000"),
            ("compaction-sleep-interval", SPAN, "0s"),
            ("bootstrap-defrag-threshold-megabytes", COUNT, "0"),
        ),
        *_idle(
            FIXED,
            ("warning-apply-duration", SPAN, "100ms"),
            ("max-learners", NUMBER, "1"),
            ("downgrade-check-time", SPAN, "5s"),
        ),
    ),
    "Unsafe feature": (
        *_idle(LEVELDB, ("unsafe-no-fsync", SWITCH, "false")),
        Flag(
            "force-new-cluster",
            SWITCH,
            "false",
            "Start as the only member of a cluster, with this member's data.",
        ),
    ),
    "Program": (
        Flag("version", SWITCH, "false", "Print the version."),
        Flag(
            "config-file",
            TEXT,
            "",
            "Path to a YAML configuration file. If set, all other flags are ignored.",
        ),
    ),
    "Removed from etcd": (
        *_gone(
            "corruption checks are always enabled",
            ("experimental-initial-corrupt-check", SWITCH, "false"),
            ("experimental-compact-hash-check-enabled", SWITCH, "false"),
        ),
        *_gone(
            "leases are always checkpointed",
            ("experimental-enable-lease-checkpoint", SWITCH, "false"),
            ("experimental-enable-lease-checkpoint-persist", SWITCH, "false"),
        ),
        *_gone(
            "a member keeps serving during defragmentation",
            ("experimental-stop-grpc-service-on-defrag", SWITCH, "false"),
        ),
        *_gone(LEVELDB, ("experimental-txn-mode-write-with-shared-buffer", SWITCH, "true")),
        *_gone(
            NO_V2,
            ("enable-v2", SWITCH, "false"),
            ("experimental-enable-v2v3", TEXT, ""),
            ("v2-deprecation", TEXT, "write-only"),
            ("proxy-failure-wait", COUNT, "5000"),
            ("proxy-refresh-interval", COUNT, "30000"),
            ("proxy-dial-timeout", COUNT, "1000"),
            ("proxy-write-timeout", COUNT, "5000"),
            ("proxy-read-timeout", COUNT, "0"),
        ),
        *_refused(NO_V2, ("proxy", TEXT, "off")),
        *_gone("use --log-level", ("debug", SWITCH, "false"), ("log-package-levels", TEXT, "")),
        *_gone(
            "all members run the same version",
            ("next-cluster-version-compatible", SWITCH, "false"),
        ),
        *_gone(
            "etcd ignores it as well",
            *(
                (name, ValueType.LOOSE, "")
                for name in (
                    "cluster-active-size",
                    "cluster-remove-delay",
                    "cluster-sync-interval",
                    "config",
                    "force",
                    "max-result-buffer",
                    "max-retry-attempts",
                    "peer-heartbeat-interval",
                    "peer-election-timeout",
                    "retry-interval",
                    "snapshot",
                    "v",
                    "vv",
                )
            ),
        ),
    ),
}
FLAGS = {flag.name: flag for flags in SECTIONS.values() for flag in flags}


NOTES = {
    Use.SERVED: "",
    Use.IDLE: "Has no effect: ",
    Use.GONE: "Has no effect: ",
    Use.REFUSED: "Not supported: ",
}


def help_lines() -> list[str]:
    """Return the output of `--help`, in etcd's layout."""
    lines: list[str] = []
    for section, flags in SECTIONS.items():
        lines += ["", f"{section}:"]
        for flag in flags:
            lines.append(f"  --{flag.name} '{flag.default}'")
            lines.append(f"    {NOTES[flag.use]}{flag.help}")
    return lines


USAGE = """Usage:

  conclave-etcd [flags]
    Start one member, configured by etcd's flags and ETCD_* environment variables.

  conclave-etcd convert --data-dir DIRECTORY --to NEW-DIRECTORY
    Copy the data of a stopped etcd for conclave-etcd.

  conclave-etcd --version
    Show the etcd version that conclave implements.

  conclave-etcd -h | --help
    Show this help.
"""

"""The settings that etcd has as flags. Each one is declared here, and only here.

    --quota-backend-bytes    an option of `conclave up`, and a flag of `conclave-etcd` and etcd
    quota_backend_bytes      a field of `ClusterConfig`, cluster.json and `node.config.Limits`

A field is the flag with underscores. Sizes are bytes. Durations are whole milliseconds, and their
fields end in `_ms`. Defaults are etcd's unless a docstring says otherwise.

Imports only the standard library, because the command line loads it at startup.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any

from conclave.node.options.retention_text import parse_retention

BYTES_MAX = 1 << 60
ANY_STREAMS = (1 << 32) - 1
"""etcd's value for "no limit"."""
DAYS_MS = 24 * 3_600_000
LOOPBACK = "loopback"
"""An item of `cors` that stands for the web pages of this machine."""


@dataclass(frozen=True, slots=True)
class Setting:
    """What options, flags and checks need to know about a field."""

    help: str
    bounds: tuple[int, int] = (0, 0)
    """Smallest and largest number."""
    may_be_off: bool = False
    """0 is valid too, and means never."""
    choices: tuple[str, ...] = ()
    """All values of a text; () = any."""
    metavar: str = ""
    """What `--help` calls the value, unless it follows from the name."""
    default_text: str = ""
    """The default in words, if its value does not explain itself."""


def _setting(default: int | str, help: str, **details: Any) -> Any:  # noqa: A002
    return field(default=default, metadata={"setting": Setting(help, **details)})


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdSettings:
    """The same for all members of a cluster."""

    quota_backend_bytes: int = _setting(
        0, "Maximum database size; -1 = no limit.", bounds=(-1, BYTES_MAX), default_text="2GiB"
    )
    """Disk space for a node's state; 0 = 2 GiB, negative = no limit."""
    auto_compaction_mode: str = _setting(
        "periodic", "Retain history by time or by revision count.", choices=("periodic", "revision")
    )
    auto_compaction_retention: str = _setting(
        "0",
        "History to keep: a duration such as 30m, or a number of hours. With "
        "--auto-compaction-mode revision, a number of revisions.",
        metavar="TIME|N",
        default_text="all",
    )
    """History to keep: hours (`1`), a duration (`30m`) or a number of revisions; 0 = all."""
    lease_checkpoint_interval_ms: int = _setting(
        300_000,
        "Interval between lease checkpoints; 0 = off.",
        bounds=(1_000, 365 * DAYS_MS),
        may_be_off=True,
    )
    """How often the remaining time of long leases is stored, so that a new leader does not restart
    them with their full TTL; 0 = never, which is etcd's default."""
    max_request_bytes: int = _setting(1_572_864, "Maximum request size.", bounds=(1_024, 15 << 20))
    # Counted with etcd's envelope. The store can write at most 15 MiB at once.
    max_txn_ops: int = _setting(128, "Maximum operations per transaction.", bounds=(1, 100_000))
    max_concurrent_streams: int = _setting(
        ANY_STREAMS,
        "Maximum concurrent streams per client.",
        bounds=(1, ANY_STREAMS),
        default_text="no limit",
    )
    """Calls that may be open on one connection."""
    grpc_keepalive_min_time_ms: int = _setting(
        5_000, "Minimum interval between client pings.", bounds=(1, DAYS_MS)
    )
    grpc_keepalive_interval_ms: int = _setting(
        7_200_000, "Ping a client after this much idle time.", bounds=(1_000, 365 * DAYS_MS)
    )
    grpc_keepalive_timeout_ms: int = _setting(
        20_000, "Close the connection if a ping takes this long.", bounds=(1_000, DAYS_MS)
    )
    watch_progress_notify_interval_ms: int = _setting(
        600_000, "Interval between watch progress notifications.", bounds=(100, DAYS_MS)
    )
    snapshot_count: int = _setting(
        10_000, "Most entries to keep in the Raft log.", bounds=(10, 10_000_000)
    )
    """Log entries kept behind the applied index. When there are more, half of them are removed."""
    auth_token: str = _setting(
        "simple", "Token type: simple, or jwt,sign-method=…,priv-key=FILE.", metavar="KIND"
    )
    """`simple`, or `jwt` with comma-separated settings."""
    auth_token_ttl_ms: int = _setting(
        300_000, "Lifetime of an unused simple token.", bounds=(1_000, 365 * DAYS_MS)
    )
    bcrypt_cost: int = _setting(10, "Bcrypt cost for hashing passwords.", bounds=(4, 31))
    metrics: str = _setting(
        "basic", "Metrics detail; extensive adds gRPC latency.", choices=("basic", "extensive")
    )
    cors: str = _setting("*", "Comma-separated origins allowed by CORS.", metavar="ORIGINS")
    """Comma-separated origins whose web pages may read answers over HTTP; * = all."""
    corrupt_check_time_ms: int = _setting(
        60_000,
        "Interval between corruption checks; 0 = off.",
        bounds=(1_000, 365 * DAYS_MS),
        may_be_off=True,
    )
    """How often the members compare their whole states; 0 = only if a member asks for it, which is
    etcd's default."""

    def retention(self) -> float:
        """`auto_compaction_retention` in seconds or revisions, depending on the mode.

        Raises:
            ValueError: the value is neither.
        """
        return parse_retention(self.auto_compaction_mode, self.auto_compaction_retention)


SETTINGS: Mapping[str, Setting] = {
    each.name: each.metadata["setting"] for each in fields(EtcdSettings)
}
"""Field → what is known about it."""


def flag_of(name: str) -> str:
    """The flag of a field: `corrupt-check-time` for `corrupt_check_time_ms`."""
    return name.removesuffix("_ms").replace("_", "-")


def items_of(text: str) -> tuple[str, ...]:
    """The items of a comma-separated list."""
    return tuple(filter(None, map(str.strip, text.split(","))))

"""Says how each setting can change while the cluster runs (`conclave up --rolling`). Pure.

A setting may differ between members only if it does not change the result of applying a log entry.
The quota and the request limits are checked before a request enters the log. etcd checks its quota
again when it applies a write, but the write is applied anyway (server/etcdserver/apply/quota.go).
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from conclave.cluster.model.errors import Conflict
from conclave.cluster.model.hints import Hint, again, command, either, then
from conclave.cluster.settings.config import ClusterConfig

AFTER_DOWN: Final = then(command("down"), again())


class Way(Enum):
    RESTART = auto()
    """Nodes read it when they start, and may have different values."""
    AT_ONCE = auto()
    """Only the supervisor reads it."""


class Refused(NamedTuple):
    """A change that a running cluster cannot make."""

    reason: str
    hint: Hint | str = AFTER_DOWN


OTHER_CLUSTER: Final = "use another name (-c)"
OF_CREATION: Final = Refused("it applies only when a cluster is created", OTHER_CLUSTER)
OF_ADDRESSES: Final = Refused("the supervisor sets up the clients' addresses when it starts")

WAYS: Final[Mapping[str, Way | Refused]] = {
    "engine": Refused("the engines have different protocols and files", OTHER_CLUSTER),
    "nodes": Refused(
        "that is a membership change", either(command("add"), command("remove", "NODE"))
    ),
    "name": OF_CREATION,
    "target": OF_CREATION,
    "directory": OF_CREATION,
    "ephemeral": OF_CREATION,
    "unsafe_no_fsync": OF_CREATION,
    "first_leader": OF_CREATION._replace(hint=command("transfer", "NODE")),
    "seed_path": OF_CREATION._replace(hint=command("snapshot.restore", "FILE")),
    "seed_digest": OF_CREATION,
    "seed_at": OF_CREATION,
    "seed_revision": OF_CREATION,
    "seed_history": OF_CREATION,
    "seed_identity": OF_CREATION,
    "keep_revisions": OF_CREATION,
    "skip_hash_check": OF_CREATION,
    "tls": Refused("a client has the same TLS settings for all members"),
    "auth_token": Refused("members would reject each other's tokens"),
    "host": OF_ADDRESSES,
    "port_base": OF_ADDRESSES,
    "listen": OF_ADDRESSES,
    "advertise": OF_ADDRESSES,
    "share": OF_ADDRESSES,
    "open_to_network": OF_ADDRESSES,
    "client_links": OF_ADDRESSES,
    "restart_policy": Way.AT_ONCE,
    "auto_repair": Way.AT_ONCE,
    "backup_every_ms": Way.AT_ONCE,
    "backup_keep": Way.AT_ONCE,
    "backup_to": Way.AT_ONCE,
    "backup_lag_ms": Way.AT_ONCE,
    "backup_encrypt_to": Way.AT_ONCE,
    "metrics_listen": Way.AT_ONCE,
    "quota_backend_bytes": Way.RESTART,
    "auto_compaction_mode": Way.RESTART,
    "auto_compaction_retention": Way.RESTART,
    "lease_checkpoint_interval_ms": Way.RESTART,
    "max_request_bytes": Way.RESTART,
    "max_txn_ops": Way.RESTART,
    "max_concurrent_streams": Way.RESTART,
    "grpc_keepalive_min_time_ms": Way.RESTART,
    "grpc_keepalive_interval_ms": Way.RESTART,
    "grpc_keepalive_timeout_ms": Way.RESTART,
    "watch_progress_notify_interval_ms": Way.RESTART,
    "snapshot_count": Way.RESTART,
    "auth_token_ttl_ms": Way.RESTART,
    "bcrypt_cost": Way.RESTART,  # the log has the hash, not the password
    "metrics": Way.RESTART,
    "cors": Way.RESTART,
    "corrupt_check_time_ms": Way.RESTART,
    "transport": Way.RESTART,  # a link uses ZeroMQ unless both ends have shared memory
    "leader_loss": Way.RESTART,
    "etcd_path": Way.RESTART,  # the engine compares the releases
    # `_refusal_of_values` limits these:
    "tick_ms": Way.RESTART,
    "heartbeat_ticks": Way.RESTART,
    "election_ticks": Way.RESTART,
}
"""Every field of `ClusterConfig`. Of several refusals, the first one is reported."""
OPTIONS: Final = {
    "port_base": "ports",
    "etcd_path": "etcd",
    "seed_path": "from-snapshot",
    "seed_at": "at",
    "seed_revision": "rev",
    "seed_history": "history",
    "seed_identity": "identity",
    "first_leader": "leader",
    "heartbeat_ticks": "heartbeat-interval",
    "election_ticks": "election-timeout",
}
"""The fields whose option of `conclave up` has another name."""


def option_of(field: str) -> str:
    """The name of a field in messages: its option, without the dashes."""
    return OPTIONS.get(field) or field.removesuffix("_ms").replace("_", "-")


def differences(old: ClusterConfig, new: ClusterConfig) -> dict[str, Any]:
    """The fields that differ, with their new values as in `cluster.json`."""
    before = old.document()
    return {name: value for name, value in new.document().items() if value != before[name]}


def needs_restart(old: ClusterConfig, new: ClusterConfig) -> bool:
    """Whether a node that has started with `old` must restart to have `new`."""
    return any(WAYS[name] is Way.RESTART for name in differences(old, new))


def refusal(old: ClusterConfig, new: ClusterConfig) -> Conflict | None:
    """Why a running cluster cannot make a change; None = it can."""
    changed = differences(old, new)
    ways = [(name, way) for name, way in WAYS.items() if name in changed]
    for name, way in ways:
        if refused := way if isinstance(way, Refused) else _refusal_of_values(name, old, new):
            return Conflict(
                f"{option_of(name)} cannot change while the cluster runs: {refused.reason}",
                hint=refused.hint,
                data={"setting": name},
            )
    return None


def _refusal_of_values(name: str, *both: ClusterConfig) -> Refused | None:
    if name in ("tick_ms", "heartbeat_ticks", "election_ticks"):
        # An idle leader waits for up to 2/5 of its own election timeout between two heartbeats.
        short_ms, long_ms = sorted(each.tick_ms * each.election_ticks for each in both)
        heartbeat_ms = max(each.tick_ms * each.heartbeat_ticks for each in both)
        if long_ms > 2 * short_ms or 3 * heartbeat_ms > short_ms:
            return Refused(
                f"members with an election timeout of {short_ms} ms could miss the heartbeats of "
                "the others",
                "use several steps, each of which at most doubles or halves the election timeout, "
                "and keeps it above three of the old and the new heartbeat intervals",
            )
    return None

"""Builds the command line of an etcd from the cluster's configuration. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.settings.engine_defaults import chosen_limits
from conclave.node.flags.values import ELECTION_MS_MAX
from conclave.node.options.settings import flag_of
from conclave.transport.tls import ServerFiles

SECONDS = frozenset({"auth_token_ttl_ms"})
"""Flags of etcd that are a plain number of seconds. Other durations have a unit."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberAddress:
    """The files and addresses of one member."""

    name: str
    data: str
    client_url: str
    """Where clients connect."""
    client_listener: str
    """Where it listens for clients: URLs separated by commas, or a socket behind the relay."""
    peer_url: str
    """Where the other members connect."""
    peer_socket: str
    """Where it listens for them, relative to its working directory. It has the form host:port,
    because etcd accepts no other name."""


def command_line(
    binary: str,
    config: ClusterConfig,
    place: MemberAddress,
    peers: Mapping[str, str],
    *,
    token: str,
    joins: bool,
    tls: ServerFiles | None,
    known: Collection[str],
) -> list[str]:
    """The command line, program first.

    Args:
        peers: peer URLs of all members, by name.
        token: distinguishes this cluster from others on the host.
        joins: the member joins an existing cluster. Ignored once it has data.
        known: as for `chosen_flags`.
    """
    flags = {
        "name": place.name,
        "data-dir": place.data,
        "listen-client-urls": place.client_listener,
        "advertise-client-urls": place.client_url,
        "listen-peer-urls": f"unix://{place.peer_socket}",
        "initial-advertise-peer-urls": place.peer_url,
        "initial-cluster": ",".join(f"{name}={url}" for name, url in peers.items()),
        "initial-cluster-state": "existing" if joins else "new",
        "initial-cluster-token": token,
        "heartbeat-interval": str(config.tick_ms * config.heartbeat_ticks),
        "election-timeout": str(config.tick_ms * config.election_ticks),
        # The supervisor holds the client ports, so that no program takes the port of a dead member.
        "socket-reuse-port": "true",
        "log-outputs": "stderr",
        **({"unsafe-no-fsync": "true"} if config.unsafe_no_fsync else {}),
        **_tls_flags(tls),
        **chosen_flags(config, known),
    }
    return [binary, *(f"--{name}={value}" for name, value in flags.items())]


def chosen_flags(config: ClusterConfig, known: Collection[str]) -> dict[str, str]:
    """Flags and values for the settings that differ from etcd's defaults.

    Args:
        known: the flags of this release (`binary.flags_of`).

    Raises:
        BadRequest: this release does not support one of them.
    """
    chosen = {}
    for name in chosen_limits(config):
        if name == "cors" and config.relays_clients and not config.tls.on:
            continue  # the relay checks pages, and etcd's list cannot name those of loopback
        flag = next((f for f in (flag_of(name), f"experimental-{flag_of(name)}") if f in known), "")
        if not flag:
            raise BadRequest(
                f"this etcd does not support --{flag_of(name)}",
                hint=Hint("remove the setting, or use another etcd: ", command("up", etcd="PATH")),
                data={"settings": ["etcd_path"]},
            )
        chosen[flag] = _text(name, getattr(config, name))
    return chosen


def check_timeouts(config: ClusterConfig) -> None:
    """Check the rules that etcd has beyond conclave's (server/embed/config.go, Validate).

    Raises:
        BadRequest: etcd would not start.
    """
    election_ms = config.tick_ms * config.election_ticks
    if config.election_ticks < 5 * config.heartbeat_ticks or election_ms > ELECTION_MS_MAX:
        raise BadRequest(
            f"etcd requires an election timeout between five heartbeat intervals and "
            f"{ELECTION_MS_MAX} ms, not {election_ms} ms"
        )


def _text(name: str, value: object) -> str:
    if name in SECONDS and isinstance(value, int):
        return str(value // 1_000)
    return f"{value}ms" if name.endswith("_ms") else str(value)


def _tls_flags(tls: ServerFiles | None) -> dict[str, str]:
    if tls is None:
        return {}
    flags = {"cert-file": tls.cert_file, "key-file": tls.key_file}
    if tls.trusted_ca_file:
        flags |= {"trusted-ca-file": tls.trusted_ca_file, "client-cert-auth": "true"}
    return flags

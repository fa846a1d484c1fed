"""All options of `conclave up`, and the `ClusterConfig` that they describe."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any, get_args

import click

from conclave.cluster.client.launch import with_absolute_directory
from conclave.cluster.client.stored import stored_cluster
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import command
from conclave.cluster.model.moment import pinned
from conclave.cluster.model.state import RestartPolicy
from conclave.cluster.settings.config import (
    ANY_PORTS,
    OF_SEED_STATE,
    ClusterConfig,
    EngineName,
    LeaderLoss,
    Transport,
    check_new_backups,
    other_kind,
)
from conclave.cluster.settings.engine_defaults import default_config, leader_loss_settings
from conclave.tools.settings.click_types import FILE, KEY_FILE, PathType, SnapshotPath, duration
from conclave.tools.settings.cluster_options.backups import (
    backup_options,
    chosen_backups,
)
from conclave.tools.settings.cluster_options.limits import (
    chosen_settings,
    chosen_ticks,
    limit_options,
)
from conclave.tools.settings.cluster_options.metrics import metrics_option
from conclave.tools.settings.cluster_options.repair import repair_option
from conclave.tools.settings.cluster_options.tls import chosen_tls, tls_options

DEFAULT_ENGINE = "conclave"
SIZES = ("size", "nodes")
OF_MEMBERS = (*SIZES, "first_leader")
DIRECTORY = PathType(file_okay=False, resolve_path=True)
OPTION_SECTIONS = {
    "Engine": ("engine", "etcd", "client-links", "transport", "metrics"),
    "Elections and restarts": (
        *("leader", "leader-loss", "heartbeat-interval", "election-timeout", "restart-policy"),
        "auto-repair",
    ),
    "Network access": ("share", "listen", "advertise", "open-to-network", "cors"),
    "TLS and authentication": (
        *("tls", "client-cert-auth", "cert-file", "key-file", "trusted-ca-file"),
        *("client-cert-file", "client-key-file", "auth-token", "auth-token-ttl", "bcrypt-cost"),
    ),
    "Storage": (
        *("quota-backend-bytes", "auto-compaction-mode", "auto-compaction-retention"),
        *("snapshot-count", "lease-checkpoint-interval", "corrupt-check-time"),
    ),
    "Backups": ("backup-every", "backup-keep", "backup-to", "backup-lag", "backup-encrypt-to"),
    "Monitoring": ("metrics-listen",),
    "Requests and connections": (
        *("max-request-bytes", "max-txn-ops", "max-concurrent-streams"),
        *("grpc-keepalive-min-time", "grpc-keepalive-interval", "grpc-keepalive-timeout"),
        "watch-progress-notify-interval",
    ),
}
"""Headings of `--help`. The most used options are in no section, so they come first."""


def up_options() -> list[click.Parameter]:
    """New instances of the options."""
    return [
        click.Argument(["size"], metavar="[N]", type=click.IntRange(1), required=False),
        click.Option(
            ["-n", "--nodes"], type=click.IntRange(1), help="Number of nodes.  [default: 3]"
        ),
        click.Option(
            ["--engine"],
            type=click.Choice(get_args(EngineName)),
            help="Server to run on each node: conclave's built-in server, or the etcd binary.",
        ),
        click.Option(
            ["--etcd", "etcd_path"],
            metavar="PATH",
            type=FILE,
            help="Path to the etcd binary, for --engine etcd.  [default: $CONCLAVE_ETCD, or etcd "
            "3.5.6 or later on PATH]",
        ),
        click.Option(
            ["--client-links/--no-client-links"],
            default=None,
            help="With --engine etcd, keep the relay that injects faults between clients and nodes "
            "despite --share, --open-to-network or client certificates.",
        ),
        click.Option(
            ["-a", "--attach"],
            is_flag=True,
            help="Stay in the foreground and print events. Ctrl-C stops the cluster.",
        ),
        click.Option(["--data"], type=DIRECTORY, help="Data directory."),
        click.Option(
            ["--ephemeral"],
            is_flag=True,
            default=None,
            help="Delete the data when the cluster stops.",
        ),
        click.Option(
            ["--timeout"],
            type=duration,
            help="Maximum time to wait for the cluster to become ready.  "
            "[default: 30s without progress]",
        ),
        click.Option(
            ["--retain"],
            is_flag=True,
            help="Keep the nodes running if the cluster does not become ready.",
        ),
        click.Option(
            ["--ports"],
            metavar="auto|BASE",
            help="First port number for the nodes, or `auto` to pick free ports.",
        ),
        click.Option(
            ["--share/--no-share"],
            default=None,
            help="Allow all accounts of this machine to read and write without authentication.  "
            "[default: only you and root]",
        ),
        click.Option(
            ["--listen"],
            metavar="ADDRESS",
            multiple=True,
            help="Additional address to listen on for clients: a local address, 0.0.0.0 for all "
            "interfaces, or `containers`.",
        ),
        click.Option(
            ["--advertise"],
            metavar="HOST[:PORT]",
            help="Address to advertise to remote clients.  [default: the first --listen]",
        ),
        click.Option(
            ["--open-to-network/--no-open-to-network"],
            default=None,
            help="Allow all accounts and other machines to read and write without authentication.",
        ),
        click.Option(
            ["--restart-policy"],
            type=click.Choice(get_args(RestartPolicy)),
            help="When to restart nodes that exit.",
        ),
        repair_option(),
        click.Option(
            ["--leader", "first_leader"],
            metavar="NODE",
            help="Node to elect as the initial leader.",
        ),
        click.Option(
            ["--leader-loss"],
            type=click.Choice(get_args(LeaderLoss)),
            help="How soon a failed leader is replaced: `fast`, or `etcd` for 1 to 2 s as in "
            "etcd.  [default: fast]",
        ),
        click.Option(
            ["--transport"],
            type=click.Choice(get_args(Transport)),
            help="Transport for log replication.  [default: shared-memory]",
        ),
        click.Option(
            ["--from-snapshot", "seed_path"],
            metavar="FILE",
            type=SnapshotPath(exists=True, resolve_path=True),
            help="Initialize the data from an etcd snapshot, as for `snapshot restore`, or from "
            "the newest state in a "
            "directory or an S3 URL with scheduled backups. The revision jumps past those of any "
            "earlier cluster, so that its clients list again.",
        ),
        click.Option(
            ["--at", "seed_at"],
            metavar="TIME",
            help="With --from-snapshot, the state at this time, as for `snapshot restore`.",
        ),
        click.Option(
            ["--rev", "seed_revision"],
            metavar="N",
            type=click.IntRange(1, 2**63 - 1),
            help="With --from-snapshot, the state at this revision.",
        ),
        click.Option(
            ["--history", "seed_history"],
            metavar="ID",
            help="With --from-snapshot, this history of the backups, which `snapshot ls` lists.",
        ),
        click.Option(
            ["--identity", "seed_identity"],
            metavar="FILE",
            type=KEY_FILE,
            help="With --from-snapshot, the private key for encrypted backups. It may be a "
            "pipe, or `-`.",
        ),
        click.Option(
            ["--keep-revisions"],
            is_flag=True,
            default=None,
            help="With --from-snapshot, keep its revisions and history, for a copy.",
        ),
        click.Option(
            ["--skip-hash-check"],
            is_flag=True,
            default=None,
            help="With --from-snapshot, accept a file without a checksum.",
        ),
        *backup_options(),
        metrics_option(),
        *tls_options(),
        *limit_options(),
    ]


def config_from(name: str, arguments: list[str]) -> ClusterConfig:
    """The cluster that `conclave up -c NAME ARGUMENTS` would start.

    Raises:
        BadRequest: `up` would refuse the arguments.
    """
    parser = click.Command("up", params=up_options(), add_help_option=False)
    try:
        return cluster_config(name, parser.make_context("up", arguments).params)
    except click.UsageError as error:
        raise BadRequest(error.format_message(), hint=command("up", help=True)) from error


def cluster_config(
    name: str,
    options: Mapping[str, Any],
    *,
    usual_leader_loss: str = "fast",
    preset: Collection[str] = (),
) -> ClusterConfig:
    """The stored settings of a cluster, or the defaults, changed by the options that were typed.

    Args:
        usual_leader_loss: the default of `--leader-loss` for a new cluster. A real etcd ignores it.
        preset: the options that come from the environment or a settings file. Those about the
            members apply only until the members have changed.

    Raises:
        click.UsageError: a value is wrong.
        BadRequest: the options contradict each other.
    """
    place: dict[str, Any] = {
        "directory": options["data"] or "",
        "ephemeral": bool(options["ephemeral"]),
    }
    config = with_absolute_directory(ClusterConfig(name=name, **place))
    stored, identity = stored_cluster(config) or (None, None)
    if stored is not None and stored.target:
        raise other_kind(stored)
    outdated = {*OF_MEMBERS} if identity is not None and identity.changed else set()
    if any(options[key] is not None and key not in preset for key in SIZES):
        outdated |= {*SIZES}
    options = {**options, **dict.fromkeys(outdated.intersection(preset))}
    given = {
        "nodes": size_of(options),
        "directory": options["data"],
        "ephemeral": options["ephemeral"],
        "port_base": port_base(options["ports"]),
        "listen": ",".join(options["listen"]) if options["listen"] else None,
        "advertise": options["advertise"],
        "share": options["share"],
        "open_to_network": options["open_to_network"],
        "restart_policy": options["restart_policy"],
        "auto_repair": options["auto_repair"],
        "first_leader": options["first_leader"],
        "transport": options["transport"],
        "seed_path": options["seed_path"],
        "seed_identity": options["seed_identity"],
        "keep_revisions": options["keep_revisions"] or None,
        "skip_hash_check": options["skip_hash_check"] or None,
        "etcd_path": options["etcd_path"],
        "metrics_listen": options["metrics_listen"],
        "client_links": options["client_links"],
    }
    chosen = {key: value for key, value in given.items() if value is not None}
    chosen |= chosen_settings(options)
    engine = options["engine"] or (stored.engine if stored is not None else DEFAULT_ENGINE)
    if stored is None or stored.engine != engine:
        # The supervisor refuses another engine for stored data.
        stored = default_config(name, engine, None if engine == "etcd" else usual_leader_loss)
    base = replace(
        stored,
        name=name,
        directory=config.directory,
        ephemeral=config.ephemeral,
        unsafe_no_fsync=stored.unsafe_no_fsync and config.ephemeral,
    )
    if options["leader_loss"] not in (None, base.leader_loss):
        chosen |= leader_loss_settings(engine, options["leader_loss"])
    chosen |= chosen_ticks(options, base.tick_ms)
    chosen |= chosen_backups(options, base)
    chosen |= chosen_seed_state(options, preset)
    wanted = replace(base, tls=chosen_tls(options, base.tls), **chosen)
    of_seed = {"keep_revisions", "skip_hash_check", "seed_identity"}
    if not wanted.seed_path and of_seed & (chosen.keys() - preset):
        text = "--identity, --keep-revisions and --skip-hash-check require --from-snapshot"
        raise click.UsageError(text)
    check_new_backups(wanted, base)
    return wanted


def chosen_seed_state(options: Mapping[str, Any], preset: Collection[str]) -> dict[str, Any]:
    """The fields of `OF_SEED_STATE`. They replace the stored ones together, or not at all."""
    state = {name: options[name] for name in OF_SEED_STATE}
    typed = {name for name, value in state.items() if value is not None and name not in preset}
    if not (typed or options["seed_path"]):
        return {}
    if typed & (moment := {"seed_at", "seed_revision"}):  # either replaces a preset of the other
        state |= dict.fromkeys(moment - typed)
    return state | ({} if state["seed_at"] is None else {"seed_at": pinned(state["seed_at"])})


def size_of(options: Mapping[str, Any]) -> int | None:
    """The number of nodes: `up 5` and `up -n 5` mean the same."""
    size, nodes = options["size"], options["nodes"]
    if size is not None and nodes is not None and size != nodes:
        raise click.UsageError(f"conflicting node counts: {size} and -n {nodes}")
    chosen = size if size is not None else nodes
    return None if chosen is None else int(chosen)


def port_base(text: str | None) -> int | None:
    """The first port; ANY_PORTS for `auto`.

    Raises:
        click.BadParameter: neither `auto` nor a port.
    """
    if text is None or text == "auto":
        return None if text is None else ANY_PORTS
    if text.isdecimal() and 1024 <= int(text) <= 65_535:
        return int(text)
    raise click.BadParameter(
        f"{text!r} must be 'auto' or a port from 1024 to 65535", param_hint="--ports"
    )

"""`conclave up`: start a cluster. Its options are in `tools.settings.cluster_options`."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any, cast

import click
from click.core import ParameterSource

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe, stored_capabilities
from conclave.cluster.directories.missing import location_warnings
from conclave.cluster.host import exit_message, systemd
from conclave.cluster.model.backup import BackupState
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import NOSPACE, Hint, again, command, either
from conclave.cluster.settings.age_keys import identity_in_hint
from conclave.cluster.settings.config import OF_BACKUPS, ClusterConfig, load, paths_of
from conclave.progress import also_listening
from conclave.tools.cli.framework.chosen_cluster import created_name
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.launch_progress import Launch, launch_cluster, ready_lines, up_document
from conclave.tools.cli.options.setting_sources import naming_sources, preset_options
from conclave.tools.cli.options.tls_options import warn_about_byte_order_marks
from conclave.tools.cli.reconfigure import changed_lines, check_rolling, reconfigure
from conclave.tools.settings.click_types import means_latest
from conclave.tools.settings.cluster_options.backups import backup_arguments
from conclave.tools.settings.cluster_options.config import (
    OPTION_SECTIONS,
    cluster_config,
    up_options,
)
from conclave.tools.terminal.view.backup_view import state_text
from conclave.tools.terminal.view.health_view import alarm_hint

ROLLING = click.Option(
    ["--rolling"],
    is_flag=True,
    help="If the cluster is running, apply the options by restarting one node at a time.",
)


@click.command("up", cls=Command, params=[*up_options(), ROLLING], sections=OPTION_SECTIONS)
@click.pass_context
def up_command(ctx: click.Context, /, **options: Any) -> None:
    """Start a cluster of N nodes, and wait until its leader has committed a write.

    If the cluster is already running with the same settings, this command does nothing.
    Other settings need --rolling. For the name of an external etcd, it only connects again.
    """
    session = ctx.ensure_object(Session)
    notify_socket = os.environ.pop(systemd.NOTIFY_SOCKET, "")  # services must not inherit it
    name = created_name(session)
    if stored_capabilities(describe(name)).follows_members:  # there is nothing to start
        reconnect(ctx, name, notify_socket, attached=options["attach"])
        return
    check_not_latest(name, options["seed_path"])
    with naming_sources(ctx, name):
        config = cluster_config(name, options, preset=preset_options(ctx))
        if options["rolling"]:
            check_rolling(config)
    services = []
    if session.services:
        from conclave.tools.cli.service_settings import configured, prepare

        services = [configured(*each) for each in session.services.items()]
        prepare(config, services)
    # An attached cluster ends with this process, unless it is to be kept for examination.
    owner = os.getpid() if options["attach"] and not options["retain"] else None
    ended = exit_message.read(paths_of(config).runtime)
    displaced = location_warnings(config.name, Path(config.directory)) if config.directory else []
    timeout_s, retain = options["timeout"] and options["timeout"] / 1_000, options["retain"]
    start_timeout = systemd.StartTimeout(notify_socket)
    with naming_sources(ctx, name), also_listening(start_timeout.extend):
        launched = launch_cluster(session, config, timeout_s=timeout_s, retain=retain, owner=owner)
    if ended:
        session.note(f" ! the previous supervisor exited: {ended}")
    status = launched.status or ClusterClient(config.name).status()
    if launched.already_up and options["attach"]:
        check_visible(config.name, status)
    changed = None
    if launched.already_up:
        with naming_sources(ctx, name), also_listening(start_timeout.extend):
            changed = reconfigure(ctx, config, status, timeout_s)
        status = ClusterClient(config.name).status() if changed else status
    if services or (status["services"] and not launched.already_up):
        from conclave.tools.cli.service_settings import start_services

        client, is_new = ClusterClient(config.name), not launched.already_up
        with also_listening(start_timeout.extend):
            start_services(session, client, status, services, launched=is_new)

    def announce() -> None:
        backup, warnings = (None, []) if launched.already_up else loaded_backup(config, status)
        warnings += ignored_snapshot(config) if options["seed_path"] else []
        warnings += [*ignored_state(config, status), *local_backups(status)]
        warnings += [*launched.warnings, *displaced, *(changed["warnings"] if changed else ())]
        if not any(NOSPACE in text for text in warnings):  # after a new quota, the hint differs
            warnings += alarm_warnings(status)
        given = {"warnings": warnings, "backup": backup, "reconfigured": changed}
        document = up_document(launched, status) | {k: v for k, v in given.items() if v}
        if changed:
            session.done(document, changed_lines(changed, session.out))
        else:
            head, *lines = ready_lines(launched, status, session.out)
            restored = [f"  restored from {state_text(backup)}"] if backup else []
            session.done(document, [head, *restored, *lines])
        warn_about_byte_order_marks(session, status)
        session.warn(warnings)

    if options["attach"]:
        from conclave.tools.cli.attach import attach

        attach(session, ClusterClient(config.name), announce, notify_socket)
    else:
        announce()


def check_not_latest(name: str, seed_path: str | None) -> None:
    """The cluster remembers its source, and `latest` would soon stand for another."""
    if not means_latest(seed_path):
        return
    from conclave.cluster.backups.catalogue import WITHOUT_DIRECTORY, directory_of

    if not (directory := directory_of(name, describe(name).directory)):
        raise BadRequest(f"cluster {name!r} has no scheduled backups", hint=WITHOUT_DIRECTORY)
    raise Failure(
        "--from-snapshot requires a file or a directory, not latest",
        code=Exit.USAGE,
        hint=again(from_snapshot=directory),
    )


def reconnect(ctx: click.Context, name: str, notify_socket: str, *, attached: bool) -> None:
    """Start the supervisor of a connected cluster with its stored settings."""
    from conclave.tools.cli.attach import attach
    from conclave.tools.cli.external.connection import Connection, connected_lines

    typed = {
        key for key in ctx.params if ctx.get_parameter_source(key) is ParameterSource.COMMANDLINE
    }
    if typed & {*OF_BACKUPS} and typed <= {*OF_BACKUPS, "attach", "timeout", "rolling"}:
        raise Failure(
            f"{name!r} is the name of an external etcd, "
            "whose backups are set by `conclave connect`",
            code=Exit.CONFLICT,
            hint=Hint(command("connect", name), " ", backup_arguments(ctx.params)),
        )
    if typed - {"attach", "timeout", "rolling"} == {"metrics_listen"}:
        raise Failure(
            f"{name!r} is the name of an external etcd, "
            "whose settings are set by `conclave connect`",
            code=Exit.CONFLICT,
            hint=command("connect", name, metrics_listen=ctx.params["metrics_listen"]),
        )
    if typed - {"attach", "timeout", "auto_repair"}:
        raise Failure(
            f"{name!r} is the name of an external etcd, and these options are for a local cluster",
            code=Exit.CONFLICT,
            hint=either("use another name", command("connect", name)),
        )
    session, connection = ctx.ensure_object(Session), Connection(name, accepts_other=False)
    connection.reopen(
        attached=attached, auto_repair=ctx.params["auto_repair"] if "auto_repair" in typed else None
    )
    status = connection.client.status()

    def announce() -> None:
        document = up_document(Launch(already_up=connection.was_running), status)
        session.done(
            {**document, "warnings": connection.warnings}, connected_lines(session, status)
        )
        session.warn(connection.warnings)

    if attached:
        attach(session, connection.client, announce, notify_socket)
    else:
        announce()


def alarm_warnings(status: StatusDocument) -> list[str]:
    """Warnings about alarms, under which clients fail although the cluster is ready."""
    if any("nospace" in node["faults"] for node in status["nodes"] if node["state"] == "running"):
        return [f"{NOSPACE}; try: {alarm_hint(status['health'])}"]
    hint = command("status").on(status["cluster"])
    return [
        f"{reason['text']}; try: {hint}"
        for reason in status["health"]["reasons"]
        if reason["code"] == "alarm"
    ]


def local_backups(status: StatusDocument) -> list[str]:
    """A warning if the backups only seem to leave the machine."""
    found = (each for each in status["health"]["warnings"] if each["code"] == "backup-local")
    return [f"{each['text']}; try: {each['hint']}" for each in found]


def loaded_backup(
    config: ClusterConfig, status: StatusDocument
) -> tuple[BackupState | None, list[str]]:
    """The state from scheduled backups with which this start has created the cluster, and the
    warnings about it."""
    events = ClusterClient(config.name).events() if config.seed_path else ()
    if (event := next((each for each in events if each["type"] == "backup.loaded"), None)) is None:
        return None, []
    backup, warnings = cast("BackupState", event["backup"]), str(event["warning"]).splitlines()
    if "backups" not in status and not config.ephemeral and backup["time"]:
        schedule = command(
            "up",
            rolling=True,
            backup_every="1h",
            backup_to=config.seed_path,
            backup_encrypt_to="KEY" if config.seed_identity else None,
        )
        warnings.append(f"this cluster takes no backups; try: {schedule.on(config.name)}")
    return backup, warnings


def ignored_state(config: ClusterConfig, status: StatusDocument) -> list[str]:
    """A warning if `--at`, `--rev` or `--history` differ from those that created the cluster."""
    stored = load(Path(status["directory"], "cluster.json")) if any(config.seed_state) else None
    if stored is None or stored[0].seed_state == config.seed_state:
        return []
    at, revision, history = (each or None for each in config.seed_state)
    restore = command(
        "snapshot.restore",
        config.seed_path,
        at=at,
        rev=revision,
        history=history,
        identity=identity_in_hint(config.seed_identity),
    )
    return [
        "the cluster already has data, so --at, --rev and --history were ignored; to replace the "
        f"data: {restore.on(config.name)}"
    ]


def ignored_snapshot(config: ClusterConfig) -> list[str]:
    """A warning if the file of `--from-snapshot` has changed since it created the cluster. A new
    cluster has no digest yet, and scheduled backups change all the time."""
    if not config.seed_digest or config.seed_identity or not os.path.isfile(config.seed_path):
        return []
    from conclave.cluster.backups.jobs import digest_of
    from conclave.cluster.directories.space import DiskLow
    from conclave.node.errors import ConfigError
    from conclave.node.storage.snapshot_copy import NoCopy

    path = config.seed_path
    try:
        if digest_of(Path(path)) == config.seed_digest:
            return []
    except (DiskLow, NoCopy) as error:
        return [f"{path} was not compared with the file that created the cluster: {error}"]
    except ConfigError:
        pass
    return [
        f"{path} has changed since the cluster was created from it, and was not loaded; to "
        f"replace the data: {command('snapshot.restore', path).on(config.name)}"
    ]


def check_visible(name: str, status: StatusDocument) -> None:
    """Check that a running cluster runs in this container, not in another with the same volume.

    Raises:
        Failure: it runs in another container, so its ports are not those of this one.
    """
    with ClusterClient(name).supervisor_process() as supervisor:
        if not supervisor.pid:
            raise Failure(
                f"cluster {name!r} is already running in another container",
                code=Exit.CONFLICT,
                cause=f"both containers use the data directory {status['directory']}",
                hint="stop that container first, or use a separate volume for this one",
            )

"""Programs of the user that run beside the nodes: service add, ls, rm."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.methods.services import AddedService
from conclave.cluster.model.errors import ClusterError
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command, CommandGroup
from conclave.tools.cli.framework.completion import complete_service
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.options.probe_option import budget_of, probe_option
from conclave.tools.settings.click_types import PathType, duration
from conclave.tools.settings.service_declaration import check_keys, declare
from conclave.tools.terminal.view.service_view import service_lines
from conclave.tools.terminal.view.table import printable


@click.group("service", cls=CommandGroup)
def service_command() -> None:
    """Run your programs or containers alongside the nodes, and measure their availability.

    `start`, `stop`, `restart`, `kill`, `pause`, `resume` and `logs` accept service names.
    """


@service_command.command("add", cls=Command, short_help="Start a service.")
@click.argument("names", metavar="NAME", nargs=-1)
@click.option(
    "--run",
    metavar="COMMAND",
    help="Shell command that runs the service. The command must stay in the foreground.",
)
@click.option(
    "--container",
    metavar="CONTAINER",
    help="Use this running Docker or Podman container as the service.",
)
@click.option(
    "--compose",
    metavar="FILE",
    type=PathType(exists=True, dir_okay=False),
    help="Add the running containers of this Compose file as services. NAME… selects Compose "
    "services; the default is all.",
)
@click.option(
    "--group", metavar="SERVICE,…", help="Group these existing services as the replicas of NAME."
)
@click.option(
    "--replicas", type=click.IntRange(1), help="Number of replicas, named NAME-1, NAME-2, …"
)
@click.option(
    "--ports",
    metavar="PORT,…",
    help="Names of additional ports, for traffic between services that faults can block. For a "
    "port named pg, listen on {port.pg} and advertise {announce.pg} to peers.",
)
@click.option(
    "--port",
    type=click.IntRange(0, 65_535),
    default=0,
    help="Service port. Defaults to a free port, or a container's first published port.",
)
@click.option("--ready", metavar="CHECK", help="Check that succeeds once the service is ready.")
@click.option(
    "--ready-timeout",
    type=duration,
    default="10s",
    show_default=True,
    help="Stop the service if it is not ready within this time.",
)
@probe_option("Check to run periodically to measure outages.")
@click.option(
    "--leads",
    metavar="CHECK",
    help="Check that succeeds only on a replica that considers itself the leader. Used to detect "
    "split brain.",
)
@click.option(
    "--writes-put",
    metavar="COMMAND",
    help="Detect lost writes: drills run this command to write {id} through the service. Exit "
    "code 0 means the write was acknowledged.",
)
@click.option(
    "--writes-list",
    metavar="COMMAND",
    help="Command that prints the stored IDs from --writes-put, one per line. Runs after a drill.",
)
@click.option(
    "--fresh",
    metavar="KEY=CHECK",
    help="Detect stale reads: drills write values to the etcd key KEY, and the response of CHECK "
    "(a URL or a command) must contain the latest value.",
)
@click.option(
    "--fresh-value",
    metavar="TEMPLATE",
    help="Template for the values that --fresh writes; must contain {value}.",
)
@click.option(
    "--budget",
    metavar="NAME=LIMIT",
    multiple=True,
    help="Limit that the service must meet in drills, such as stale_max=2s.",
)
@click.option(
    "--every", type=duration, default="100ms", show_default=True, help="Time between probes."
)
@click.option(
    "--probe-timeout",
    type=duration,
    default="1s",
    show_default=True,
    help="Timeout for each probe.",
)
@click.option(
    "--env",
    "variables",
    metavar="NAME=VALUE",
    multiple=True,
    help="Environment variable for the program; repeatable.",
)
@click.option(
    "--directory",
    type=PathType(exists=True, file_okay=False, resolve_path=True),
    default=".",
    help="Working directory.  [default: current directory]",
)
@click.option(
    "--restart",
    type=click.Choice(["never", "on-failure", "always"]),
    default="never",
    show_default=True,
    help="When to restart the program after it exits.",
)
@click.option(
    "--depends-on", metavar="SERVICE", multiple=True, help="Start after this service; repeatable."
)
@click.option("--trace", is_flag=True, help="Record the service's requests for `conclave trace`.")
@pass_session
def add(
    session: Session,
    /,
    names: tuple[str, ...],
    container: str | None,
    compose: str | None,
    **options: Any,
) -> None:
    """Start service NAME and return when it is ready.

    In COMMAND and CHECK, {port} expands to the service's port and {replica} to the replica number.
    A CHECK is http://HOST:PORT/PATH, tcp://HOST:PORT or a command. The program receives the
    cluster's endpoints in ETCDCTL_ENDPOINTS and CONCLAVE_ENDPOINTS, and as URLs in
    CONCLAVE_ENDPOINT_URLS.

    A container keeps running when the service is removed or the cluster stops.
    """
    containers = _containers(names, options["run"], options["group"], container, compose)
    keys = _keys(options)
    client, added = connect(session, writes=True), list[AddedService]()
    try:
        for name, each in containers.items():
            added.append(client.add_service(declare(name, {**keys, "container": each})))
    except ClusterError:
        for row in added:
            client.service_rm(row["name"])
        raise
    lines = [
        f"{row['name']} is running"
        + (f" on port {row['port']}" if row["port"] else "")
        + (f" (pid {row['pid']})" if row["pid"] else "")
        for service in added
        for row in service.get("replicas", [service])
    ]
    facts = {"services": added} if compose else added[0]
    session.done({"schema": "conclave/service-add.v1", **facts}, list(map(printable, lines)))
    if container and not keys["port"]:
        _warn_of_guessed_port(session, container)
    if keys["trace"] and (container or compose):
        _warn_of_unused_taps(session, client, list(containers))


def _warn_of_unused_taps(session: Session, client: ClusterClient, names: list[str]) -> None:
    """conclave cannot change the endpoints of a container."""
    # Imported here: only this command needs it.
    from conclave.tools.cli.trace_source import container_hint, has_records

    for name, path in client.traces(names)["paths"].items():
        if not has_records(Path(path)):
            session.note(
                f"note: the trace of {name} is empty so far. A container is traced only if it was "
                f"started with the variables of: {container_hint(name).on(client.name)}"
            )


def _warn_of_guessed_port(session: Session, container: str) -> None:
    # Imported here: only this command needs it.
    from conclave.cluster.services.container import find_container

    with suppress(ClusterError):
        found = asyncio.run(find_container(container, os.environ))
        if ports := ", ".join(map(str, found.unordered_ports)):
            session.note(
                f"warning: the container engine does not report which of the ports {ports} was "
                f"published first. {{port}} is {found.port}; use --port to choose another"
            )


def _keys(options: dict[str, Any]) -> dict[str, Any]:
    """Convert the options of `service add` to the keys that `declare` takes."""
    put, listed = options.pop("writes_put"), options.pop("writes_list")
    fresh, value = options.pop("fresh"), options.pop("fresh_value")
    if (put is None) != (listed is None):
        raise click.UsageError("--writes-put and --writes-list must be used together")
    if value is not None and fresh is None:
        raise click.UsageError("--fresh-value requires --fresh")
    if put is not None:
        options["writes"] = {"put": put, "list": listed}
    if fresh is not None:
        key, check = _pair(fresh, "--fresh", "KEY=CHECK")
        options["fresh"] = {"key": key, "value": value, **check_keys(check)}
    for name in ("group", "ports"):
        options[name] = options[name].split(",") if options[name] else None
    options["probe"] = options.pop("probes")
    options["env"] = dict(_pair(text, "--env") for text in options.pop("variables"))
    options["budget"] = budget_of(options["budget"]) if options["budget"] else None
    return options


def _containers(
    names: tuple[str, ...],
    command: str | None,
    group: str | None,
    container: str | None,
    compose: str | None,
) -> dict[str, str]:
    """The container of each service to add; "" = it runs a command."""
    given = [each for each in (command, group, container, compose) if each is not None]
    if len(given) != 1:
        raise click.UsageError("specify exactly one of --run, --container, --compose or --group")
    if compose is not None:
        # Imported here: only this command needs it.
        from conclave.cluster.services.compose import compose_containers

        return asyncio.run(compose_containers(Path(compose), names, os.environ))
    if len(names) != 1:
        raise click.UsageError(
            "specify exactly one service name, as in `conclave service add shop …`"
        )
    return {names[0]: container or ""}


@service_command.command("ls", cls=Command, short_help="List the services.")
@pass_session
def ls(session: Session) -> None:
    """List the services with their state and their outages."""
    status = connect(session).status()
    groups, services = status["groups"], status["services"]
    document = {"schema": "conclave/services.v1", "services": services, "groups": groups}
    session.result(document, service_lines([*groups, *services], session.out) or ["no services"])


@service_command.command("rm", cls=Command, short_help="Stop and remove a service.")
@click.argument("name", shell_complete=complete_service)
@pass_session
def rm(session: Session, name: str) -> None:
    """Stop and remove service NAME. Its log stays in the data directory."""
    removed = connect(session).service_rm(name)
    document = {"schema": "conclave/service-rm.v1", **removed}
    session.done(document, [printable(f"{name} removed")])


def _pair(text: str, option: str, form: str = "NAME=VALUE") -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not name or not equals:
        raise click.BadParameter(f"expected {form}, got {text!r}", param_hint=option)
    return name, value

"""A Kubernetes control plane on the cluster: kube up, down, env, kubectl, exec."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.hints import command
from conclave.tools.cli.framework.chosen_cluster import chosen_name, connect
from conclave.tools.cli.framework.command import CONTEXT_SETTINGS, Command, CommandGroup
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.kube_pod import pod_command
from conclave.tools.cli.kube_probe import probe_command
from conclave.tools.cli.kube_scenario import scenario_command
from conclave.tools.cli.own_tap import through_own_tap
from conclave.tools.cli.shell_variables import (
    VariablesCommand,
    export_line,
    shell_option,
    unset_line,
    unset_option,
)
from conclave.tools.kube import NOWHERE
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES, FAKE_NODES_MAX, PARTS
from conclave.tools.settings.click_types import PathType, duration

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conclave.cluster.model.document import StatusDocument
    from conclave.tools.kube.control_plane.plane import Started, Wanted

VARIABLE = "KUBECONFIG"

bin_option = click.option(
    "--bin",
    "bin_folder",
    type=PathType(exists=True, file_okay=False, resolve_path=True, path_type=Path),
    help="Directory that contains kube-apiserver.  "
    "[default: PATH, ~/.local/share/conclave-kubernetes, envtest]",
)


@click.group(
    "kube",
    cls=CommandGroup,
    sections={"Commands for drill files": ("exec", "probe")},
)
def kube_command() -> None:
    """Run a Kubernetes control plane that stores its objects in the cluster.

    Its components run as the services apiserver, controller-manager and scheduler. Manage them with
    `status`, `logs`, `kill`, `pause`, `stop`, `start` and `wait`.
    """


kube_command.add_command(probe_command)
kube_command.add_command(pod_command)
kube_command.add_command(scenario_command)


@kube_command.command("up", cls=Command, short_help="Start the control plane.")
@bin_option
@click.option(
    "--port",
    type=click.IntRange(1, 65_535),
    help="API server port.  [default: the previous port, or a free port]",
)
@click.option(
    "--fake-nodes",
    type=click.IntRange(0, FAKE_NODES_MAX),
    help="Number of fake Kubernetes nodes, which simulate pods without running containers.  "
    "[default: the previous value]",
)
@click.option(
    "--node-timeout",
    type=duration,
    help="Time before a failed node's pods are replaced.  [default: 6 minutes, as in Kubernetes]",
)
@click.option(
    "--timeout",
    type=duration,
    default="2m",
    show_default=True,
    help="Time to wait for the cluster and each component to become ready.",
)
@click.option(
    "--trace", is_flag=True, help="Record the API server's requests for `conclave trace`."
)
@click.argument("arguments", metavar="[-- FLAG...]", nargs=-1, type=click.UNPROCESSED)
@pass_session
def up(
    session: Session,
    bin_folder: Path | None,
    port: int | None,
    fake_nodes: int | None,
    node_timeout: float | None,
    timeout: float,
    trace: bool,
    arguments: tuple[str, ...],
) -> None:
    """Start a control plane on the cluster and wait until its API server is ready.

    If the cluster is not running, it is started as with `conclave up`. Each FLAG is passed to
    kube-apiserver. Components that are already running are not restarted.
    """
    from conclave.tools.kube.control_plane.arguments import with_absolute_path
    from conclave.tools.kube.control_plane.plane import Wanted, running_folders
    from conclave.tools.kube.control_plane.programs import find_all

    programs, notes = find_all(bin_folder, running_folders(connect(session, writes=True)))
    wanted = Wanted(
        programs=programs,
        port=port or 0,
        arguments=[*map(with_absolute_path, arguments)],
        fake_nodes=fake_nodes,
        node_timeout_ms=node_timeout,
        ready_timeout_ms=timeout,
        trace=trace,
    )
    for note in notes:
        session.note(f" ! {note}")
    start(session, wanted)


@kube_command.command("down", cls=Command, short_help="Stop the control plane.")
@pass_session
def down(session: Session) -> None:
    """Stop the control plane. The cluster keeps running and retains the Kubernetes objects."""
    from conclave.tools.kube.control_plane.plane import end
    from conclave.tools.kube.errors import NoControlPlane

    client = connect(session)
    status = client.status()
    removed = end(client, status)
    if not removed:
        raise NoControlPlane(status["cluster"])
    document = {"schema": "conclave/kube-down.v1", "removed": removed}
    session.done(document, [f"{' '.join(removed)} stopped; the objects remain in the cluster"])


@kube_command.command(
    "env",
    cls=VariablesCommand,
    nowhere={VARIABLE: str(NOWHERE)},
    short_help="Print KUBECONFIG for kubectl.",
)
@shell_option
@unset_option
@pass_session
def env(session: Session, shell: str, unset: bool) -> None:
    """Print KUBECONFIG for kubectl and other clients. Use it as: eval "$(conclave kube env)"."""
    if unset:
        document: dict[str, object] = {"schema": "conclave/kube-env.v1", "unset": [VARIABLE]}
        session.source(document, [unset_line(VARIABLE, shell)])
        return
    from conclave.tools.kube.control_plane.address import kubeconfig_here
    from conclave.tools.kube.control_plane.files import PlaneFiles

    status = connect(session).status()
    files = PlaneFiles(Path(status["directory"]))
    path = kubeconfig_here(files, status["cluster"])
    if path != files.kubeconfig:
        session.note(
            f"{session.err('note:', 'yellow')} the current context of {files.kubeconfig} points "
            "to another server, so a separate kubeconfig is used"
        )
    document = {"schema": "conclave/kube-env.v1", "variables": {VARIABLE: str(path)}}
    session.source(document, [export_line(VARIABLE, str(path), shell)])


@kube_command.command(
    "kubectl",
    cls=Command,
    short_help="Run kubectl against the control plane.",
    context_settings=CONTEXT_SETTINGS | {"allow_interspersed_args": False},
)
@click.argument("arguments", metavar="[ARGUMENT...]", nargs=-1, type=click.UNPROCESSED)
@pass_session
def kubectl(session: Session, arguments: tuple[str, ...]) -> None:
    """Run kubectl against this control plane, ignoring KUBECONFIG.

    conclave looks for kubectl next to kube-apiserver, then in the directories that `kube up`
    searches. If the first ARGUMENT is an option, put `--` before it.
    """
    from conclave.tools.kube.control_plane.run import become_kubectl

    become_kubectl(connect(session), arguments)


@kube_command.command("exec", cls=Command, short_help="Run one control-plane component.")
@bin_option
@click.option(
    "--port",
    type=click.IntRange(1, 65_535),
    default=lambda: os.environ.get("PORT"),
    help="Port to listen on.  [default: $PORT, which is set for every service]",
)
@click.argument("part", type=click.Choice([*PARTS, FAKE_NODES]))
@click.argument("arguments", metavar="[-- FLAG...]", nargs=-1, type=click.UNPROCESSED)
@pass_session
def execute(
    session: Session,
    bin_folder: Path | None,
    port: int | None,
    part: str,
    arguments: tuple[str, ...],
) -> None:
    """Run one control-plane component in the foreground.

    Use this as the command of a service in a drill file; `kube up` runs it too. It locates the
    binary, sets the required flags, and appends each FLAG.
    """
    from conclave.tools.kube.control_plane.run import become, become_fake_nodes

    if part == FAKE_NODES:
        become_fake_nodes(connect(session).status(), arguments)
    if port is None:
        raise click.UsageError("--port is required")
    become(PARTS[part], port, through_own_tap(connect(session).status()), bin_folder, arguments)


def start(session: Session, wanted: Wanted) -> None:
    """Start the cluster if needed, then the control plane. A failure stops what was started.

    Raises:
        ClusterError: with the reason.
    """
    from conclave.cluster.settings.config import paths_of
    from conclave.tools.cli.launch_progress import launch_cluster, phase_line
    from conclave.tools.kube.control_plane import plane
    from conclave.tools.settings.cluster_options.config import config_from

    config = config_from(chosen_name(session), [])
    is_new = not paths_of(config).config.exists()
    launched = launch_cluster(session, config, timeout_s=wanted.ready_timeout_ms / 1e3)
    session.warn(launched.warnings)
    client = ClusterClient(config.name)
    status = launched.status or client.status()
    services = []
    try:
        for part in plane.start(client, status, wanted):
            services.append(part)
            if part.ms:
                session.note(phase_line(f"{part.name} ready", part.ms, "", session.err))
    except BaseException:
        if not launched.already_up:
            client.down(wipe=is_new, allow_data_loss=is_new)
        raise
    announce(session, status, wanted, services)


def announce(
    session: Session, status: StatusDocument, wanted: Wanted, services: Sequence[Started]
) -> None:
    """Print where the API server is, and commands to try."""
    from conclave.tools.kube.control_plane.files import PlaneFiles
    from conclave.tools.kube.control_plane.kubeconfig_file import server_url

    kubeconfig = str(PlaneFiles(Path(status["directory"])).kubeconfig)
    # `ms` is 0 for an API server that was running already. It may have another version.
    version = wanted.programs[APISERVER].version if services[0].ms else None
    server = server_url(services[0].port)
    document = {
        "schema": "conclave/kube-up.v1",
        "cluster": status["cluster"],
        "version": version,
        "server": server,
        "kubeconfig": kubeconfig,
        "services": {each.name: {"port": each.port, "ms": round(each.ms, 3)} for each in services},
    }
    word = "Ready" if any(each.ms for each in services) else "Already up"
    head = session.out(word, "green", "bold")
    through_conclave = command("kube.kubectl").on(status["cluster"])
    lines = [
        f"{head}: Kubernetes {version or 'API'} at {server}",
        f"  {export_line(VARIABLE, kubeconfig, 'sh')}",
        f"  {'kubectl' if shutil.which('kubectl') else through_conclave} get pods -A",
    ]
    session.done(document, lines)

"""`conclave run -- CMD`: start a cluster, run a command with it, and stop the cluster.

The command has the terminal, stdin and stdout (`tools.cli.jobs`). It receives Ctrl-C while its
cluster still runs. If this process is killed, the supervisor notices and stops the cluster.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from shlex import join
from typing import TYPE_CHECKING, Any

import click
import msgspec
from click.core import ParameterSource

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.reports import REPORT
from conclave.cluster.model import hints
from conclave.cluster.model.errors import NotRunning
from conclave.cluster.model.hints import Hint, then
from conclave.cluster.model.service_settings.settings import PORT
from conclave.cluster.settings.variables import (
    CREDENTIALS,
    TLS_VARIABLES,
    program_variables,
    with_cluster,
)
from conclave.start import python_command
from conclave.tools.cli.drill_result import junit_option, reported, summary
from conclave.tools.cli.drill_run import complete_drill, find_drill, with_services
from conclave.tools.cli.framework.chosen_cluster import created_name
from conclave.tools.cli.framework.command import CONTEXT_SETTINGS, Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import STEPS, Session
from conclave.tools.cli.jobs import run_together
from conclave.tools.cli.launch_progress import launch_cluster
from conclave.tools.cli.options.consent_options import compaction_option, values_option
from conclave.tools.cli.options.file_options import file_option, image_option, unmounted_option
from conclave.tools.cli.options.probe_option import budget_of, probe_option
from conclave.tools.cli.options.setting_sources import preset_options
from conclave.tools.cli.own_tap import ENDPOINTS, TRACED
from conclave.tools.drill.usage.command_file import CommandFile, cluster_of_run, read_command
from conclave.tools.scenario.run.consent import Consent
from conclave.tools.settings.cluster_options.config import (
    OPTION_SECTIONS,
    cluster_config,
    up_options,
)
from conclave.tools.settings.service_declaration import check_keys
from conclave.tools.settings.stand_in import FileOptions, stand_in_command
from conclave.tools.terminal.signals import held_signals
from conclave.tools.terminal.view.table import printable

if TYPE_CHECKING:
    from conclave.cluster.model.document import StatusDocument
    from conclave.cluster.settings.config import ClusterConfig
    from conclave.tools.drill.run.batch import Batch
    from conclave.tools.scenario.plan.drill import Drill

SERVICE = "cmd"
"""The name that CMD has in its trace, and in the drill if it runs as a service."""
NOT_HERE = ("size", "attach", "retain")
Tracing = contextlib.AbstractContextManager[tuple[str, dict[str, str]] | None]
"""Gives the name of CMD's tap, and the variables that only CMD gets."""


@click.command(
    "run",
    cls=Command,
    params=[option for option in up_options() if option.name not in NOT_HERE],
    sections={
        "Drill": ("drill", "service", "probe", "budget", "allow-compaction", "junit"),
        **OPTION_SECTIONS,
    },
    context_settings=CONTEXT_SETTINGS | {"allow_interspersed_args": False},
)
@click.option(
    "--drill",
    metavar="DRILL",
    shell_complete=complete_drill,
    help="Run this drill while CMD is running.",
)
@click.option(
    "--service",
    is_flag=True,
    help="Treat CMD as a long-running service, and stop it when the drill finishes.",
)
@probe_option("Health check that runs periodically to measure service outages.")
@click.option(
    "--budget",
    "limits",
    metavar="NAME=LIMIT",
    multiple=True,
    help="Maximum acceptable impact on the service, such as unavailable_max=1s or failed_max=1%.",
)
@compaction_option
@junit_option
@click.option("--trace", is_flag=True, help="Print CMD's requests to stderr when it exits.")
@values_option
@click.option("--kube", is_flag=True, help="Start a Kubernetes control plane and set KUBECONFIG.")
@click.option(
    "--install",
    metavar="MANIFESTS",
    multiple=True,
    help="Apply a file, directory, kustomization, Helm chart or a command's output first. "
    "Implies --kube. Repeatable.",
)
@click.option(
    "--deployment",
    metavar="NAME",
    help="Run CMD in place of the container of this Deployment, StatefulSet or DaemonSet, with its "
    "arguments, volumes, ServiceAccount and webhooks. Implies --kube.",
)
@file_option
@unmounted_option
@image_option
@click.argument("command", metavar="[--] CMD...", nargs=-1, required=True, type=click.UNPROCESSED)
@click.pass_context
def run_command(ctx: click.Context, /, **options: Any) -> None:
    """Start a cluster, run CMD with the endpoints in its environment, and stop the cluster.

    The command exits with CMD's exit code. By default, it creates a new cluster and deletes the
    data afterwards. With -c NAME, it uses that cluster, keeps its data, and leaves it running if it
    was already running.

    With --drill, the drill injects faults while CMD uses the cluster. CMD may run longer than the
    drill. If CMD succeeds, the command exits with the drill's exit code. If it fails, so does
    the drill. If CMD does not use the cluster after the first fault, nothing was tested, and the
    drill is inconclusive.

    To run a long-running program as a service, use --service or --probe, or pass {port} as an
    argument to CMD ({port} is replaced with a free port). The service runs until the drill
    finishes, and the report shows its outages. The drill fails if the service exits early, does not
    respond after the last fault, or exceeds a --budget.
    """
    session, codes = ctx.ensure_object(Session), list[int]()

    def conclude(_: object = None) -> None:
        if code := next(filter(None, codes), Exit.DONE):
            ctx.exit(code)

    check_options(options)
    if (drill := options["drill"]) is not None:
        reported(session, drill, options, lambda it: run(ctx, it, codes, **options), conclude)
    else:
        run(ctx, None, codes, **options)
        conclude()


def check_options(options: Mapping[str, Any]) -> None:
    """Refuse options that do not fit together.

    Raises:
        click.UsageError: with their names.
    """
    of_drill = ("service", "probes", "limits", "allow_compaction", "junit")
    if options["drill"] is None and any(options[name] for name in of_drill):
        raise click.UsageError(
            "--service, --probe, --budget, --allow-compaction and --junit require --drill"
        )
    if (options["files"] or options["unmounted"]) and not options["deployment"]:
        raise click.UsageError("--file and --unmounted require --deployment")
    if options["limits"] and not options["probes"] and not has_port(options["command"]):
        raise click.UsageError("--budget requires --probe to measure the service's availability")
    if options["images"] and options["drill"] is not None:
        raise click.UsageError("--image cannot be used with --drill; add 'images' to the drill")


def run(
    ctx: click.Context,
    batch: Batch | None,
    codes: list[int],
    /,
    command: tuple[str, ...],
    drill: str | None,
    service: bool,
    probes: dict[str, str],
    limits: tuple[str, ...],
    trace: bool,
    kube: bool,
    install: tuple[str, ...],
    deployment: str | None,
    files: dict[str, str],
    unmounted: tuple[str, ...],
    images: dict[str, str],
    **options: Any,
) -> None:
    """Do the work of `conclave run`.

    Args:
        batch: gets the run of the drill; None = there is no drill.
        codes: gets the exit codes of CMD and of the drill, before the cluster stops.
    """
    session = ctx.ensure_object(Session)
    require_program(command[0])
    file_options = FileOptions(files, unmounted)
    kube = kube or bool(install or deployment or images)
    judged = drill is not None and (service or probes or deployment or has_port(command))
    plan = None if drill is None else find_drill(session, drill, kube=kube)
    more, as_service = ["--kube"] if kube else [], "{}"
    if drill is not None and judged:
        keys = {"deployment": deployment, **msgspec.to_builtins(file_options)} if deployment else {}
        as_service = service_text(command, probes, limits, trace=trace, keys=keys)
    install_on = installer(ctx, install, images, deployment, plan) if install or images else None
    words = list(command)
    if deployment or images:
        words = stand_in_command(deployment or "", command, file_options)
    command_file = CommandFile()
    more += ["--with", as_service] if judged else ["--command-file", command_file.path]
    more += ["--json"] if session.json else []
    is_own = not named_here(ctx) and options["data"] is None
    consent = consent_for(plan, options, is_own=is_own)
    more += consent.options()
    commands = [] if judged else [words]
    judges = judged or (plan is not None and bool(plan.services or plan.kubernetes))
    config = config_of(ctx, session, options, usual_leader_loss="etcd" if judges else "fast")
    if batch is not None and drill is not None and plan is not None:
        check_drill(drill, with_services(plan, (), as_service), config if is_own else None)
        batch.waiting = [plan]
        more += ["--run-dir", str(batch.begin())]
        commands.append(python_command("conclave.tools.cli", "drill", "run", drill, *more))
    forget_credentials(config, is_named=named_here(ctx))
    timeout_s = options["timeout"] and options["timeout"] / 1_000
    launched = launch_cluster(session, config, timeout_s=timeout_s, owner=os.getpid(), level=STEPS)
    session.warn(launched.warnings)
    client = ClusterClient(config.name)
    with contextlib.ExitStack() as exits:
        if not launched.already_up:
            exits.callback(stop_cluster, client)
        if kube or (plan and plan.kubernetes):
            exits.enter_context(kubernetes_of(session, client, plan, consent))
        if install_on is not None:
            install_on(client, exits)
        status = client.status()
        if plan is not None:
            announce_control_plane(plan, status)
        environment = environment_with(program_variables(status))
        tracing: Tracing = contextlib.nullcontext(None)
        if trace:
            tracing = tracing_of(session, client, status, plan, consent, as_service=bool(judged))
        with tracing as tap:
            if tap is not None:
                command_file.note_tap(tap[0])
            codes += run_together(
                commands,
                environment,
                lambda: session.note(
                    f"the drill has finished, but {printable(command[0])} is still running; "
                    "press Ctrl-C to stop it, or use --service to stop it with the drill"
                ),
                tap[1] if tap else None,
                command_file.note_process,
                command_file.note_exit,
            )
            if batch is not None:
                finish_run(session, batch, codes[-1], command_file)


def finish_run(session: Session, batch: Batch, code: int, command_file: CommandFile) -> None:
    """End the run whose process has exited with a code. If CMD has failed since, print the new
    verdict.

    Raises:
        Failure: that process has left no report.
    """
    from conclave.tools.drill.run.rejudge import save_late_failure

    folder = batch.begin()
    if not (folder / REPORT).is_file():
        raise Failure(f"the drill's process exited with code {code}, before it had a result")
    with held_signals():
        report = save_late_failure(read_command(Path(command_file.path)), folder)
        batch.finish()
    if report is not None:
        with contextlib.suppress(OSError):  # the terminal may be gone
            lines = summary(session, folder, report)
            session.note(f"{lines[0]}\n{lines[-1]}")


def stop_cluster(client: ClusterClient) -> None:
    """Stop a cluster, unless it has ended."""
    with contextlib.suppress(NotRunning):
        client.down()


def kubernetes_of(
    session: Session, client: ClusterClient, drill: Drill | None, consent: Consent
) -> contextlib.AbstractContextManager[bool]:
    """The context with the control plane of CMD. A drill then uses it too."""
    from conclave.tools.drill.run.kubernetes import as_started, control_plane, plane_of
    from conclave.tools.scenario.plan.drill import KubernetesPlan
    from conclave.tools.scenario.run.kube_programs import require_programs

    plan = KubernetesPlan() if drill is None else plane_of(as_started(drill, consent))
    require_programs(plan, client)
    return control_plane(plan, client, session.note)


def installer(
    ctx: click.Context,
    sources: tuple[str, ...],
    images: dict[str, str],
    deployment: str | None,
    drill: Drill | None,
) -> Callable[[ClusterClient, contextlib.ExitStack], None]:
    """Read `--install` and `--image`, and return a function that puts both into effect.

    Raises:
        ClusterError: they cannot be read, or lack the Deployment.
    """
    from conclave.tools.drill.run.kubernetes import discover_kinds
    from conclave.tools.scenario.plan.drill import Drill, KubernetesPlan
    from conclave.tools.scenario.plan.service import ServicePlan
    from conclave.tools.scenario.run.images import images_of, offering
    from conclave.tools.scenario.run.manifests import installing, read_manifests

    session = ctx.ensure_object(Session)
    others = drill.services if drill else {}
    services = {**others, SERVICE: ServicePlan(deployment=deployment or "")}
    plane = KubernetesPlan(install=sources, images=images)
    whole = Drill(name="", steps=(), kubernetes=plane, services=services)
    manifests, programs = read_manifests(whole, has_objects=named_here(ctx)), images_of(whole)

    def install_on(client: ClusterClient, exits: contextlib.ExitStack) -> None:
        exits.enter_context(offering(programs, client))
        with installing(
            manifests, client, lambda it: session.note(f"note: {printable(it)}"), exits
        ):
            discover_kinds(client)

    return install_on


def tracing_of(
    session: Session,
    client: ClusterClient,
    status: StatusDocument,
    drill: Drill | None,
    consent: Consent,
    *,
    as_service: bool,
) -> Tracing:
    """The context that prints the trace of CMD at its end. A service has a tap of its own."""
    from conclave.tools.cli.traced_run import printed_trace, traced_command  # few runs need them

    if as_service:
        return printed_trace(session, client, status, SERVICE, consent)
    taken = () if drill is None else drill.services
    return traced_command(session, client, status, SERVICE, taken, consent)


def require_program(name: str) -> None:
    """Check that a program exists, before a cluster is started for it.

    Raises:
        Failure: it does not; the exit codes are those of shells.
    """
    if shutil.which(name) is None:
        there = os.path.exists(name) and "/" in name
        raise Failure(
            f"{name} is not executable" if there else f"command not found: {name!r}",
            code=Exit.NO_PROGRAM if there else Exit.NOT_FOUND,
            hint=Hint(hints.command("run"), " [OPTIONS] -- CMD..."),
        )


def has_port(command: Sequence[str]) -> bool:
    """Whether an argument asks for a port. `{port}` within a script is left to the script."""
    return any(PORT in word and len(word.split()) == 1 for word in command)


def service_text(
    command: Sequence[str],
    probes: Mapping[str, str],
    limits: Sequence[str] = (),
    *,
    trace: bool = False,
    keys: Mapping[str, object] | None = None,
) -> str:
    """CMD as a service of a drill file, in JSON. It is ready when it answers its first probe.

    Args:
        keys: further keys of the service.

    Raises:
        BadRequest, click.BadParameter: the probe or a limit of its budget cannot be read.
    """
    from conclave.tools.scenario.plan.service import ServicePlan, settings_of

    if not probes and has_port(command):
        probes = {"": f"tcp://127.0.0.1:{PORT}"}
    service: dict[str, object] = {"run": join(command), "budget": budget_of(limits)}
    service |= {"trace": True} if trace else {}
    service |= keys or {}
    checks = {name: check_of(text) for name, text in probes.items()}
    if checks:
        service["ready"] = {**next(iter(checks.values())), "timeout_ms": 30_000.0}
        service |= {"probe": checks[""]} if "" in checks else {"probes": checks}
    settings_of(SERVICE, msgspec.convert(service, ServicePlan))
    return json.dumps({SERVICE: service})


def check_of(text: str) -> dict[str, str]:
    """Convert the text of a `--probe` to the keys that a check has in drill files.

    Raises:
        click.BadParameter: the text is empty.
    """
    if not text.strip():
        raise click.BadParameter(
            "use http://HOST:PORT/PATH, tcp://HOST:PORT or a command", param_hint="--probe"
        )
    return check_keys(text)


def consent_for(drill: Drill | None, options: Mapping[str, Any], *, is_own: bool) -> Consent:
    """What a drill may do. CMD needs the same cluster, so the drill cannot move to another one.

    Raises:
        Failure: the cluster is the user's, and the drill lacks consent for its steps.
    """
    consent = Consent.of(options)
    if is_own:
        return consent._replace(allow_data_loss=True, allow_compaction=True)
    if drill is not None and (lack := consent.lack_for(drill)):
        option = "" if "--allow-data-loss" in lack.options else f", or add {lack.options}"
        raise Failure(
            f"drill {drill.name!r} {lack.deed}, so it needs a temporary cluster",
            code=Exit.USAGE,
            hint=f"remove -c and --data{option}",
        )
    return consent


def check_drill(name: str, drill: Drill, config: ClusterConfig | None) -> None:
    """Refuse a drill before a cluster and CMD are started for it. The drill's own process makes the
    other checks.

    Args:
        config: that of a new cluster; None = the cluster may exist.

    Raises:
        Failure, ClusterError: the drill needs a cluster of its own, or cannot work on this one.
    """
    from conclave.tools.scenario.plan.position import naming_lines
    from conclave.tools.scenario.plan.validate import validate_new_cluster
    from conclave.tools.scenario.run.secret import naming_variables

    if drill.cluster is not None:
        raise Failure(
            f"drill {name!r} starts its own cluster, so `conclave run` cannot use it",
            code=Exit.USAGE,
            hint=then(hints.command("drill.new", "FILE", from_=name), "remove `cluster` from FILE"),
        )
    if config is not None:
        with naming_variables(drill), naming_lines(Path(name)):
            validate_new_cluster(drill, config)


def announce_control_plane(drill: Drill, status: StatusDocument) -> None:
    """If a drill starts Kubernetes, write the kubeconfig now: CMD starts at the same time."""
    from conclave.tools.kube.control_plane.part import APISERVER
    from conclave.tools.kube.control_plane.plane import announce
    from conclave.tools.scenario.plan.service import part_of

    if any(part_of(plan) == APISERVER.name for plan in drill.services.values()):
        announce(status)


def config_of(
    ctx: click.Context, session: Session, options: Mapping[str, Any], *, usual_leader_loss: str
) -> ClusterConfig:
    """The cluster that `-c` names, else a new ephemeral one.

    Args:
        usual_leader_loss: the default of `--leader-loss` for a new cluster.

    CONCLAVE_CLUSTER is ignored: `conclave env` sets it in many shells, and a test run must not
    write to the cluster that the user works with.
    """
    if not named_here(ctx):
        session.cluster = cluster_of_run(os.getpid())
        ephemeral = options["data"] is None
        options = {**options, "ephemeral": ephemeral}
    chosen = {**options, "size": None}
    name, preset = created_name(session), preset_options(ctx)
    return cluster_config(name, chosen, usual_leader_loss=usual_leader_loss, preset=preset)


def named_here(ctx: click.Context) -> bool:
    """Whether `-c` is on the command line, before or after `run`."""
    contexts = filter(None, (ctx, ctx.parent))
    return any(c.get_parameter_source("cluster") is ParameterSource.COMMANDLINE for c in contexts)


def forget_credentials(config: ClusterConfig, *, is_named: bool) -> None:
    """Unset the shell's credentials if the cluster has no users. They are those of another one, and
    services would inherit them from the supervisor."""
    if not (is_named or config.directory or config.seed_path):
        for name in CREDENTIALS:
            os.environ.pop(name, None)


def environment_with(variables: Mapping[str, str]) -> dict[str, str]:
    """Our environment with `variables`, and without the TLS settings and the tap of another run."""
    is_same = os.environ.get("CONCLAVE_CLUSTER") == variables.get("CONCLAVE_CLUSTER")
    keeps_tap = is_same and TRACED not in os.environ
    foreign = (*TLS_VARIABLES, TRACED, *([] if keeps_tap else [ENDPOINTS]))
    kept = {name: value for name, value in os.environ.items() if name not in foreign}
    return with_cluster(kept, variables)

"""`conclave drill`: break a cluster on purpose under load, and measure the effect.

DRILL is the name of a built-in drill (`conclave drill ls`) or a file in YAML or Python. The package
`tools.drill` is imported on use, because `conclave --help` imports this module.
"""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.drill_result import junit_option, report_document, reported, summary
from conclave.tools.cli.drill_run import (
    complete_drill,
    complete_report,
    document_of,
    export,
    file_of,
    find_drill,
    find_runnable,
    prepare,
    run_all,
    run_outside,
    running_cluster,
)
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import CommandGroup, Function, option_group
from conclave.tools.cli.framework.completion import complete_service
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.options.consent_options import (
    compaction_option,
    data_loss_option,
    values_option,
)
from conclave.tools.cli.options.tls_options import client_tls_options
from conclave.tools.cli.options.user_options import user_options
from conclave.tools.settings.click_types import PathType, duration
from conclave.tools.terminal.view.status_view import NONE
from conclave.tools.terminal.view.table import columns, printable
from conclave.tools.terminal.view.titled_table import titled_table
from conclave.wording import format_bytes, format_duration

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from conclave.tools.drill.judge.weakness import Finding
    from conclave.tools.drill.report.archive import Summary
    from conclave.tools.drill.run.batch import Batch
    from conclave.tools.scenario.plan.drill import Drill
    from conclave.tools.terminal.view.colour import Paint


WINDOW = "5m"
drill_argument = click.argument("name", metavar="DRILL", shell_complete=complete_drill)
found_option = click.option(
    "--found",
    is_flag=True,
    hidden=True,
    help="Accept only drill files that this user or root owns.",
)
"""The dashboard passes `--found` for drill files that no user has named. Drills can run commands,
so such files have to belong to this user or root."""


@click.group("drill", cls=CommandGroup)
def drill_command() -> None:
    """Inject faults into a cluster under load. The report shows outages and data loss."""


@drill_command.command("ls", short_help="List built-in and custom drills.")
@click.argument(
    "folder", metavar="[DIRECTORY]", required=False, type=PathType(file_okay=False, path_type=Path)
)
@found_option
@pass_session
def ls_command(session: Session, folder: Path | None, found: bool) -> None:
    """List the built-in drills and the YAML files in DIRECTORY.

    DIRECTORY defaults to ./drills, if it exists.
    """
    import msgspec

    from conclave.tools.drill.library import NAMES, built_in
    from conclave.tools.drill.library.own import FOLDER, own_drills
    from conclave.tools.scenario.run.consent import starts_cluster

    drills = [built_in(name) for name in NAMES]
    usual = Path(FOLDER)
    own = own_drills(folder or usual, any_owner=not found) if folder or usual.is_dir() else []
    rows = [
        {"name": drill.name, "title": drill.title, "own_cluster": starts_cluster(drill)}
        for drill in drills
    ]
    table = [[session.out(drill.name, "bold"), drill.title] for drill in drills]
    table += [
        [session.out(printable(each.file), "bold"), printable(each.error or each.title)]
        for each in own
    ]
    document = {
        "schema": "conclave/drills.v1",
        "drills": [*rows, *msgspec.to_builtins(own)],
    }
    session.result(document, columns(table, session.out.width))


@drill_command.command("show", short_help="Print a drill as YAML.")
@drill_argument
@pass_session
def show_command(session: Session, name: str) -> None:
    """Print a drill as YAML, as a starting point for your own."""
    from conclave.tools.scenario.plan.file import write_drill

    drill = find_drill(session, name)
    session.source(document_of(drill), [write_drill(drill).rstrip()])


@drill_command.command("new", short_help="Create a drill file.")
@click.argument("path", metavar="FILE", type=PathType(dir_okay=False, path_type=Path))
@click.option(
    "--from",
    "origin",
    default="leader-kill",
    show_default=True,
    metavar="DRILL",
    help="Drill to copy.",
)
@pass_session
def new_command(session: Session, path: Path, origin: str) -> None:
    """Copy a drill to FILE, where you can edit it."""
    from conclave.tools.scenario.plan.file import write_drill

    if path.suffix.lower() in (".toml", ".py"):
        raise Failure(
            f"cannot create {path}: new drills are YAML, but this extension means another format",
            code=Exit.USAGE,
            hint=command("drill.new", str(path.with_suffix(".yaml"))),
        )
    lines = write_drill(find_drill(session, origin)).splitlines(keepends=True)
    # Without `name`, a drill is named after its file.
    text = "".join(line for line in lines if not line.startswith("name: "))
    try:
        with open(path, "x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError:
        raise Failure(
            f"{path} already exists", code=Exit.CONFLICT, hint="choose a different file name"
        ) from None
    except OSError as error:
        raise Failure(f"cannot write {path}", cause=str(error)) from error
    document = {"schema": "conclave/drill-new.v1", "file": str(path)}
    session.done(document, [f"{path} written; next: {command('drill.run', str(path))}"])


@drill_command.command("schema", short_help="Print the JSON Schema of drill files.")
@pass_session
def schema_command(session: Session) -> None:
    """Print the JSON Schema of drill files, for editors."""
    import json

    from conclave.tools.scenario.plan.schema import drill_schema

    document = drill_schema()
    session.result(document, [json.dumps(document, indent=2)])


def seed_option(default: str) -> Callable[[Function], Function]:
    """Return the option `--seed`, with the default that its help names."""
    return click.option(
        "--seed", type=click.IntRange(1), help=f"Seed for random choices.  [default: {default}]"
    )


cluster_options = option_group(
    click.option("--own", is_flag=True, help="Use a new cluster, even if one is running."),
    click.option(
        "--service",
        "services",
        metavar="NAME",
        multiple=True,
        shell_complete=complete_service,
        help="Also measure how the drill affects this service (see `conclave service`); "
        "repeatable.",
    ),
    click.option("--with", "more", hidden=True, default="{}", help="Services as JSON."),
)
result_options = option_group(
    click.option("--dry-run", is_flag=True, help="Check and print the plan without running it."),
    click.option(
        "--report-dir",
        type=PathType(file_okay=False, path_type=Path),
        help="Directory for reports.  [default: in the cluster's data directory]",
    ),
    junit_option,
    values_option,
)
target_options = option_group(
    click.option(
        "--target",
        type=PathType(dir_okay=False, path_type=Path),
        help="Use the external etcd cluster that this file describes; see `conclave target`.",
    ),
    click.option(
        "--allow-quorum-loss",
        is_flag=True,
        help="With --target: allow steps that make the cluster lose quorum.",
    ),
    click.option(
        "--allow-writes",
        "prefixes",
        multiple=True,
        metavar="PREFIX",
        help="With --target: allow your programs to write under this prefix; repeatable.",
    ),
)
kube_option = click.option("--kube", is_flag=True, help="Add a Kubernetes control plane.")


def check_target_options(options: Mapping[str, Any]) -> None:
    """Refuse options that do not fit `--target`.

    Raises:
        click.UsageError: one of them was typed.
    """
    if options["target"] and (options.get("endpoints") or options["own"]):
        raise click.UsageError("--target cannot be used with --endpoints or --own")
    if not all(prefix and prefix.isprintable() for prefix in options["prefixes"]):
        raise click.UsageError("--allow-writes requires a key prefix, such as /shop/")


def refuse_external_kubernetes(name: str, drill: Drill, options: Mapping[str, Any]) -> None:
    """Raise a `Failure` if a drill would start a control plane on an external etcd."""
    for option in ("target", "endpoints"):
        if options.get(option) and drill.kubernetes:
            what = "--kube" if options["kube"] else f"the key 'kubernetes' of {name}"
            raise Failure(
                f"--{option} cannot be used with {what}",
                code=Exit.USAGE,
                cause="a control plane would write to the keys of an external etcd",
                hint=command("drill.run", name, kube=options["kube"]),
            )


@drill_command.command("validate", short_help="Validate a drill without running it.")
@drill_argument
@click.option(
    "-n", "--nodes", type=click.IntRange(1), help="Check against a new cluster of this size."
)
@target_options
@kube_option
@cluster_options
@data_loss_option
@compaction_option
@pass_session
def validate_command(session: Session, /, name: str, **options: Any) -> None:
    """Check that a drill can work, without running it.

    The checks are those of `conclave drill run` with the same options, against the cluster that it
    would use.
    """
    from conclave.cluster.client.client import ClusterClient
    from conclave.cluster.settings.config import ClusterConfig
    from conclave.tools.scenario.plan.position import naming_lines
    from conclave.tools.scenario.run.secret import naming_variables

    if options["nodes"] and options["target"]:
        raise click.UsageError("--target cannot be used with --nodes")
    check_target_options(options)
    options["own"] |= options["nodes"] is not None
    drill = find_drill(session, name, kube=options["kube"])
    refuse_external_kubernetes(name, drill, options)
    with naming_variables(drill), naming_lines(Path(name)):
        match prepare(session, [drill], options).cluster:
            case ClusterConfig() as config:
                where = f"{config.nodes} nodes"
            case ClusterClient() as client:
                where = f"the running cluster {client.name!r}"
            case visit:
                where = f"the etcd of {printable(visit.path.name)}"
    session.done(document_of(drill), [f"{drill.name} can run on {where}"])


def refuse_endpoint_options() -> None:
    """Refuse options that only make sense with `--endpoints`.

    Raises:
        click.UsageError: one of them was typed.
    """
    context = click.get_current_context()
    if context.get_parameter_source("period") is ParameterSource.COMMANDLINE:
        raise click.UsageError(
            "--for requires --endpoints; otherwise the drill's steps determine its duration"
        )
    for name in ("user", "password", "cacert", "cert", "key_file"):
        if context.params[name] is not None:
            option = name.removesuffix("_file")
            raise click.UsageError(
                f"--{option} requires --endpoints; clusters that conclave runs do not need this "
                "option"
            )


@drill_command.command("run", short_help="Run a drill; the exit code reports the result.")
@drill_argument
@click.option(
    "--repeat", type=click.IntRange(1), default=1, show_default=True, help="Number of runs."
)
@click.option(
    "--endpoints",
    metavar="HOST:PORT,…",
    help="Run only the load and checks against these etcd endpoints. A drill whose steps do more "
    "than wait is then inconclusive.",
)
@click.option(
    "--for",
    "period",
    type=duration,
    default="30s",
    show_default=True,
    help="With --endpoints: duration of the load.",
)
@target_options
@click.option("--yes", is_flag=True, help="With --target: skip the confirmation prompt.")
@kube_option
@client_tls_options
@user_options
@seed_option("the drill's seed, or random")
@cluster_options
@result_options
@data_loss_option
@compaction_option
@found_option
@click.option(
    "--command-file",
    hidden=True,
    type=PathType(path_type=Path),
    help="The file in which `conclave run` describes its command.",
)
@click.option(
    "--run-dir",
    hidden=True,
    type=PathType(path_type=Path),
    help="The directory that `conclave run` has created for the report.",
)
@pass_session
def run_command(session: Session, /, name: str, repeat: int, found: bool, **options: Any) -> None:
    """Run a drill on the running cluster, or on a new one if none is running.

    Exit codes: 0 passed, 10 over budget, 11 data lost or inconsistent, 12 inconclusive, 13 aborted.
    Faults are always removed at the end.
    """
    from conclave.tools.scenario.plan.position import naming_lines

    check_target_options(options)
    if not options["endpoints"]:
        refuse_endpoint_options()
    elif options["services"]:
        raise click.UsageError(
            "--service cannot be used with --endpoints: it requires a conclave cluster"
        )
    if options["endpoints"] and options["allow_data_loss"]:
        raise click.UsageError("--allow-data-loss cannot be used with --endpoints")

    def work(batch: Batch) -> None:
        find = find_drill if options["dry_run"] else find_runnable
        drill, file = find(session, name, found=found, kube=options["kube"]), file_of(name)
        refuse_external_kubernetes(name, drill, options)
        if options["endpoints"]:
            run_outside(session, batch, drill, options)
            return
        with naming_lines(file) if file else nullcontext():
            run_all(session, batch, [drill] * repeat, options, file=file)

    reported(session, name, options, work)


@drill_command.command("chaos", short_help="Inject random faults.")
@click.option(
    "--for",
    "period",
    type=duration,
    default="1m",
    show_default=True,
    help="Total duration of the run.",
)
@click.option(
    "--faults",
    metavar="KIND,…",
    help="Fault types to inject.  [default: all that the engine supports]",
)
@click.option(
    "--every",
    default="3s..8s",
    show_default=True,
    metavar="TIME..TIME",
    help="Minimum and maximum time between faults.",
)
@click.option(
    "--window",
    type=duration,
    default=WINDOW,
    show_default=True,
    help="Split a long run into windows of this duration, and check each separately.",
)
@click.option(
    "-n",
    "--nodes",
    type=click.IntRange(1),
    default=3,
    show_default=True,
    help="Number of nodes, if a new cluster is started.",
)
@seed_option("random")
@cluster_options
@result_options
@pass_session
def chaos_command(session: Session, /, **options: Any) -> None:
    """Inject random faults for a given time. `conclave drill replay` repeats them.

    Long runs are checked in separate windows. At the end, the cluster's memory, file and thread
    usage is compared with that at the start.
    """
    from conclave.tools.drill.plan.chaos import ETCD_KINDS, KINDS, windows
    from conclave.tools.drill.run.batch import draw_seed
    from conclave.tools.scenario.plan.notation import read_range

    try:
        every_ms = read_range(options["every"])
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--every") from error
    chosen = options["faults"].split(",") if options["faults"] else []
    for kind in chosen:
        if kind not in KINDS:
            raise click.BadParameter(
                f"unknown fault {kind!r}; use {', '.join(KINDS)}", param_hint="--faults"
            )

    def work(batch: Batch) -> None:
        running = None if options["own"] else running_cluster(session)
        status = running.status() if running else None
        names = [node["name"] for node in status["nodes"]] if status else []
        drills = windows(
            options["seed"] or draw_seed(),
            chosen or (ETCD_KINDS if status and status["engine"] == "etcd" else list(KINDS)),
            every_ms,
            options["period"],
            options["window"],
            names or [f"n{number}" for number in range(1, options["nodes"] + 1)],
        )
        run_all(session, batch, drills, {**options, "seed": None})

    reported(session, "chaos", options, work)


@drill_command.command("service", short_help="Test a service for common etcd client bugs.")
@click.argument("name", metavar="NAME", shell_complete=complete_service)
@click.option(
    "--faults",
    metavar="FAULT,…",
    help="Run only the drills for these faults. `restore` rolls back the writes of all clients."
    "  [default: all except `restore`, and `compaction` only with --allow-compaction]",
)
@click.option(
    "--allowed",
    type=duration,
    default="5s",
    show_default=True,
    help="Longest acceptable outage of the service. A larger value also makes the faults last "
    "longer.",
)
@seed_option("random")
@click.option(
    "--no-trace",
    is_flag=True,
    help="Do not restart the service with a trace for the drills, and without one afterwards.",
)
@result_options
@compaction_option
@pass_session
def service_command(session: Session, /, name: str, faults: str | None, **options: Any) -> None:
    """Run the built-in service drills against service NAME of the running cluster.

    The drills kill, pause, disconnect and slow down members, cause quorum loss, expire the
    replicas' leases, and drop responses. With --allow-compaction, they also compact the history
    while a watch is disconnected. The final table lists each weakness, its impact on users, and a
    suggested fix. A weakness is "not tested" if none of the service's checks can detect it.

    Exit codes: 0 none found, 10 found, 12 inconclusive or nothing tested.
    """
    from conclave.tools.cli.service_drills import drill_service, print_findings
    from conclave.tools.drill.library.weakness import WEAKNESSES

    chosen = faults.split(",") if faults else []
    if options["allowed"] <= 0:
        raise click.BadParameter("must be greater than 0", param_hint="--allowed")
    for fault in chosen:
        if fault not in WEAKNESSES:
            known = ", ".join(WEAKNESSES)
            raise click.BadParameter(f"unknown fault {fault!r}; use {known}", param_hint="--faults")
    found: dict[str, Finding] = {}

    def work(batch: Batch) -> None:
        client = connect(session, writes=True)
        drill_service(session, batch, client, name, chosen, options, found)

    reported(session, "service", options, work, lambda _: print_findings(session, name, found))


@drill_command.command("replay", short_help="Replay the run recorded in a report.")
@click.argument("run", metavar="REPORT", shell_complete=complete_report, default="")
@click.option(
    "--yes",
    is_flag=True,
    help="Skip the confirmation prompt for a report outside your data directory.",
)
@seed_option("the report's seed")
@cluster_options
@result_options
@data_loss_option
@compaction_option
@pass_session
def replay_command(session: Session, /, run: str, **options: Any) -> None:
    """Replay the run recorded in a report, with the same random choices and checks.

    The report lists the nodes and delays that were chosen, and --seed does not change them.

    A drill can run commands. If the report is outside your data directory, conclave lists them and
    asks for confirmation.
    """
    from conclave.tools.cli.drill_replay import replay
    from conclave.tools.drill.report.archive import find

    reported(session, "replay", options, lambda it: replay(session, it, find(run), options))


@drill_command.command("report", short_help="Print or export a report.")
@click.argument("runs", metavar="[REPORT]...", shell_complete=complete_report, nargs=-1)
@junit_option
@click.option("--github", is_flag=True, help="Append the report to the GitHub Actions job summary.")
@pass_session
def report_command(
    session: Session, runs: tuple[str, ...], junit: Path | None, github: bool
) -> None:
    """Print reports. REPORT is a run's directory, a directory with several runs, or a drill name.
    The default is the latest run."""
    from conclave.tools.drill.report.archive import find_all, load_report

    found = {folder: load_report(folder) for run in runs or ("",) for folder in find_all(run)}
    export(list(found.values()), junit, github)
    for folder, report in found.items():
        session.result(report_document(report), summary(session, folder, report))


@drill_command.command("reports", short_help="List reports, or delete old ones.")
@click.option(
    "--keep", type=click.IntRange(0), metavar="N", help="Delete all reports except the newest N."
)
@click.option("--older-than", type=duration, help="Delete reports older than this, such as 7d.")
@click.option("--dry-run", is_flag=True, help="Only list the reports that would be deleted.")
@pass_session
def reports_command(
    session: Session, keep: int | None, older_than: float | None, dry_run: bool
) -> None:
    """List the reports of all drills, oldest first. With -c, list those of one cluster.

    --keep and --older-than delete reports without asking. With both, a report is deleted if it is
    old and not among the newest N.
    """
    from datetime import UTC, datetime

    import msgspec

    from conclave.tools.drill.report.archive import delete, summaries, surplus

    found = summaries(typed_cluster())
    chosen = surplus(found, datetime.now(UTC), keep, older_than)
    if not dry_run:
        delete(chosen)
    left = [run for run in found if dry_run or run not in chosen]
    document = {
        "schema": "conclave/drill-reports.v1",
        "reports": msgspec.to_builtins(left),
        "deleted": [] if dry_run else msgspec.to_builtins(chosen),
        "would_delete": msgspec.to_builtins(chosen) if dry_run else [],
    }
    for run in chosen:
        action = "would delete" if dry_run else "deleted"
        session.note(f"{action} {run.run} ({format_bytes(run.size_bytes)})")
    session.result(document, reports_lines(left, session.out))


def typed_cluster() -> str | None:
    """The cluster that `-c` names. CONCLAVE_CLUSTER is ignored here: it is often set for other
    commands, and would hide reports."""
    context: click.Context | None = click.get_current_context()
    while context is not None:
        if context.get_parameter_source("cluster") is ParameterSource.COMMANDLINE:
            return context.ensure_object(Session).cluster
        context = context.parent
    return None


def reports_lines(runs: Sequence[Summary], paint: Paint) -> list[str]:
    """The table of `drill reports`."""
    if not runs:
        return [f"no reports; try: {command('drill.run', 'leader-kill')}"]
    titles = ("RUN", "CLUSTER", "OUTCOME", "DURATION", "SIZE")
    rows = [
        [
            printable(run.run),
            run.cluster or NONE,
            paint(outcome_text(run), "" if outcome_text(run) == "passed" else "yellow"),
            NONE if run.duration_ms is None else format_duration(run.duration_ms),
            format_bytes(run.size_bytes),
        ]
        for run in runs
    ]
    return titled_table(titles, rows, paint)


def outcome_text(run: Summary) -> str:
    """The outcome of a run, and whether its report has warnings."""
    from conclave.tools.drill.view.story import outcome_name

    outcome = outcome_name(run.outcome)
    return f"{outcome}, with warnings" if run.warnings else outcome


@drill_command.command("compare", short_help="Compare reports.")
@click.argument("a", metavar="A", shell_complete=complete_report)
@click.argument("b", metavar="B", shell_complete=complete_report)
@click.option(
    "--fail",
    is_flag=True,
    help="Exit with code 10 if a metric is worse in B.",
)
@pass_session
def compare_command(session: Session, a: str, b: str, fail: bool) -> None:
    """Compare reports. A and B are directories or names, as for `conclave drill report`. Use commas
    to give several for one side.

    A metric counts as worse only if the change is statistically significant, which requires at
    least five samples on each side. If no metric has that many, the exit code is 12.
    """
    import msgspec

    from conclave.tools.drill.report.archive import find_all, load_report
    from conclave.tools.drill.view.compare import (
        compare_reports,
        comparison_lines,
        is_decided,
        worsened,
    )

    sides = [
        [load_report(folder) for run in side.split(",") for folder in find_all(run)]
        for side in (a, b)
    ]
    found = compare_reports(*sides)
    session.result(msgspec.to_builtins(found), comparison_lines(found, session.out))
    if fail and (worse := worsened(found)):
        raise Failure(f"worse than {a}: {', '.join(worse)}", code=Exit.BUDGET)
    if is_decided(found):
        return
    void = [
        f"all runs of {letter} are inconclusive ({', '.join(reports[-1].reasons)})"
        for letter, reports in zip("AB", sides, strict=True)
        if all(report.exit_code == Exit.VOID for report in reports)
    ]
    if void:
        cause, hint = "\n".join(void), Hint("run the drill again")
    else:
        cause = "a metric needs at least five samples on each side"
        hint = Hint("add more faults to the drill, or use ", command("drill.run", repeat=5))
    raise Failure("the comparison is inconclusive", code=Exit.VOID, cause=cause, hint=hint)

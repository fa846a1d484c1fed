"""`conclave drill`: break a cluster on purpose under load, and measure the effect.

DRILL is the name of a built-in drill (`conclave drill ls`) or a file in YAML or Python. The package
`tools.drill` is imported on use, because `conclave --help` imports this module.
"""

from __future__ import annotations

from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.drill_run import (
    complete_drill,
    complete_report,
    document_of,
    export,
    find_drill,
    find_runnable,
    report_document,
    run_all,
    run_outside,
    running_cluster,
    summary,
)
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import CommandGroup, option_group
from conclave.tools.cli.framework.completion import complete_service
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.options.tls_options import client_tls_options
from conclave.tools.cli.options.user_options import user_options
from conclave.tools.settings.click_types import PathType, duration
from conclave.tools.settings.quantity import format_bytes, format_duration
from conclave.tools.terminal.view.status_view import NONE
from conclave.tools.terminal.view.table import columns, printable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conclave.tools.drill.report.archive import Summary
    from conclave.tools.terminal.view.colour import Paint


WINDOW = "5m"
drill_argument = click.argument("name", metavar="DRILL", shell_complete=complete_drill)
found_option = click.option(
    "--found", is_flag=True, hidden=True, help="Take only drills that belong to this account."
)
"""The dashboard passes `--found` for drill files that no user has named. Drills can run commands,
so such files have to belong to this user or root."""


@click.group(
    "drill", cls=CommandGroup, short_help="Break the cluster on purpose, and check the effect."
)
def drill_command() -> None:
    """Break a cluster on purpose under load. The report shows outages and lost data."""


@drill_command.command("ls", short_help="List the built-in drills, and yours.")
@click.argument(
    "folder", metavar="[FOLDER]", required=False, type=PathType(file_okay=False, path_type=Path)
)
@found_option
@pass_session
def ls_command(session: Session, folder: Path | None, found: bool) -> None:
    """List the built-in drills, and the YAML files in FOLDER.

    Without FOLDER, the files in ./drills are listed if it exists.
    """
    import msgspec

    from conclave.tools.drill.library import NAMES, built_in
    from conclave.tools.drill.library.own import FOLDER, own_drills

    drills = [built_in(name) for name in NAMES]
    usual = Path(FOLDER)
    own = own_drills(folder or usual, any_owner=not found) if folder or usual.is_dir() else []
    rows = [{"name": drill.name, "title": drill.title} for drill in drills]
    table = [[session.out(drill.name, "bold"), drill.title] for drill in drills]
    table += [
        [session.out(printable(each.file), "bold"), printable(each.error or each.title)]
        for each in own
    ]
    document = {
        "schema": "conclave/drills.v1",
        "drills": [*rows, *msgspec.to_builtins(own)],
    }
    session.result(document, columns(table))


@drill_command.command("show", short_help="Print a drill as YAML.")
@drill_argument
@pass_session
def show_command(session: Session, name: str) -> None:
    """Print a drill as YAML, for a file of your own."""
    from conclave.tools.drill.plan.file import write_drill

    drill = find_drill(session, name)
    session.source(document_of(drill), [write_drill(drill).rstrip()])


@drill_command.command("new", short_help="Create a drill of your own.")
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
    """Copy a drill to FILE, where you can change it."""
    from conclave.tools.drill.plan.file import write_drill

    if path.suffix.lower() in (".toml", ".py"):
        raise Failure(
            f"a new drill is YAML, and {path} would be read as another format",
            code=Exit.USAGE,
            hint=f"conclave drill new {quote(str(path.with_suffix('.yaml')))}",
        )
    lines = write_drill(find_drill(session, origin)).splitlines(keepends=True)
    # Without `name`, a drill is named after its file.
    text = "".join(line for line in lines if not line.startswith("name: "))
    try:
        with open(path, "x", encoding="utf-8") as file:
            file.write(text)
    except FileExistsError:
        raise Failure(
            f"{path} already exists", code=Exit.CONFLICT, hint="choose another FILE"
        ) from None
    except OSError as error:
        raise Failure(f"cannot write {path}", cause=str(error)) from error
    document = {"schema": "conclave/drill-new.v1", "file": str(path)}
    session.done(document, [f"{path} written; next: conclave drill run {quote(str(path))}"])


@drill_command.command("validate", short_help="Check a drill for mistakes.")
@drill_argument
@click.option(
    "-n",
    "--nodes",
    type=click.IntRange(1),
    default=3,
    show_default=True,
    help="Nodes of the cluster.",
)
@pass_session
def validate_command(session: Session, name: str, nodes: int) -> None:
    """Check the file of a drill, and whether its steps are possible, without running it."""
    from conclave.tools.drill.plan.drill import ClusterPlan
    from conclave.tools.drill.plan.validate import validate_drill, validate_new_cluster
    from conclave.tools.drill.run.cluster import cluster_config, unique_cluster_name
    from conclave.tools.drill.run.kubernetes import plane_of, require_programs
    from conclave.tools.drill.run.requirements import require_kubernetes
    from conclave.tools.drill.run.secret import naming_variables

    drill = find_drill(session, name)
    plan, judges = (
        drill.cluster or ClusterPlan(nodes=nodes),
        bool(drill.services or drill.kubernetes),
    )
    with naming_variables(drill):
        config = cluster_config(plan, unique_cluster_name(), judges_service=judges)
        if drill.cluster is None:
            validate_drill(drill, config.names)
        else:
            validate_new_cluster(drill, config)
        require_kubernetes(drill.services)
        require_programs(plane_of(drill), None)
    session.done(document_of(drill), [f"{drill.name} can run on {config.nodes} nodes"])


@drill_command.command("schema", short_help="Print the JSON Schema of drill files.")
@pass_session
def schema_command(session: Session) -> None:
    """Print the JSON Schema of drill files, for editors."""
    import json

    from conclave.tools.drill.plan.schema import drill_schema

    document = drill_schema()
    session.result(document, [json.dumps(document, indent=2)])


run_options = option_group(
    click.option(
        "--seed", type=click.IntRange(1), help="Seed of all random choices.  [default: random]"
    ),
    click.option("--own", is_flag=True, help="Use a new cluster, even if one is running."),
    click.option("--dry-run", is_flag=True, help="Print the plan, and do not run it."),
    click.option(
        "--report-dir",
        type=PathType(file_okay=False, path_type=Path),
        help="Folder for reports.  [default: in the cluster's data directory]",
    ),
    click.option(
        "--service",
        "services",
        metavar="NAME",
        multiple=True,
        shell_complete=complete_service,
        help="Judge this service of the cluster too; repeatable.",
    ),
    click.option("--with", "more", hidden=True, default="{}", help="Services as JSON."),
)


def refuse_endpoint_options() -> None:
    """Refuse options that only make sense with `--endpoints`.

    Raises:
        click.UsageError: one of them was typed.
    """
    context = click.get_current_context()
    if context.get_parameter_source("period") is ParameterSource.COMMANDLINE:
        raise click.UsageError(
            "--for needs --endpoints; otherwise the drill's steps decide how long it takes"
        )
    for name in ("user", "password", "cacert", "cert", "key_file"):
        if context.params[name] is not None:
            option = name.removesuffix("_file")
            raise click.UsageError(
                f"--{option} needs --endpoints; for your own clusters it is not necessary"
            )


@drill_command.command("run", short_help="Run a drill; the exit code tells the result.")
@drill_argument
@click.option(
    "--repeat", type=click.IntRange(1), default=1, show_default=True, help="Number of runs."
)
@click.option(
    "--endpoints", metavar="HOST:PORT,…", help="Any etcd: load and checks, without faults."
)
@click.option(
    "--for",
    "period",
    type=duration,
    default="30s",
    show_default=True,
    help="Duration, with --endpoints.",
)
@click.option(
    "--target",
    type=PathType(dir_okay=False, path_type=Path),
    help="File of an etcd that others run; see conclave target.",
)
@click.option("--allow-quorum-loss", is_flag=True, help="With --target: steps may take the quorum.")
@click.option(
    "--allow-compaction", is_flag=True, help="With --target: steps may compact the history."
)
@click.option(
    "--allow-writes",
    "prefixes",
    multiple=True,
    metavar="PREFIX",
    help="With --target: your programs may write these keys; repeatable.",
)
@click.option("--yes", is_flag=True, help="With --target: do not ask.")
@click.option("--kube", is_flag=True, help="Give the drill a Kubernetes control plane.")
@client_tls_options
@user_options
@run_options
@found_option
@pass_session
def run_command(session: Session, /, name: str, repeat: int, found: bool, **options: Any) -> None:
    """Run a drill on the running cluster, or on a new one if none is running.

    Exit codes: 0 passed, 10 over budget, 11 data lost or inconsistent, 12 undecided, 13 aborted.
    All faults are ended in any case.
    """
    if options["target"] and (options["endpoints"] or options["own"]):
        raise click.UsageError("--target excludes --endpoints and --own")
    if not all(prefix and prefix.isprintable() for prefix in options["prefixes"]):
        raise click.UsageError("--allow-writes needs the beginning of some keys, such as /shop/")
    if not options["endpoints"]:
        refuse_endpoint_options()
    elif options["services"]:
        raise click.UsageError("--service needs a cluster of conclave, not --endpoints")
    find = find_drill if options["dry_run"] else find_runnable
    drill = find(session, name, found=found, kube=options["kube"])
    for option in ("target", "endpoints"):
        if options[option] and drill.kubernetes:
            what = "--kube" if options["kube"] else f"the key 'kubernetes' of {name}"
            raise Failure(
                f"--{option} excludes {what}",
                code=Exit.USAGE,
                cause="a control plane would write to the keys of an external etcd",
                hint=f"conclave drill run {quote(name)}{' --kube' * options['kube']}",
            )
    if options["endpoints"] and not options["dry_run"]:
        run_outside(session, drill, options)
    else:
        run_all(session, [drill] * repeat, options)


@drill_command.command("chaos", short_help="Inject random faults.")
@click.option("--for", "period", type=duration, default="1m", show_default=True, help="Duration.")
@click.option("--faults", metavar="KIND,…", help="Kinds of faults.  [default: all]")
@click.option(
    "--every",
    default="3s..8s",
    show_default=True,
    metavar="TIME..TIME",
    help="Time between faults.",
)
@click.option(
    "--window",
    type=duration,
    default=WINDOW,
    show_default=True,
    help="Period that is checked at once.",
)
@click.option(
    "-n",
    "--nodes",
    type=click.IntRange(1),
    default=3,
    show_default=True,
    help="Nodes of a new cluster.",
)
@run_options
@pass_session
def chaos_command(session: Session, /, **options: Any) -> None:
    """Inject random faults for some time. `conclave drill replay` repeats them.

    Longer runs are checked in windows. At the end, memory, files and threads of the cluster are
    compared with those at the start.
    """
    from conclave.tools.drill.plan.chaos import KINDS, windows
    from conclave.tools.drill.plan.notation import read_range
    from conclave.tools.drill.run.batch import draw_seed

    try:
        every_ms = read_range(options["every"])
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--every") from error
    running = None if options["own"] else running_cluster(session)
    status = running.status() if running is not None else None
    names = [node["name"] for node in status["nodes"]] if status is not None else []
    chosen = options["faults"].split(",") if options["faults"] else list(KINDS)
    for kind in chosen:
        if kind not in KINDS:
            raise click.BadParameter(f"{kind!r}: use {', '.join(KINDS)}", param_hint="--faults")
    drills = windows(
        options["seed"] or draw_seed(),
        chosen,
        every_ms,
        options["period"],
        options["window"],
        names or [f"n{number}" for number in range(1, options["nodes"] + 1)],
    )
    run_all(session, drills, {**options, "seed": None})


@drill_command.command("service", short_help="Find the weaknesses of a service.")
@click.argument("name", metavar="NAME", shell_complete=complete_service)
@click.option(
    "--faults", metavar="FAULT,…", help="Only some of the drills.  [default: all but restore]"
)
@click.option(
    "--allowed",
    type=duration,
    default="5s",
    show_default=True,
    help="Longest acceptable outage. The faults last accordingly.",
)
@click.option("--seed", type=click.IntRange(1), help="Seed of all random choices.")
@click.option("--dry-run", is_flag=True, help="Print the drills, and do not run them.")
@click.option(
    "--report-dir",
    type=PathType(file_okay=False, path_type=Path),
    help="Folder for reports.  [default: in the cluster's data directory]",
)
@pass_session
def service_command(session: Session, /, name: str, faults: str | None, **options: Any) -> None:
    """Run the ready-made drills for service NAME of the running cluster.

    Members are killed, paused, cut off and slowed; the quorum is lost; a watch is cut off while the
    history is compacted; replicas lose their leases; responses are lost. The table at the end shows
    which weaknesses the service has, what they cost its users, and the usual fix. A weakness that
    no key of the service could show is "not tested".

    Exit codes: 0 none found, 10 found, 12 inconclusive.
    """
    from conclave.tools.cli.service_drills import drill_service
    from conclave.tools.drill.library.weakness import WEAKNESSES

    chosen = faults.split(",") if faults else []
    if options["allowed"] <= 0:
        raise click.BadParameter("it has to be more than 0", param_hint="--allowed")
    for fault in chosen:
        if fault not in WEAKNESSES:
            known = ", ".join(WEAKNESSES)
            raise click.BadParameter(f"{fault!r}: use {known}", param_hint="--faults")
    drill_service(session, connect(session), name, chosen, options)


@drill_command.command("replay", short_help="Repeat the run of a report.")
@click.argument("run", metavar="REPORT", shell_complete=complete_report, default="")
@click.option("--yes", is_flag=True, help="Run the commands of a report from elsewhere.")
@run_options
@pass_session
def replay_command(session: Session, /, run: str, yes: bool, **options: Any) -> None:
    """Repeat the run of a report, with the same random choices.

    A drill can run commands. If the report is not in your data folder, they are shown first, and
    you are asked.
    """
    import os

    from conclave.tools.drill.plan.file import read_drill
    from conclave.tools.drill.plan.program import programs_of
    from conclave.tools.drill.report.archive import find, load_own, load_report

    folder = find(run)
    own = load_own(folder)
    report = own or load_report(folder)
    drill = read_drill(report.plan, f"{report.name}.yaml", os.environ)
    if own is None and not options["dry_run"]:
        for command in programs_of(drill):
            session.note(f"it runs: {printable(command)}")
        question = f"repeat the drill of {folder}, which is not in your data folder"
        confirm(session, question, yes, "nothing was run")
    run_all(session, [drill], options)


@drill_command.command("report", short_help="Print or export a report.")
@click.argument("runs", metavar="[REPORT]...", shell_complete=complete_report, nargs=-1)
@click.option(
    "--junit",
    type=PathType(dir_okay=False, path_type=Path),
    help="Write a JUnit XML file for CI.",
)
@click.option("--github", is_flag=True, help="Append to the job summary of GitHub Actions.")
@pass_session
def report_command(
    session: Session, runs: tuple[str, ...], junit: Path | None, github: bool
) -> None:
    """Print reports. REPORT is the folder of a run, a folder with several runs, or the name of a
    drill. Default: the newest run."""
    from conclave.tools.drill.report.archive import find_all, load_report

    found = {folder: load_report(folder) for run in runs or ("",) for folder in find_all(run)}
    export(list(found.values()), junit, github)
    for folder, report in found.items():
        session.result(report_document(report), summary(session, folder, report))


@drill_command.command("reports", short_help="List reports, or delete old ones.")
@click.option("--keep", type=click.IntRange(0), metavar="N", help="Delete all except the newest N.")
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
        return ["no reports; try: conclave drill run leader-kill"]
    titles = ("RUN", "CLUSTER", "OUTCOME", "TOOK", "SIZE")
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
    return columns([[paint(title, "bold") for title in titles], *rows])


def outcome_text(run: Summary) -> str:
    """The outcome of a run, and whether its report has warnings."""
    return f"{run.outcome}, with warnings" if run.warnings else run.outcome


@drill_command.command("compare", short_help="Compare reports.")
@click.argument("a", metavar="A", shell_complete=complete_report)
@click.argument("b", metavar="B", shell_complete=complete_report)
@click.option(
    "--fail",
    is_flag=True,
    help="Exit with code 10 if a figure is worse in B, and with 12 if none can be compared.",
)
@pass_session
def compare_command(session: Session, a: str, b: str, fail: bool) -> None:
    """Compare reports. A and B are folders or names, as for `conclave drill report`; separate
    several of one side by commas.

    A figure is worse if more than chance explains the change. That takes five values on each side.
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
        f"all runs of {letter} are void ({', '.join(reports[-1].reasons)})"
        for letter, reports in zip("AB", sides, strict=True)
        if all(report.exit_code == Exit.VOID for report in reports)
    ]
    if void:
        cause, hint = "\n".join(void), "run the drill again"
    else:
        cause = "a figure needs five values on each side"
        hint = "use more faults, or conclave drill run --repeat 5"
    if fail:
        raise Failure("nothing was decided", code=Exit.VOID, cause=cause, hint=hint)
    session.note(f"nothing was decided: {cause}; {hint}")

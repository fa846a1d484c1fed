"""Runs drills for `conclave drill`, `run` and `check`, and prints their reports."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Any, cast

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import NotRunning
from conclave.cluster.model.hints import command, separated
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.errors import failure_from
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.launch_progress import tilde
from conclave.tools.cli.options.connection import load_token
from conclave.tools.cli.options.tls_options import client_files
from conclave.tools.terminal.progress_bar import ProgressBar
from conclave.tools.terminal.view.table import columns, printable

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from conclave.tools.drill.judge.symptom import Trial
    from conclave.tools.drill.report.document import Report
    from conclave.tools.drill.run.footprint import Footprint
    from conclave.tools.drill.run.runner import OnProgress
    from conclave.tools.scenario.plan.drill import Drill


FILES = (".yaml", ".yml", ".json", ".toml", ".py")
OWN_HINT = "add --own to run the drill on a temporary cluster"


def find_drill(session: Session, name: str, *, found: bool = False, kube: bool = False) -> Drill:
    """Return a built-in drill by name, or the drill in a file. A Python file is parsed but not
    executed, so its drill can only be shown (see `find_runnable`).

    Args:
        found: no user has named the file, so it has to belong to this user or root.
        kube: the drill gets a control plane.

    Raises:
        BadDrill: there is no such drill, or its file is wrong.
    """
    from conclave.tools.drill.library import built_in
    from conclave.tools.drill.library.own import load_found
    from conclave.tools.drill.plan.source import read_source
    from conclave.tools.scenario.plan.file import load_drill

    if name.lower().endswith(".py"):
        drill = read_source(
            Path(name),
            lambda key: session.note(f"{key} is not shown because it is computed at run time"),
        )
        return with_kubernetes(drill, kube)
    if path := file_of(name):
        return (load_found if found else load_drill)(path, kubernetes=kube)
    return with_kubernetes(built_in(name), kube)


def file_of(name: str) -> Path | None:
    """Return the file that DRILL names; None = it names a built-in drill."""
    from conclave.tools.drill.library import NAMES

    is_file = name.lower().endswith(FILES) or "/" in name
    return Path(name) if is_file or (name not in NAMES and os.path.isfile(name)) else None


def find_runnable(session: Session, name: str, *, found: bool = False, kube: bool = False) -> Drill:
    """Find a drill that will run. Unlike `find_drill`, it executes a file in Python.

    Raises:
        BadDrill: there is no such drill, or its file is wrong.
    """
    from conclave.tools.drill.run.script import load_script

    if name.lower().endswith(".py"):
        return with_kubernetes(load_script(Path(name)), kube)
    return find_drill(session, name, found=found, kube=kube)


def with_kubernetes(drill: Drill, wanted: bool) -> Drill:
    """Return a drill with a control plane if one is wanted, and otherwise as it is."""
    import msgspec

    from conclave.tools.scenario.plan.drill import KubernetesPlan

    if drill.kubernetes or not wanted:
        return drill
    return msgspec.structs.replace(drill, kubernetes=KubernetesPlan())


def run_all(
    session: Session,
    drills: list[Drill],
    options: Mapping[str, Any],
    trial: Trial | None = None,
    file: Path | None = None,
) -> None:
    """Run drills on one cluster, and print each report.

    Args:
        trial: the run of `conclave drill service` that is replayed.
        file: that of the drills, for the line of a step that fails.

    Raises:
        Failure: a drill did not pass; the worst one decides the exit code.
    """
    from conclave.tools.drill.run.batch import run_drills, with_seed
    from conclave.tools.drill.run.cluster import open_cluster
    from conclave.tools.drill.run.footprint import footprint, growth_lines
    from conclave.tools.drill.run.weakness import with_checks_of
    from conclave.tools.scenario.plan.position import locator, nowhere
    from conclave.tools.scenario.run.consent import Consent
    from conclave.tools.scenario.run.secret import naming_variables

    drills = [
        with_services(with_seed(drill, options["seed"]), options["services"], options["more"])
        for drill in drills
    ]
    if options["dry_run"]:
        show_plans(session, drills)
        return
    opened: AbstractContextManager[tuple[ClusterClient, Path]]
    locate = locator(file) if file else nowhere
    target_state, consent = None, Consent.of(options)
    if options.get("target"):
        from conclave.tools.cli.target_run import open_outside

        drills, opened, target_state = open_outside(session, drills, options)
        consent = consent._replace(allow_data_loss=False)  # on a target, it allows only a kill
    else:
        running = cluster_for(session, drills[0], options)
        if running is None or drills[0].cluster is not None:
            consent = consent._replace(allow_data_loss=True)
        opened = open_cluster(drills[0], running, session.note)
    ended: list[tuple[Path, Report]] = []
    try:
        with naming_variables(*drills), opened as (client, root):
            first = last = footprint(client.status())
            reports = options["report_dir"] or root
            with ProgressBar(drills[0].name, shown=session.draws) as gauge:
                begin, command_exit = announcer(session, gauge), options.get("command_exit")
                runs = run_drills(
                    drills,
                    client,
                    reports,
                    begin,
                    target_state,
                    command_exit,
                    consent=consent,
                    locate=locate,
                )
                for folder, report in with_checks_of(trial, client, runs) if trial else runs:
                    ended.append((folder, report))
                    last = footprint(client.status())
                    gauge.move(len(ended), len(drills))
                    if not session.json:
                        with gauge.lifted():
                            session.done({}, summary(session, folder, report))
    finally:  # also after an interruption
        if session.json and ended:
            session.result(runs_document(ended, first, last), [])
    if len(drills) > 1:
        session.note("\n".join(columns(growth_lines(first, last), session.err.width)))
    check_passed(ended)


def cluster_for(session: Session, drill: Drill, options: Mapping[str, Any]) -> ClusterClient | None:
    """The running cluster, if a drill may use it; None = it gets a new one.

    Raises:
        Failure: the drill lacks consent for its steps, and needs a service of the running cluster.
    """
    from conclave.tools.scenario.run.consent import Consent, brings_services

    running = None if options["own"] else running_cluster(session)
    if not running or drill.cluster:
        return running
    if not (lack := Consent.of(options).on(running.status()).lack_for(drill)):
        return running
    name, hint = printable(drill.name), f"to run it on {running.name!r}, add {lack.options}"
    if options["services"] or not brings_services(drill):
        text = f"{name} {lack.deed}, and needs a service of the running cluster"
        raise Failure(text, code=Exit.USAGE, hint=hint)
    session.note(
        f"{name} {lack.deed}, so it runs on a temporary cluster with default settings; {hint}"
    )
    return None


def with_services(drill: Drill, names: Sequence[str], more: str) -> Drill:
    """Add services to a drill: the cluster's services in `names`, and those declared in `more`.
    `more` is JSON from `conclave run`, in the format of `services` in drill files."""
    import msgspec

    from conclave.tools.scenario.plan.service import ServicePlan

    added = dict.fromkeys(names, ServicePlan()) | msgspec.json.decode(
        more, type=dict[str, ServicePlan]
    )
    return msgspec.structs.replace(drill, services={**added, **drill.services})


def run_outside(session: Session, drill: Drill, options: Mapping[str, Any]) -> None:
    """Put a drill's load on any etcd, without faults, and check the answers and the budget.

    Raises:
        Failure: the drill did not pass.
    """
    from datetime import UTC, datetime

    from conclave.tools.drill.report.archive import new_folder, standalone_reports
    from conclave.tools.drill.run.batch import with_seed
    from conclave.tools.drill.run.rejudge import save_run
    from conclave.tools.drill.run.runner import observe_etcd

    session.warn([f"--endpoints runs only the load and the checks of {drill.name}, and no step"])
    drill = with_seed(drill, options["seed"])
    endpoints = options["endpoints"].split(",")
    root = options["report_dir"] or standalone_reports()
    folder = new_folder(root, drill.name, datetime.now(UTC))
    tls, token = client_files(options, None), load_token(session, options)
    with ProgressBar(drill.name, shown=session.draws) as gauge:
        show_step = announcer(session, gauge)(drill)
        report = observe_etcd(drill, endpoints, tls, folder, options["period"], show_step, token)
    save_run(report, folder)
    session.result(report_document(report), summary(session, folder, report))
    check_passed([(folder, report)])


def running_cluster(session: Session) -> ClusterClient | None:
    """The running cluster; None = none is running.

    Raises:
        Failure: the cluster that `-c` names is not running.
    """
    client = connect(session)
    try:
        client.ping()
    except NotRunning as error:
        if session.cluster:
            failure = failure_from(error, session)
            failure.advice = separated("; or ", failure.advice, OWN_HINT)
            raise failure from error
        return None
    return connect(session, writes=True)


def show_plans(session: Session, drills: Sequence[Drill]) -> None:
    """Print the plans of drills as YAML."""
    from conclave.tools.scenario.plan.file import write_drill

    texts = [write_drill(drill).rstrip() for drill in drills]
    documents = [document_of(drill) for drill in drills]
    session.result(
        documents[0] if len(drills) == 1 else {"schema": "conclave/drills.v1", "drills": documents},
        "\n---\n".join(texts).splitlines(),
    )


def announcer(session: Session, gauge: ProgressBar) -> Callable[[Drill], OnProgress]:
    """Return a function that prints the title of a drill, and returns one that prints its steps."""

    def announce(drill: Drill) -> OnProgress:
        name, title = printable(drill.name), printable(drill.title)
        session.note(f"{session.err(name, 'bold')}  seed {drill.seed}  {title}")

        def show_step(at_ms: float, text: str) -> None:
            session.note(f"{at_ms / 1e3:8.2f} s  {printable(text)}")
            gauge.say(f"{drill.name}: {printable(text)}")

        return show_step

    return announce


def summary(session: Session, folder: Path, report: Report) -> list[str]:
    """The report for a terminal, and the path of the complete one."""
    from conclave.tools.drill.report.archive import handle
    from conclave.tools.drill.view.text import report_lines

    path = str(folder / "report.html")
    where = tilde(path) if quote(path) == path else quote(path)
    replay = command("drill.replay", handle(folder), c=session.cluster)
    return [*report_lines(report, session.out), f"report: {where}    {replay}"]


def check_passed(ended: Sequence[tuple[Path, Report]]) -> None:
    """Check that all drills passed.

    Args:
        ended: each report with its folder.

    Raises:
        Failure: with the worst headline, and the exit code of the worst outcome.
    """
    from conclave.tools.drill.report.archive import handle
    from conclave.tools.drill.report.document import SEVERITY
    from conclave.tools.drill.report.gravity import run_order

    failed = [run for run in ended if run[1].exit_code]
    if failed:
        folder, worst = min(failed, key=lambda run: run_order(run[1]))
        text = worst.reasons[0] if worst.reasons else worst.outcome
        if len(ended) > 1:
            text = f"{len(failed)} of {len(ended)} runs did not pass: {worst.name}: {text}"
        code = max((report.exit_code for _, report in failed), key=SEVERITY.index)
        raise Failure(text, code=Exit(code), hint=command("drill.report", handle(folder)))


def export(reports: Sequence[Report], junit: Path | None, github: bool) -> None:
    """Write reports for JUnit and GitHub Actions."""
    if junit is not None:
        from conclave.tools.drill.view.junit import junit_xml

        with writing(junit):
            junit.write_text(junit_xml(reports), encoding="utf-8")
    if github:
        from conclave.tools.drill.view.markdown import github_summary

        append_job_summary("".join(map(github_summary, reports)))


def append_job_summary(text: str) -> None:
    """Add Markdown to the summary of a job in GitHub Actions.

    Raises:
        Failure: this is not such a job, or its file cannot be written.
    """
    path = os.environ.get("GITHUB_STEP_SUMMARY")
    if path is None:
        raise Failure(
            "--github works only in GitHub Actions", cause="GITHUB_STEP_SUMMARY is not set"
        )
    with writing(path), open(path, "a", encoding="utf-8") as file:
        file.write(text)


@contextmanager
def writing(path: Path | str) -> Iterator[None]:
    """Turn an OSError into a failure that names the file.

    Raises:
        Failure: the file cannot be written.
    """
    try:
        yield
    except OSError as error:
        raise Failure(
            f"cannot write {path}",
            cause=error.strerror or str(error),
            hint="choose a path in an existing, writable directory",
        ) from error


def document_of(drill: Drill) -> dict[str, Any]:
    """A drill as JSON, with the keys of drill files."""
    from conclave.tools.scenario.plan.file import drill_document

    return drill_document(drill)


def report_document(report: Report) -> dict[str, Any]:
    """The content of report.json."""
    import msgspec

    found = msgspec.to_builtins(report)
    return cast("dict[str, Any]", found)


def runs_document(
    ended: Sequence[tuple[Path, Report]], first: Footprint, last: Footprint
) -> dict[str, Any]:
    """The report of one drill, or a list with the memory, files and threads of the cluster."""
    rows = [{**report_document(report), "folder": str(folder)} for folder, report in ended]
    if len(rows) == 1:
        return rows[0]
    growth = {"first": first, "last": last}
    return {"schema": "conclave/drill-runs.v1", "runs": rows, "footprint": growth}


def complete_drill(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of built-in drills, from their files."""
    from click.shell_completion import CompletionItem

    folder = Path(__file__).parents[1] / "drill" / "library"
    names = sorted(path.stem for path in folder.glob("*.yaml"))
    return [CompletionItem(name) for name in names if name.startswith(incomplete)]


def complete_report(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Complete the names of reports, and of drills that have one."""
    from click.shell_completion import CompletionItem

    from conclave.tools.drill.report.archive import drill_of, folders

    known = folders()
    names = dict.fromkeys([*map(drill_of, known), *(folder.name for folder in reversed(known))])
    return [CompletionItem(name) for name in names if name.startswith(incomplete)]

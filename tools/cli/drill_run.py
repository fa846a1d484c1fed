"""Runs drills for `conclave drill`, `run` and `check`, and prints their reports."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import NotRunning
from conclave.cluster.model.external import check_may_drill
from conclave.cluster.model.hints import separated
from conclave.tools.cli.drill_result import summary, writing
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.errors import failure_from
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.options.connection import load_token
from conclave.tools.cli.options.tls_options import client_files
from conclave.tools.terminal.progress_bar import ProgressBar
from conclave.tools.terminal.view.table import columns, printable

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from conclave.cluster.settings.config import ClusterConfig
    from conclave.tools.cli.target_run import Control, Visit
    from conclave.tools.drill.judge.symptom import Trial
    from conclave.tools.drill.report.document import Report
    from conclave.tools.drill.run.batch import Batch
    from conclave.tools.drill.run.runner import OnProgress
    from conclave.tools.scenario.plan.drill import Drill
    from conclave.tools.scenario.run.consent import Consent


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


class Prepared(NamedTuple):
    """Drills that can work on their cluster."""

    drills: list[Drill]
    cluster: ClusterClient | ClusterConfig | Visit
    consent: Consent


def prepare(session: Session, drills: Sequence[Drill], options: Mapping[str, Any]) -> Prepared:
    """Choose the cluster of drills, and refuse those that cannot work on it. Nothing is changed.

    Raises:
        ClusterError, Failure: the reason for the refusal.
    """
    from msgspec.structs import replace

    from conclave.tools.drill.run.cluster import new_cluster
    from conclave.tools.drill.run.preflight import preflight
    from conclave.tools.scenario.run.consent import Consent

    drills = [with_services(drill, options["services"], options["more"]) for drill in drills]
    consent = Consent.of(options)
    if options.get("target"):
        from conclave.tools.cli.target_run import plan_visit

        visit = plan_visit(drills, options)
        # On a target, that option allows only a kill.
        return Prepared(visit.drills, visit, consent._replace(allow_data_loss=False))
    running = cluster_for(session, drills[0], options)
    if running is None:
        consent = consent._replace(allow_data_loss=True)
    cluster = running or new_cluster(drills[0], options.get("nodes"))
    for drill, _ in groupby(replace(drill, seed=0) for drill in drills):
        preflight(drill, cluster, consent)
    return Prepared(drills, cluster, consent)


def run_all(
    session: Session,
    batch: Batch,
    drills: list[Drill],
    options: Mapping[str, Any],
    trial: Trial | None = None,
    file: Path | None = None,
) -> None:
    """Run drills on one cluster, and print each report.

    Args:
        trial: the run of `conclave drill service` that is replayed.
        file: that of the drills, for the line of a step that fails.
    """
    from conclave.cluster.settings.config import ClusterConfig
    from conclave.tools.drill.run.batch import run_drills, with_seed
    from conclave.tools.drill.run.cluster import open_cluster
    from conclave.tools.drill.run.footprint import growth_lines
    from conclave.tools.drill.run.weakness import with_checks_of
    from conclave.tools.scenario.plan.position import locator, nowhere
    from conclave.tools.scenario.run.secret import naming_variables

    batch.waiting = [with_seed(drill, options["seed"]) for drill in drills]
    locate, target_state = locator(file) if file else nowhere, None
    with naming_variables(*drills):
        drills, cluster, consent = prepare(session, batch.waiting, options)
        if options["dry_run"]:
            show_plans(session, drills)
            return
        batch.waiting = drills
        if isinstance(cluster, ClusterConfig):
            batch.begin()  # the start of its own cluster is a part of the run
        opened: Control
        if isinstance(cluster, ClusterClient | ClusterConfig):
            opened = open_cluster(cluster, session.note)
        else:
            opened, target_state = cluster.open(session, options["yes"])
        with opened as (client, root), ProgressBar(drills[0].name, shown=session.draws) as gauge:
            batch.root = batch.root or root
            runs = run_drills(
                drills,
                client,
                batch,
                announcer(session, gauge),
                target_state,
                options.get("command_file"),
                consent=consent,
                locate=locate,
            )
            for folder, report in with_checks_of(trial, client, runs) if trial else runs:
                gauge.move(len(batch.ended), len(drills))
                if not session.json:
                    with gauge.lifted():
                        session.done({}, summary(session, folder, report))
    if len(drills) > 1:
        session.note("\n".join(columns(growth_lines(*batch.footprints), session.err.width)))


def cluster_for(session: Session, drill: Drill, options: Mapping[str, Any]) -> ClusterClient | None:
    """The running cluster, if a drill may use it; None = it gets a new one.

    Raises:
        Failure: the drill lacks consent for its steps, and needs a service of the running cluster.
    """
    from conclave.tools.scenario.run.consent import Consent, brings_services

    running = None if options["own"] else running_cluster(session)
    if not running or drill.cluster:
        return None
    check_may_drill(running.status())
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


def run_outside(session: Session, batch: Batch, drill: Drill, options: Mapping[str, Any]) -> None:
    """Put a drill's load on any etcd, without faults, and check the answers and the budget."""
    from conclave.tools.drill.run.batch import with_seed
    from conclave.tools.drill.run.runner import observe_etcd

    drill = with_seed(drill, options["seed"])
    batch.waiting, tls = [drill], client_files(options, None)
    if options["dry_run"]:
        show_plans(session, [drill])
        return
    session.warn([f"--endpoints runs only the load and the checks of {drill.name}, and no step"])
    endpoints, token = options["endpoints"].split(","), load_token(session, options)
    folder = batch.begin()
    with ProgressBar(drill.name, shown=session.draws) as gauge:
        show_step = announcer(session, gauge)(drill)
        report = observe_etcd(drill, endpoints, tls, folder, options["period"], show_step, token)
    batch.finish(report)
    if not session.json:
        session.done({}, summary(session, folder, report))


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


def document_of(drill: Drill) -> dict[str, Any]:
    """A drill as JSON, with the keys of drill files."""
    from conclave.tools.scenario.plan.file import drill_document

    return drill_document(drill)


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

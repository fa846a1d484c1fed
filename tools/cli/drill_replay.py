"""Runs the drill of a report again, with its checks, for `conclave drill replay`.

A report contains the executed steps, and most checks follow from them. Two kinds do not: the
weakness that `conclave drill service` looks for, and the assertions of a drill in Python.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec.structs import asdict, replace

from conclave.cluster.model.hints import command
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.drill_run import run_all, show_plans
from conclave.tools.cli.framework.session import Session
from conclave.tools.drill.library.weakness import ROLLS_BACK, fault_of
from conclave.tools.drill.plan.program import programs_of
from conclave.tools.drill.report.archive import load_own, load_report
from conclave.tools.drill.report.document import Report
from conclave.tools.drill.run.batch import Batch
from conclave.tools.drill.run.rejudge import load_trial
from conclave.tools.drill.run.script import load_script, script_file
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.file import read_drill
from conclave.tools.terminal.view.table import printable


def replay(session: Session, batch: Batch, folder: Path, options: Mapping[str, Any]) -> None:
    """Replay the run in a directory, and print the new report.

    Raises:
        BadDrill: the directory has no valid run, or the replay lacks consent for a rollback.
        Failure: the user did not confirm.
    """
    own = load_own(folder)
    report = own or load_report(folder)
    if not report.plan:
        raise BadDrill(f"the run in {folder} has no steps to replay", hint=command("drill.reports"))
    drill = read_drill(report.plan, f"{report.name}.yaml", os.environ)
    batch.waiting = [drill]
    if fault_of(report.name, report.title) == "restore" and not options["allow_data_loss"]:
        raise BadDrill(ROLLS_BACK, hint="to replay it, add --allow-data-loss")
    trial, script = load_trial(report, folder), _failed_script(report)
    if options["dry_run"]:
        # The checks of a cluster with settings or Kubernetes run its programs for their versions.
        if own is None and (drill.cluster or drill.kubernetes) and programs_of(drill):
            session.note("the drill is not checked, because it is outside your data directory")
            show_plans(session, [drill])
        else:
            run_all(session, batch, [drill], options)
        return
    if own is None:
        for program in (*programs_of(drill), *([str(script)] if script else [])):
            session.note(f"the drill runs: {printable(program)}")
        question = f"replay the drill in {folder}, which is outside your data directory"
        confirm(session, question, options["yes"], "nothing was run")
    if script:
        drill = replace(load_script(script), **asdict(drill))
    elif not trial and (warning := _omitted_checks(report, session.cluster)):
        session.note(f"{session.err('warning:', 'yellow', 'bold')} {printable(warning)}")
    run_all(session, batch, [drill], options, trial)


def _failed_script(report: Report) -> Path | None:
    """Return the unchanged file of a Python drill that did not pass."""
    if report.script is None or not report.exit_code:
        return None
    path = Path(report.script.path)
    return path if script_file(path) == report.script else None


def _omitted_checks(report: Report, cluster: str | None) -> str | None:
    """Return which checks a replay of the steps alone leaves out; None = none."""
    if report.script:
        whole = command("drill.run", report.script.path, seed=report.seed, c=cluster)
        return f"this replay has the faults of a Python drill, but not its assertions: {whole}"
    if fault := fault_of(report.name, report.title):
        whole = command("drill.service", "NAME", faults=fault, c=cluster)
        return f"this run has no recorded weakness check, so its replay has none: {whole}"
    return None

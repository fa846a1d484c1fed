"""Runs the search of `conclave explore`, and prints and writes its report."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from math import inf
from pathlib import Path
from typing import Any, Final

import click
import msgspec
from msgspec.structs import replace

from conclave.cluster.model.errors import ClusterError
from conclave.tools.cli.drill_run import writing
from conclave.tools.cli.explore_scenario import command_line, scenario_of
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.drill.run.secret import naming_variables
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.faults.table import read_fault
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.planned_run import read_name
from conclave.tools.explore.report import Finding, SearchReport
from conclave.tools.explore.run.workspace import open_workspace
from conclave.tools.explore.search import Search
from conclave.tools.explore.tally import Listener
from conclave.tools.explore.view.junit import junit_xml
from conclave.tools.explore.view.page import html_page
from conclave.tools.explore.view.text import (
    counted,
    coverage_lines,
    finding_lines,
    mask_lines,
    plan_line,
    summary_lines,
)
from conclave.tools.terminal.progress_bar import ProgressBar
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.table import printable

FORMATS: Final = {"html": html_page, "junit": junit_xml}
"""By the option that names their file."""
LIST: Final = "conclave explore --list"
"""A hint of the search, which does not know the rest of the command line."""


class Terminal(Listener):
    """Shows the progress, and each suspect and finding as it comes."""

    def __init__(self, session: Session, bar: ProgressBar) -> None:
        self._session = session
        self._bar = bar

    def running(self, done: int, total: int | None, text: str) -> None:
        """Move the bar."""
        self._bar.move(done, total, text)

    def planned(self, report: SearchReport) -> None:
        """Say how many runs follow."""
        with self._bar.lifted():
            self._session.note(plan_line(report))

    def suspected(self, suspect: Finding) -> None:
        """Print the suspect beside the progress, because it is not a result yet."""
        with self._bar.lifted():
            for line in (*finding_lines(suspect), ""):
                self._session.note(line)

    def found(self, finding: Finding) -> None:
        """Print the finding."""
        if not self._session.json:
            with self._bar.lifted():
                self._session.result({}, [*finding_lines(finding, self._session.out), ""])


def explore(
    session: Session, file: str | None, program: Sequence[str], options: Mapping[str, Any]
) -> None:
    """Run a search. Once it has begun, its report is written in any case.

    Raises:
        Failure: it has found a bug, or is inconclusive.
    """
    choice = choice_of(options)
    for_s = inf if options["period"] is None else options["period"] / 1e3
    bar = ProgressBar("explore", shown=session.draws, most_s=for_s)

    def command_for(name: str) -> str:
        return command_line(file, program, options, "--only", name)

    with open_workspace() as workspace:
        scenario = scenario_of(file, program, options, workspace).with_jobs(options["jobs"])
        scenario = scenario.with_keys(fail_on=(*scenario.drill.fail_on, *options["fail_on"]))
        require_report_files(file, options)
        with naming_variables(scenario.drill):
            search = Search(
                backend_for(scenario, workspace), choice, command_for, Terminal(session, bar)
            )
        try:
            with naming_variables(scenario.drill), bar:
                report = search.run(for_s=for_s, only_list=options["only_list"])
        except BaseException as error:
            report = ended_by(error, search.report)
            publish(session, report, options, in_text=bool(report.runs))
            raise
    if report.hint == LIST:
        report = replace(report, hint=command_line(file, program, options, "--list"))
    publish(session, report, options)
    if report.exit_code:
        raise failure_of(report, session, options)


def choice_of(options: Mapping[str, Any]) -> Choice:
    """Read which runs the user wants.

    Raises:
        BadRequest, click.BadParameter: an option cannot be read.
    """
    found = re.fullmatch(r"([0-9]{1,6})/([0-9]{1,6})", options["shard"] or "1/1")
    if found is None or not 1 <= int(found[1]) <= int(found[2]):
        raise click.BadParameter("use K/N with K from 1 to N, such as 2/4", param_hint="--shard")
    return Choice(
        faults=[read_fault(word.strip()) for each in options["faults"] for word in each.split(",")],
        only=[read_name(each) for each in options["only"]],
        shard=(int(found[1]), int(found[2])),
    )


def require_report_files(file: str | None, options: Mapping[str, Any]) -> None:
    """Check that the reports can be written, and change no file.

    Raises:
        Failure, click.UsageError: one cannot, or would replace another file of the command.
    """
    taken = {} if file is None else {os.path.realpath(file): "FILE"}
    for option in filter(options.get, FORMATS):
        path = Path(os.path.realpath(options[option]))
        if other := taken.get(str(path)):
            raise click.UsageError(f"--{option} and {other} name the same file")
        taken[str(path)] = f"--{option}"
        with writing(options[option]):
            if not options[option].exists():
                path.touch(exist_ok=False)
                path.unlink()
            elif options[option].is_file():
                path.open("a").close()


def ended_by(error: BaseException, report: SearchReport) -> SearchReport:
    """Return the report of a search that an exception has ended."""
    match error:
        case Terminated():
            return replace(report, exit_code=error.code)
        case BrokenPipeError():
            return replace(report, exit_code=int(Exit.PIPE_CLOSED))
        case ClusterError():
            reason, hint, code = error.message, error.hint, error.exit_code
        case Exception():
            reason, hint, code = f"unexpected {type(error).__name__}", "", int(Exit.FAILED)
        case _:
            return report
    return replace(report, outcome="inconclusive", reason=reason, hint=hint, exit_code=code)


def publish(
    session: Session, report: SearchReport, options: Mapping[str, Any], *, in_text: bool = True
) -> None:
    """Write the files of a report, and print its end. Each works even if the other fails.

    Raises:
        Failure: a file cannot be written.
    """
    try:
        for option, form in FORMATS.items():
            if (path := options[option]) is not None:
                with writing(path):
                    path.write_text(form(report), encoding="utf-8")
    finally:
        if report.outcome == "listed":
            lines = [printable(row.name) for row in report.runs]
            notes = (f"note: {printable(each)}" for each in report.notes)
            for line in (*coverage_lines(report), *mask_lines(report), *notes):
                session.note(line)
        else:
            lines = summary_lines(report, session.out)
        if session.json or (in_text and lines):
            session.result(msgspec.to_builtins(report), lines)
    if report.exit_code == Exit.DONE and not report.runs:
        session.note(f"shard {options['shard']} has no runs: all of them belong to other shards")
    if options["html"] is not None:
        session.note(f"report: {printable(str(options['html']))}")


def failure_of(report: SearchReport, session: Session, options: Mapping[str, Any]) -> Failure:
    """Return the error that follows the report. Only as JSON it repeats what the report says."""
    causes = [each.title for each in report.findings] or [report.reason]
    cause, code = "\n".join(causes) if session.json else "", Exit(report.exit_code)
    if report.outcome == "inconclusive":
        return Failure("the search is inconclusive", code=code, cause=cause, hint=report.hint)
    traces = "" if options["html"] else "rerun with --html FILE to see the full traces"
    return Failure(
        f"{report.name} has {counted(len(report.findings), 'finding')}",
        code=code,
        cause=cause,
        hint=report.findings[0].command if session.json else traces,
    )

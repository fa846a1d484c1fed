"""Runs the search of `conclave explore`, and prints and writes its report."""

from __future__ import annotations

import dataclasses
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, Final

import click
import msgspec
from msgspec.structs import replace

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import Hint, again
from conclave.tools.cli.explore_files import (
    origin_of,
    require_report_files,
    save_json,
    write_reports,
)
from conclave.tools.cli.explore_scenario import command_line, scenario_of
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import STEPS, Session, write, write_error
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import Workspace, open_workspace
from conclave.tools.explore.model.properties import NONE
from conclave.tools.explore.model.scenario import Scenario, Source
from conclave.tools.explore.plan.choice import Choice, read_choice, with_properties
from conclave.tools.explore.plan.scenario import with_entries, with_texts
from conclave.tools.explore.report.document import Finding, SearchReport
from conclave.tools.explore.report.outcome import (
    MinCoverage,
    with_current_results,
    with_min_coverage,
)
from conclave.tools.explore.report.resume import Origin
from conclave.tools.explore.report.tally import Listener
from conclave.tools.explore.report.unfinished import with_earlier_results
from conclave.tools.explore.report.view import brief
from conclave.tools.explore.report.view.extent import (
    NOTHING_TRIED,
    first_pass_text,
    partial_text,
    untried_lines,
)
from conclave.tools.explore.report.view.fit import columns_of, fitted
from conclave.tools.explore.report.view.github import annotation_lines
from conclave.tools.explore.report.view.masks import mask_lines
from conclave.tools.explore.report.view.progress import step_texts, stuck_lines
from conclave.tools.explore.report.view.text import (
    coverage_lines,
    finding_lines,
    plan_line,
    summary_lines,
)
from conclave.tools.explore.search import Search
from conclave.tools.explore.suite import Suite
from conclave.tools.scenario.plan.notation import DURATION
from conclave.tools.scenario.run.cluster import after_deletion
from conclave.tools.scenario.run.secret import naming_variables, secrets_of
from conclave.tools.terminal.progress_bar import ProgressBar
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.table import printable
from conclave.wording import counted

SOURCES: Final[Mapping[str, Source]] = {".json": "json", ".toml": "toml"}
LONG_REST_MS: Final = 60_000
SELECTING: Final = ("only", "faults", "shard")


class Terminal(Listener):
    """Shows the progress, and each suspect and finding as it comes. Saves the JSON report."""

    def __init__(self, session: Session, bar: ProgressBar, report_path: Path | None) -> None:
        self._report_path = report_path
        self._session = session
        self._bar = bar
        self.suite: Suite | None = None
        """Set if there are several tests."""
        self.completed: Callable[[SearchReport], SearchReport] = lambda report: report
        """Adds the results of earlier searches to an unfinished report."""

    def next_test(self, number: int, count: int, test: str) -> None:
        """Name the test."""
        self._say([f"test {number} of {count}: {printable(test)}"])

    def running(self, done: int, total: int | None, text: str) -> None:
        """Move the bar."""
        self._bar.move(done, total, text)

    def planned(self, report: SearchReport) -> None:
        """Say how many runs follow, and how far the services have got."""
        paint, whole = self._session.err, is_verbose(self._session)
        lines = [plan_line(report)]
        for text in step_texts(report.progress):
            lines += fitted(text, columns_of(paint), "  ")
        self._say([*lines, *stuck_lines(report.stuck, paint, whole=whole)])

    def changed(self, report: SearchReport) -> None:
        """Save the report."""
        if self._report_path is not None:
            whole = self.suite.whole(report) if self.suite else report
            save_json(self.completed(whole), self._report_path)

    def suspected(self, suspect: Finding) -> None:
        """Print the suspect beside the progress, because it is not a result yet."""
        if is_verbose(self._session):
            lines = [*finding_lines(suspect), ""]
        else:
            lines = brief.suspect_lines(suspect, self._session.err)
        self._say(lines)

    def withdrawn(self, suspect: Finding, reason: str) -> None:
        """Say that the suspect has not held."""
        self._say(brief.withdrawn_lines(suspect, reason, self._session.err))

    def passed_first(self, report: SearchReport) -> None:
        """With `-v`, say so if the rest is long enough that the user may not want to wait."""
        is_long = report.count("left") * report.pace_ms > LONG_REST_MS
        if is_long and is_verbose(self._session) and (text := first_pass_text(report)):
            self._say(fitted(text, columns_of(self._session.err)))

    def overruns(self, text: str) -> None:
        """Say why."""
        self._say(fitted(text, columns_of(self._session.err)))

    def found(self, finding: Finding) -> None:
        """Print the finding."""
        if not self._session.json:
            lines_of = finding_lines if is_verbose(self._session) else brief.finding_lines
            with self._bar.lifted():
                self._session.result({}, [*lines_of(finding, self._session.out), ""])

    def _say(self, lines: Sequence[str]) -> None:
        with self._bar.lifted():
            for line in lines:
                self._session.note(line)


def is_verbose(session: Session) -> bool:
    """Whether the user wants the whole report."""
    return session.verbosity >= STEPS


def explore(
    session: Session, file: str | None, program: Sequence[str], options: Mapping[str, Any]
) -> None:
    """Run a search. Once it has begun, its report is written in any case.

    Raises:
        Failure: it has found a bug, or is inconclusive.
    """
    choice, least = choice_of(options), min_coverage_of(options["min_coverage"])
    for_s = inf if options["period"] is None else options["period"] / 1e3
    bar = ProgressBar("explore", shown=session.draws, most_s=for_s)
    with open_workspace() as workspace:
        written = written_scenarios(file, program, options, workspace)
        scenarios = {
            test: with_properties(each, options["properties"], choice)
            for test, each in written.items()
        }
        first, scenario = next(iter(scenarios.items()))
        selection = scenario.selection
        # A printed command needs them too. Its `--only` would make a choice a finding.
        if selection != written[first].selection or selection.with_choices:
            options = {**options, "properties": [",".join(selection.words) or NONE]}
        require_report_files(file, options)
        terminal = Terminal(session, bar, options["report"])
        list_command = command_line(file, program, options, "--list")

        def search_of(test: str, origin: Origin) -> Search:
            own = {**options, "test": [test] if test else []}
            command_for = partial(command_line, file, program, own, "--only")
            backend = backend_for(scenarios[test], workspace)
            return Search(
                backend, choice, command_for, terminal, origin=origin, list_command=list_command
            )

        with naming_variables(scenario.drill):
            has_json = session.json or options["report"] or options["resume"]
            origin = origin_of([*scenarios.values()], file, options) if has_json else Origin()
            hide = secrets_of(scenario.drill).hide
            terminal.completed = partial(with_earlier_results, origin=origin, hide=hide)
            search: Search | Suite
            if len(scenarios) == 1:
                search = search_of(first, origin)
            else:
                search = Suite(list(scenarios), search_of, origin, terminal, list_command)
                terminal.suite = search
        try:
            with naming_variables(scenario.drill), bar:
                report = search.run(for_s=for_s, only_list=options["only_list"])
        except BaseException as error:
            if isinstance(error, ClusterError):
                error.advice = after_deletion(error.advice)
            report = ended_by(error, terminal.completed(search.report))
            publish(session, report, file, options, in_text=bool(report.runs))
            raise
    report = with_min_coverage(report, least, list_command)
    if options["period"] is None:
        report = with_current_results(report)
    publish(session, report, file, options)
    if report.exit_code:
        raise failure_of(report, session, options)


def written_scenarios(
    file: str | None, program: Sequence[str], options: Mapping[str, Any], workspace: Workspace
) -> dict[str, Scenario]:
    """Return the scenario of each `--test`. Without any, the only scenario has the key ""."""
    if not options["test"]:
        return {"": with_options(scenario_of(file, program, options, workspace), file, options)}
    found = dict[str, Scenario]()
    for test in options["test"]:
        scenario = scenario_of(file, program, {**options, "test": [test]}, workspace)
        found[test] = with_options(scenario, file, options)
    return found


def with_options(scenario: Scenario, file: str | None, options: Mapping[str, Any]) -> Scenario:
    """Return a scenario with the options that add to a file, and to a program.

    Raises:
        BadRequest: an option cannot be read.
    """
    source = SOURCES.get(Path(file).suffix.lower(), "yaml") if file else "options"
    scenario = dataclasses.replace(scenario, source=source)
    scenario = with_entries(scenario.with_jobs(options["jobs"]), options["accept"])
    return with_texts(scenario, options["fail_on"], options["allow_error"])


def choice_of(options: Mapping[str, Any]) -> Choice:
    """Read which runs the user wants.

    Raises:
        BadRequest, click.BadParameter: an option cannot be read.
    """
    found = re.fullmatch(r"([0-9]{1,6})/([0-9]{1,6})", options["shard"] or "1/1")
    if found is None or not 1 <= int(found[1]) <= int(found[2]):
        raise click.BadParameter("use K/N with K from 1 to N, such as 2/4", param_hint="--shard")
    choice = read_choice(options["only"], options["faults"], (int(found[1]), int(found[2])))
    return dataclasses.replace(choice, is_shared=len(set(options["test"])) > 1)


def min_coverage_of(text: str | None) -> MinCoverage:
    """Read a number or a percentage.

    Raises:
        click.BadParameter: it is neither.
    """
    found = re.fullmatch(r"([0-9]{1,6})|(100|[0-9]{1,2})%", "0" if text is None else text)
    if found is None:
        message = "use a number of runs or a percentage, such as 10 or 25%"
        raise click.BadParameter(message, param_hint="--min-coverage")
    return MinCoverage(int(found[1] or found[2]), is_percent=bool(found[2]))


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
    session: Session,
    report: SearchReport,
    file: str | None,
    options: Mapping[str, Any],
    *,
    in_text: bool = True,
) -> None:
    """Write the files of a report, and print its end. Each works even if the other fails.

    Raises:
        Failure: a file cannot be written.
    """
    shown = report.without_outdated()
    try:
        write_reports(report, options)
    finally:
        if options["github"]:
            annotate(session, shown, file)
        if report.outcome == "listed":
            lines = [printable(row.title) for row in report.runs]
            for line in list_remarks(session, report):
                session.note(line)
        elif is_verbose(session):
            lines = summary_lines(shown, session.out)
        else:
            lines = brief.summary_lines(shown, session.out, next_steps(shown, file, options))
        if session.json or (in_text and lines):
            session.result(msgspec.to_builtins(report), lines)
    if report.outcome == "listed" and not report.runs:
        session.note(f"shard {options['shard']} has no runs: all of them belong to other shards")
    if options["html"] is not None:
        session.note(f"report: {printable(str(options['html']))}")


def list_remarks(session: Session, report: SearchReport) -> Iterator[str]:
    """Yield the lines that precede the names of `--list`."""
    yield from coverage_lines(report)
    if is_verbose(session):
        yield from mask_lines(report.masks)
        yield from (f"note: {printable(each)}" for each in report.notes)
    else:
        yield from brief.remark_lines(report, session.err)
    yield from untried_lines(report.untried_faults)


def annotate(session: Session, report: SearchReport, file: str | None) -> None:
    """Print annotations. GitHub reads them from both streams, and the session would disarm them."""
    path = os.path.relpath(file, os.environ.get("GITHUB_WORKSPACE") or ".") if file else None
    for line in annotation_lines(report, path):
        (write_error if session.json else write)(line)


def failure_of(report: SearchReport, session: Session, options: Mapping[str, Any]) -> Failure:
    """Return the error that follows the report. Only as JSON it repeats what the report says."""
    causes = [each.title for each in report.findings] or [report.reason]
    cause, code = "\n".join(causes) if session.json else "", Exit(report.exit_code)
    if report.outcome == "inconclusive":
        return Failure("the search is inconclusive", code=code, cause=cause, hint=report.hint)
    traces = (
        Hint()
        if options["html"] or not is_verbose(session)
        else Hint(again(html="FILE"), " to see the full traces")
    )
    return Failure(
        f"{report.name} has {counted(len(report.findings), 'finding')}",
        code=code,
        cause=cause,
        hint=report.findings[0].command if session.json else traces,
    )


def next_steps(report: SearchReport, file: str | None, options: Mapping[str, Any]) -> list[str]:
    """Return the next command, and then the same in a few words; [] = there is none."""
    if report.findings:
        return [report.findings[0].command, "run the command below FOUND"]
    if report.outcome == "inconclusive" and report.reason != NOTHING_TRIED:
        return []  # the error's hint follows
    selecting = " and ".join(f"--{key}" for key in SELECTING if options[key])
    unfinished = report.count("left") + report.count("suspect")
    if unfinished or any(each.outcome == "left" for each in report.tests):
        more, change = _for_the_rest(report, options)
        more = [*_given(options, *SELECTING), *more]
    elif selecting and partial_text(report):
        more, change = [], f"without {selecting}"
    elif any(report.untried_faults.values()):
        more, change = ["--faults", "all", *_given(options, "period")], "with --faults all"
    else:
        return []
    words = f"repeat the search {change}"
    if file is None or options["test"]:  # a program's arguments may have a secret
        return [words]
    return [command_line(file, (), options, *more, *_given(options, "min_coverage", "jobs")), words]


def _for_the_rest(report: SearchReport, options: Mapping[str, Any]) -> tuple[list[str], str]:
    """Return the options that reach the runs which are left, and words for that change."""
    has_limit = options["period"] is not None
    if not has_limit and any(row.is_outdated for row in report.runs):
        return [], "without --resume"
    if options["report"]:
        more = [*_given(options, "period", "report"), "--resume", str(options["report"])]
        is_resumed = str(options["report"]) in map(str, options["resume"])
        return more, "to go on" if is_resumed else f"with --resume {options['report']}"
    return [], "with more time in --for" if has_limit else "to its end"


def _given(options: Mapping[str, Any], *keys: str) -> list[str]:
    """Return some of the user's options as arguments."""
    words = list[str]()
    for key in keys:
        values = options[key] if isinstance(options[key], tuple | list) else [options[key]]
        for value in (each for each in values if each is not None):
            own = f"--{key.replace('_', '-')}", str(value)
            words += ("--for", DURATION.write(value)) if key == "period" else own
    return words

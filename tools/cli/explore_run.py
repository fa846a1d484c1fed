"""Runs the search of `conclave explore`, and prints its report."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Mapping, Sequence
from math import inf
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session
from conclave.tools.drill.plan.file import load_drill
from conclave.tools.drill.plan.service import ReadyPlan, ServicePlan
from conclave.tools.drill.plan.step import Exec, Expect, Step
from conclave.tools.drill.run.secret import naming_variables
from conclave.tools.explore.plan.scenario import Scenario, from_drill, from_job, from_program
from conclave.tools.explore.plan.trial import read_fault, read_name
from conclave.tools.explore.plan.trials import Choice
from conclave.tools.explore.report import Finding, SearchReport
from conclave.tools.explore.run.workspace import Workspace, open_workspace
from conclave.tools.explore.search import Listener, Search
from conclave.tools.explore.view.text import finding_lines, plan_line, summary_lines
from conclave.tools.progress_bar import ProgressBar
from conclave.tools.quantity import format_duration
from conclave.tools.service_declaration import check_keys
from conclave.tools.view.table import printable

OF_PROGRAM: Final = ("scenario", "setup", "expect", "ready", "step_timeout")
"""Options that stand for the keys of a file."""


class Terminal(Listener):
    """Shows the progress, and each finding as it comes."""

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

    def found(self, finding: Finding) -> None:
        """Print the finding."""
        if not self._session.json:
            with self._bar.lifted():
                self._session.result({}, finding_lines(finding, self._session.out))


def explore(
    session: Session, file: str | None, program: Sequence[str], options: Mapping[str, Any]
) -> None:
    """Run a search. Its report is printed also after an interruption.

    Raises:
        Failure: it has found a bug, or is inconclusive.
    """
    choice = choice_of(options)
    with open_workspace() as workspace, ProgressBar("explore", shown=session.draws) as bar:
        scenario = scenario_of(file, program, options, workspace)

        def command_for(name: str) -> str:
            return command_line(file, program, options, name)

        with naming_variables(scenario.drill):
            search = Search(scenario, workspace, choice, command_for, Terminal(session, bar))
            period_ms = inf if options["period"] is None else options["period"]
            try:
                search.run(for_s=period_ms / 1e3, only_list=options["only_list"])
            finally:
                report = search.report
                if report.runs or report.outcome == "inconclusive":
                    with bar.lifted():
                        show(session, report)
    if report.exit_code:
        first = report.findings[0] if report.findings else None
        raise Failure(
            first.title if first else report.reason,
            code=Exit(report.exit_code),
            hint=first.command if first else report.hint,
        )


def show(session: Session, report: SearchReport) -> None:
    """Print the end of the report, or the names of the runs."""
    if report.outcome == "listed":
        lines = [printable(row.name) for row in report.runs]
    else:
        lines = summary_lines(report, session.out)
    session.result(msgspec.to_builtins(report), lines)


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


def scenario_of(
    file: str | None, program: Sequence[str], options: Mapping[str, Any], workspace: Workspace
) -> Scenario:
    """Return the scenario of a file, or of a program.

    Raises:
        BadDrill, click.UsageError: there is none, or it cannot work.
    """
    given = {"engine": options["engine"], "etcd": options["etcd_path"]}
    settings = {name: value for name, value in given.items() if value}
    if (file is None) == (not program):
        raise click.UsageError("name either a FILE, or a PROGRAM after --")
    if file is None:
        return scenario_of_program(program, options, settings)
    for name in OF_PROGRAM:
        if options[name] is not None:
            raise click.UsageError(f"--{name.replace('_', '-')} needs a PROGRAM, and no FILE")
    drill = load_drill(Path(file), {**os.environ, **workspace.variables})
    with naming_variables(drill):
        return from_drill(drill, settings)


def scenario_of_program(
    program: Sequence[str], options: Mapping[str, Any], settings: Mapping[str, str]
) -> Scenario:
    """Return the scenario of a program with `--scenario`, or of one that exits by itself."""
    timeout_ms = options["step_timeout"]
    limit = {} if timeout_ms is None else {"timeout_ms": timeout_ms}
    setup = [Exec(command=options["setup"])] if options["setup"] else []
    check = Expect(command=options["expect"], **limit) if options["expect"] else None
    plan = ServicePlan(run=shlex.join(program))
    if options["scenario"] is None:
        if options["ready"]:
            raise click.UsageError("--ready needs --scenario")
        return from_job(plan, settings, setup=setup, check=check, timeout_ms=timeout_ms)
    if options["ready"]:
        ready = ReadyPlan(**check_keys(options["ready"]), timeout_ms=30_000.0)
        plan = msgspec.structs.replace(plan, ready=ready)
    steps: dict[str, Step] = {"the scenario": Exec(command=options["scenario"], **limit)}
    steps |= {} if check is None else {"the expectation": check}
    return from_program(plan, steps, settings, setup=setup)


def command_line(
    file: str | None, program: Sequence[str], options: Mapping[str, Any], name: str
) -> str:
    """Return the command that repeats one run."""
    words = ["conclave", "explore", *filter(None, [file])]
    for key in ("engine", "etcd_path", *OF_PROGRAM):
        if (value := options[key]) is not None:
            option = key.removesuffix("_path").replace("_", "-")
            words += [f"--{option}", value if isinstance(value, str) else format_duration(value)]
    return shlex.join([*words, "--only", name, *(["--", *program] if program else [])])

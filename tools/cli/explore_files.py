"""The report files of `conclave explore`: those that it writes, and those that it resumes from."""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, Final

import click
import msgspec

from conclave.atomic_file import replacing, unique_draft
from conclave.tools.cli.drill_result import writing
from conclave.tools.cli.drill_run import append_job_summary
from conclave.tools.explore.model.scenario import ONE_NODE, Scenario
from conclave.tools.explore.report.document import SearchReport
from conclave.tools.explore.report.origin import (
    origin_from,
    program_digest,
    read_reports,
    scenario_digest,
)
from conclave.tools.explore.report.resume import Origin
from conclave.tools.explore.report.view.github import job_summary
from conclave.tools.explore.report.view.junit import junit_xml
from conclave.tools.explore.report.view.page import html_page
from conclave.tools.scenario.run.cluster import cluster_config

FORMATS: Final = {"html": html_page, "junit": junit_xml}
"""By the option that names their file."""


def require_report_files(file: str | None, options: Mapping[str, Any]) -> None:
    """Check that the reports can be written, and change no file.

    Raises:
        Failure, click.UsageError: one cannot, or would replace another file of the command.
    """
    taken = {os.path.realpath(each): "--resume" for each in options["resume"]}
    taken |= {} if file is None else {os.path.realpath(file): "FILE"}
    for option in filter(options.get, ("report", *FORMATS)):
        path = Path(os.path.realpath(options[option]))
        if (other := taken.get(str(path))) and (option, other) != ("report", "--resume"):
            raise click.UsageError(f"--{option} and {other} name the same file")
        taken[str(path)] = f"--{option}"
        with writing(options[option]):
            if not options[option].exists():
                # An empty file under the report's own name would be an invalid report.
                TemporaryFile(dir=path.parent).close()
            elif options[option].is_file():
                path.open("a").close()
            elif option == "report":
                raise click.UsageError("--report requires a regular file; for a pipe, use --json")
    if options["github"]:
        append_job_summary("")


def origin_of(
    scenarios: Sequence[Scenario], file: str | None, options: Mapping[str, Any]
) -> Origin:
    """Read the reports of `--resume`. The search's own report need not exist yet.

    Raises:
        BadRequest: a file is not a report of this scenario.
    """
    own = {os.path.realpath(each) for each in (file, options["report"]) if each}
    paths = [it for it in options["resume"] if it.exists() or os.path.realpath(it) not in own]
    digest = scenario_digest(*scenarios)
    engine = cluster_config(scenarios[0].drill.cluster or ONE_NODE, "explore").engine
    reports = list(read_reports(paths, digest, engine))
    return origin_from(reports, digest, program_digest(*scenarios, without=own))


def save_json(report: SearchReport, given: Path) -> None:
    """Replace a report atomically, so that it is complete after any kill.

    Raises:
        Failure: the file cannot be written.
    """
    path = Path(os.path.realpath(given))
    with writing(given):
        mode = stat.S_IMODE(path.stat().st_mode) if path.exists() else None
        with replacing(path, mode=mode, draft=unique_draft(path)) as file:
            file.write(f"{json.dumps(msgspec.to_builtins(report))}\n".encode())


def write_reports(report: SearchReport, options: Mapping[str, Any]) -> None:
    """Write all files at the end of a search.

    Raises:
        Failure: a file cannot be written.
    """
    if options["report"]:
        save_json(report, options["report"])
    shown = report.without_outdated()
    for option, form in FORMATS.items():
        if (path := options[option]) is not None:
            with writing(path):
                path.write_text(form(shown), encoding="utf-8")
    if options["github"]:
        append_job_summary(job_summary(shown))

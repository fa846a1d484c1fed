"""Chooses the command that the summary of `conclave explore` suggests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from conclave.tools.cli.explore_scenario import command_line
from conclave.tools.explore.report.document import SearchReport
from conclave.tools.explore.report.view.extent import NOTHING_TRIED, partial_text
from conclave.tools.scenario.plan.notation import DURATION

SELECTING: Final = ("only", "faults", "shard")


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

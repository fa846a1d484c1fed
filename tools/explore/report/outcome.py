"""Decides whether a search has tested what the user has asked for: the runs of `--only`, the
failures of earlier searches, and `--min-coverage`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from difflib import get_close_matches
from math import ceil
from typing import Final, NamedTuple

from msgspec.structs import replace

from conclave.cluster.model.hints import Hint, command
from conclave.tools.explore.model.properties import PROPERTIES
from conclave.tools.explore.model.result import Inconclusive, NothingToTest
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.report.document import EXIT_CODES, RunRow, SearchOutcome, SearchReport
from conclave.tools.explore.report.notes import Notes
from conclave.tools.explore.report.tally import Tally
from conclave.tools.explore.report.view.extent import NOTHING_TRIED, change_text
from conclave.tools.explore.report.view.reasons import reason_text
from conclave.tools.explore.verdict.rule import RunVerdict
from conclave.wording import counted

LIST: Final = command("explore", list=True)
"""The command line adds the user's scenario to it, and passes that on as `list_command`."""
"""A hint. The command line completes it with the scenario."""
UNSTICK: Final = "give the controller what it lacks, in 'setup' or with 'images'"
DECIDE: Final = (
    "decide by a part of the test's output: --fail-on TEXT for a bug, or else --allow-error TEXT"
    " (fail_on and allow_error in a file or in pytest)"
)
SETTLE: Final = (
    "follow the lines under UNCLEAR; if a result is intended, add the 'accept' entry from -v"
)
MORE_TIME: Final = "give --for a longer time; with --report FILE --resume FILE, the results add up"
RENEW: Final = "the program has changed: search without --resume, or with enough time in --for"
INDEPENDENT: Final = "make the runs independent: keep files in $TMPDIR, or reset them in 'always'"


def require_selections(tally: Tally) -> None:
    """Check the values of `--only` before the first fault.

    Raises:
        Inconclusive: one matches nothing.
    """
    catalog = tally.catalog
    for selector in catalog.choice.selectors:
        if not catalog.select(selector):
            steps = sorted(
                {catalog.step_of(it) for it in catalog.whole if it.fault == selector.fault}
            )
            known = f"steps with '{selector.fault}' runs: {', '.join(map(str, steps)) or 'none'}"
            raise NothingToTest(f"no run matches '{selector}'", LIST, [known])
    if catalog.choice.only and (unknown := [it for it in tally.rows if not catalog.has(it)]):
        point = unknown[0].point
        for run, row in tally.rows.items():
            if run.point == point:
                tally.rows[run] = replace(row, outcome="not-reached")
        if unknown[0].is_of_property:
            name = str(unknown[0])
            similar = get_close_matches(name, list(map(str, catalog.cases)), n=3)
            lines = [f"a similar run: {each}" for each in similar]
            raise Inconclusive(f"the scenario has no run '{name}'", LIST, lines)
        similar = get_close_matches(str(point), [str(it.point) for it in catalog.points.seen], n=3)
        lines = [f"a similar name: {each}" for each in similar]
        raise NothingToTest(f"the clean runs do not have '{point}'", LIST, lines)


def outcome_of(tally: Tally, verdicts: Mapping[str, RunVerdict], notes: Notes) -> SearchOutcome:
    """Return the outcome of a search, and note the earlier failures that have gone.

    Args:
        verdicts: of the runs that this search has performed, by name.

    Raises:
        Inconclusive: a selected run or an earlier failure was not tested, or a suspect remains.
    """
    catalog, earlier = tally.catalog, tally.earlier
    kept = [row for row in tally.rows.values() if row.taken_over and row.is_decided]
    notes.take_earlier(kept)
    gone = [
        _gone(it, "passes now") for it in earlier.failed if verdicts[it.name].outcome == "passed"
    ]
    gone += (_gone(row, "no longer exists") for row in earlier.vanished)
    for text in first_few(gone):
        notes.add(text)
    if failed := [row.name for row in earlier.others if row.outcome == "suspect"]:
        notes.add(f"the options leave out runs that failed earlier: {', '.join(first_few(failed))}")
    selections = list[list[str]]()
    for name in catalog.choice.only:  # the name of a point asks for each of its faults
        selections += ([str(run)] for run in catalog.select(name))
    for selector in catalog.choice.selectors:  # one tested run is enough
        selections.append(list(map(str, catalog.select(selector))))
    selections += ([row.name] for row in earlier.failed)
    unclear = [row for row in tally.rows.values() if row.outcome == "unclear"]
    kept_verdicts = {
        it.name: RunVerdict(it.outcome) for it in (*kept, *unclear) if not it.is_outdated
    }
    suspects = [row for row in tally.rows.values() if row.outcome == "suspect"]
    if suspects and not any(each.finding for each in verdicts.values()):
        raise Inconclusive("the time was up before a suspect was confirmed", suspects[0].command)
    outcome = search_outcome(
        {**kept_verdicts, **verdicts}, selections, has_test=catalog.scenario.has_test
    )
    for row in earlier.vanished:
        if outcome == "passed" and not row.program_changed:
            raise Inconclusive(
                f"cannot repeat an earlier failure: the clean runs do not have '{row.point}'",
                "if the bug is fixed, start a new search without --resume",
            )
    return outcome


class MinCoverage(NamedTuple):
    """The value of `--min-coverage`."""

    number: int
    is_percent: bool = False


ANY: Final = MinCoverage(0)


def with_min_coverage(
    report: SearchReport, least: MinCoverage = ANY, list_command: Hint | str = LIST
) -> SearchReport:
    """Return a report that has passed only if it has tried something, and so many fields and
    faults, or all. A field whose change Kubernetes rejects cannot be tried."""
    if report.outcome == "passed" and report.has_tried_nothing:
        return inconclusive(report, NOTHING_TRIED, _how_to_try(report) or str(list_command))
    rows = [
        it for it in report.fields_and_faults if not (it.outcome == "skipped" and it.is_decided)
    ]
    tried = sum(row.is_covered for row in rows)
    due = ceil(least.number * len(rows) / 100) if least.is_percent else min(least.number, len(rows))
    if report.outcome != "passed" or tried >= due:
        return report
    reason = f"{tried} of {len(rows)} fields and faults were tried, but --min-coverage needs {due}"
    return inconclusive(report, reason, MORE_TIME)


def with_current_results(report: SearchReport) -> SearchReport:
    """Return the report of a search without a time limit. It does not repeat the runs of another
    build, so it has passed only if it has none."""
    outdated = sum(row.is_outdated for row in report.runs)
    if report.outcome != "passed" or not outdated:
        return report
    reason = f"{counted(outdated, 'run')} of {len(report.runs)} did not test this build"
    return inconclusive(report, reason, RENEW)


def _how_to_try(report: SearchReport) -> str | None:
    """None = the list of the runs tells more."""
    if any(row.is_outdated for row in report.runs):
        return RENEW
    if report.count("left"):
        return MORE_TIME
    if not report.runs:
        return "this shard has no runs: use fewer shards"
    if not report.fields_and_faults:
        return "add a fault or the property 'updates', or name the runs to check with --only"
    return None


def inconclusive(report: SearchReport, reason: str, hint: str) -> SearchReport:
    """Return a report with that outcome."""
    code = EXIT_CODES["inconclusive"]
    return replace(report, outcome="inconclusive", exit_code=code, reason=reason, hint=hint)


def _gone(row: RunRow, now: str) -> str:
    return f"'{row.name}' failed on {row.performed[:10]}, but {now}; {change_text(row)}"


def search_outcome(
    verdicts: Mapping[str, RunVerdict],
    selections: Iterable[Iterable[str]],
    *,
    has_test: bool = False,
) -> SearchOutcome:
    """Return the outcome of a search from those of its performed runs, by name.

    Args:
        selections: groups of runs that the user wants to see tested, such as those of a selector.

    Raises:
        Inconclusive: a run is unclear, or no run of the search or of a group has tested its fault.
    """
    if any(each.finding for each in verdicts.values()):
        return "found"
    if unclear := [each for each in verdicts.values() if each.outcome == "unclear"]:
        runs = counted(len(unclear), "run")
        if has_test:
            raise Inconclusive(f"a test fails in {runs}, and that may or may not be a bug", DECIDE)
        raise Inconclusive(f"the result of {runs} is unclear", SETTLE)
    for names in (verdicts, *selections):
        performed = [each for each in names if each in verdicts]
        if performed and not any(verdicts[each].is_tested for each in performed):
            name, verdict = performed[0], verdicts[performed[0]]
            if verdict.outcome == "not-reached":
                raise Inconclusive(f"the fault was not injected: {name}", LIST)
            detail = [reason_text(verdict, is_of_property=name.startswith(PROPERTIES))]
            if verdict.outcome == "skipped":
                raise Inconclusive(f"the controller is stuck in '{name}'", UNSTICK, detail)
            hint = verdict.hint or INDEPENDENT
            raise Inconclusive(f"the fault was not tested: {name}", hint, detail)
    return "passed"

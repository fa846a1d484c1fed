"""The notes of a report: what a search has not tested, and what else its user should know."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import ceil
from typing import Final, NamedTuple

from msgspec.structs import replace

from conclave.cluster.model.trace import DROPPED, Record
from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.faults.table import FAULTS
from conclave.tools.explore.model.records import (
    grouped,
    missing_rules,
    unreadable_connections,
    without_numbers,
)
from conclave.tools.explore.model.result import (
    CleanResult,
    FailedRetry,
    FaultResult,
    Retry,
    RunResult,
)
from conclave.tools.explore.model.waits import SETTLE_S
from conclave.tools.explore.model.words import LISTED_MAX, first_few
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.choice import Choice
from conclave.tools.explore.plan.coverage import requests_of
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.selector import selection_text
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.report.document import RunRow
from conclave.tools.explore.report.view.properties import remark_notes
from conclave.tools.explore.run.kinds import FaultRun, Reference, RetryTest, RunKind, Sweep, Target
from conclave.tools.explore.verdict.task import Task, open_leads
from conclave.tools.kube.errors import NOT_READY
from conclave.tools.scenario.run.secret import secrets_of
from conclave.wording import counted, format_measured

AS_TEST: Final = "if the command is a test, run it with --test (test in a file or in pytest)"
EXPLAINED: Final = ", but also if the controller is down during both steps; this is not a finding"
SILENT: Final = "; add a step that needs it, or a 'ready' check"
EXITS: Final = "; set 'restart: never' to report such exits"
RETRIES_MAX: Final = 20
OUTPUT_LINES: Final = 8
"""The JSON report has all retries, with more of their output."""
UNAVAILABLE: Final = re.compile(
    r"(?i)connection (?:was )?(?:refused|reset|closed|aborted)|\bECONN(?:REFUSED|RESET)\b"
    r"|(?:failed to|couldn't|unable to) connect|connection to the server \S+ was refused"
    r"|ConnectException|closed connection|empty reply|broken pipe|socket hang up|fetch failed"
    r"|: (?:unexpected )?EOF$|timed out|deadline exceeded|no leader$|service unavailable"
    r"|(?:returned error|HTTP Error|status(?: code)?):? 50[0234]\b"
)
"""The errors of clients whose server is down, or passes on the injected error."""
FUNCTION_ERROR: Final = r"\w+ at \S+:\d+"
AFTER_ERROR: Final = re.compile(r"\s|\}?$|exit status \d|Node\.js v|make\b|" + FUNCTION_ERROR)
"""A line with which a runtime, make or pytest follows an error."""
NOT_IMITATED: Final = re.compile(
    "these fields are not imitated|probe is a command|hooks do not run"
)
"""A stand-in says so about almost each container, and no setting changes it."""


class Note(NamedTuple):
    """One sentence of a report. Lines of a program's output may follow it."""

    text: str
    is_minor: bool = False
    """The user cannot act on it."""


class Notes:
    """Collects the notes of one search."""

    def __init__(self, backend: Backend, choice: Choice) -> None:
        self._scenario = backend.scenario
        self._choice = choice
        self._backend = backend
        self._taken = set[Target]()
        self._added: list[str] = []
        self._unread: dict[tuple[str, str], Record] = {}
        """An example of undecoded traffic for each replica and verb."""
        self._retries = defaultdict[object, list[tuple[str, Retry]]](list)
        """Equal failures of a step that then passed, each with its run."""
        self._failures = defaultdict[object, list[tuple[str, Retry]]](list)
        """The same for failures that look like those of a test."""
        self._unrepeatable: dict[int, FailedRetry] = {}
        self._disturbed: list[str] = []
        self._slow = set[str]()
        """The replicas whose start was longer than the first clean run had waited."""
        self._denied = defaultdict[str, list[str]](list)
        """The runs that have passed without a permission, by the missing rule."""
        self._runs = defaultdict[tuple[str, str], list[str]](list)
        """The runs that a note counts, by the words before and after them."""
        self._deviations = defaultdict[Difference, list[str]](list)
        self._two_leaders = defaultdict[str, list[tuple[float, str]]](list)
        self._clean_two_leaders_ms = defaultdict[str, float](float)
        self._creations = defaultdict[str, list[tuple[str, int, int]]](list)
        """By object: each run with its number of creations, and that of the clean runs."""

    def add(self, text: str) -> None:
        """Add a note."""
        self._added.append(text)

    def take_faults(self, catalog: Catalog) -> None:
        """Note why a fault lacks runs, if the user has asked for it, or for a whole search."""
        choice = self._choice
        wanted = set(choice.named_faults)
        if choice.has_faults and not (choice.selections or choice.faults):
            without_point = (name for name, runs in catalog.untried_faults().items() if not runs)
            wanted.update(choice.whole_faults, without_point)
        for name, fault in FAULTS.items():
            text = fault.note(catalog.clean, is_named=name in choice.all_named)
            if text and name in wanted:
                self.add(text)

    def take_plan(self, catalog: Catalog, chosen: Sequence[PlannedRun]) -> None:
        """Note the changes that get no fault, and the options that select nothing."""
        choice, points = catalog.choice, catalog.points
        for each in points.left_out:
            is_avoidable = each.reason in ("similar-key", "too-many", "not-in-all-runs")
            if each.changes and is_avoidable and choice.has_faults and not choice.only:
                count, writes = counted(each.changes, "write"), ", ".join(first_few(each.writes))
                self.add(f"no fault is injected at {count} ({each.text}): {writes}")
        used = {each.fault for each in chosen}
        for unused in (it for it in choice.properties if it not in used and not choice.selections):
            lacks = BY_NAME[unused].lacks
            reason = (lacks and f", because {lacks}") if choice.shard[1] == 1 else " in this shard"
            self.add(f"the property '{unused}' has no run{reason}")
        for name in dict.fromkeys(choice.faults):
            if name not in used:
                runs = "run" if choice.shard[1] == 1 else "run of this shard"
                self.add(f"no {runs} has the fault '{name}'")
        for fault, point in choice.only:
            place = replace(point, before=False)
            there = {run.fault for run in chosen if replace(run.point, before=False) == place}
            if not there or (fault and fault not in there):
                named = selection_text((fault, point))
                self.add(f"'{named}' is left out by the selected faults or the shard")
            elif point.step is None and not points.write_at(point) and points.has_writes(point):
                self.add(
                    f"'{point}' is not the same change in all clean runs;"
                    " --list has names that identify one"
                )

    def take_earlier(self, rows: Iterable[RunRow]) -> None:
        """Take the results of earlier searches that this one has kept."""
        for row in rows:
            for retry in row.retries:
                self._take_retry(row.name, retry)

    def _take_retry(self, name: str, retry: Retry, *, has_passed: bool = True) -> None:
        """A failure gets a note of its own, unless the usual one ends with the same line."""
        is_shown = has_passed and not (self._scenario.is_one_shot or _is_outage(retry))
        if retry.failure and not (is_shown and _ends_with_failure(retry)):
            lines = without_numbers("\n".join(retry.failure))
            self._failures[retry.step, lines].append((name, retry))
        elif has_passed:
            self._retries[retry.identity].append((name, retry))

    def take_passed(self, title: str, run: FaultResult) -> None:
        """Take the run that has let a fault pass."""
        if run.symptom:
            self._runs[f"{run.symptom.text} in", EXPLAINED].append(title)
        for text in missing_rules(run.records):
            self._denied[text].append(title)
        if run.injection and run.injection.shortfall:
            self._runs["in", f", {run.injection.shortfall}"].append(title)
        for replica in run.silent:
            self._runs[f"{replica} sent no request after its restart in", SILENT].append(title)
        for deviation in run.deviations:
            self._deviations[deviation].append(title)
        failed = {each.step for each in run.failed_retries}
        for retry in run.retries:
            self._take_retry(title, retry, has_passed=retry.step not in failed)
        for name, length_ms in run.two_leaders_ms.items():
            self._two_leaders[name].append((length_ms, title))

    def take_failed_sweeps(self, tasks: Sequence[Task]) -> None:
        """Note the failures of sweeps that no run with one fault explains."""
        lead = open_leads(tasks)
        by_subject = grouped(
            sorted(lead, key=lambda it: lead[it].rank), lambda it: lead[it].subject
        )
        for subject, leads in list(by_subject.items())[:LISTED_MAX]:
            if left := [each for each in leads if each.result is None]:
                end = f"the time was up before they had their own runs; try '{left[0].planned}'"
            else:
                end = "none of them fails in this way by itself"
            self.add(f"a run with several faults has failed ({subject}), and {end}")

    def take_disturbed(self, planned: PlannedRun, failure: str) -> None:
        """Take a run that has failed beside other runs, and has passed alone."""
        self._disturbed.append(f"'{planned}' passed alone, but beside other runs {failure}")

    def take(self, kind: RunKind, run: RunResult) -> None:
        """Take any run."""
        for record in run.records:
            if record.undecoded or record.verb == DROPPED:
                self._unread.setdefault((record.service, record.verb), record)
        if not (isinstance(kind, FaultRun) and isinstance(run, FaultResult)):
            self._take_clean(kind, run)
        elif run.injection and not isinstance(kind, Reference | Sweep):
            self._take_fault_run(kind.target, run)

    def _take_clean(self, kind: RunKind, run: RunResult) -> None:
        self._slow.update(run.longer_starts if isinstance(run, CleanResult) else ())
        if isinstance(kind, RetryTest) and not run.symptom:
            self._unrepeatable |= {each.step: each for each in run.failed_retries}
        # A fault may end a connection before its first request, so only clean runs count.
        for record in unreadable_connections(run.records):
            self._unread.setdefault((record.service, record.verb), record)
        for name, length_ms in run.two_leaders_ms.items():
            self._clean_two_leaders_ms[name] = max(self._clean_two_leaders_ms[name], length_ms)

    def _take_fault_run(self, target: Target, run: FaultResult) -> None:
        """Of the runs with the same form of a fault, the first one counts."""
        if target in self._taken:
            return
        self._taken.add(target)
        title = str(target.planned)
        if run.symptom and run.symptom.kind == "unknown":
            for retry in run.retries:
                self._take_retry(title, retry, has_passed=False)
        for name in {self._scenario.owners[each.replica] for each in run.exits}:
            if self._scenario.drill.services[name].restart is None:
                self._runs[f"{name} exited on its own and was restarted in", EXITS].append(title)
        for created, found, usual in run.creations:
            self._creations[created].append((title, found, usual))

    def collected(self, clean: CleanResult, rows: Sequence[RunRow] = ()) -> list[Note]:
        """Return all notes so far."""
        of_backend = self._backend.notes(clean) if requests_of(clean) else ()
        texts = (
            *self._of_failures(),
            *self._of_plan(clean),
            *dict.fromkeys(self._added),
            *self._of_unrepeatable(),
            *self._of_unread(),
            *of_backend,
            *self._of_permissions(clean),
            *self._of_runs(),
            *self._of_leaders(),
            *self._of_retries(),
        )
        minor = *self._of_slow_starts(clean), *self._of_outages(), *self._of_harmless_runs()
        notes = [Note(text, is_minor=bool(NOT_IMITATED.search(text))) for text in texts]
        notes += (Note(*each) for each in remark_notes(rows))
        notes += (Note(text, is_minor=True) for text in minor)
        # Notes also quote records, the names of objects, and the scenario.
        secrets = secrets_of(self._scenario.drill) | clean.secrets
        return [each._replace(text=secrets.hide(each.text)) for each in notes]

    def _of_plan(self, clean: CleanResult) -> Iterator[str]:
        if unused := self._scenario.unused:
            yield f"explore does not use {', '.join(unused)}"
        seen = {self._scenario.owners[each.service] for each in requests_of(clean)}
        for name in dict.fromkeys(self._scenario.owners.values()):
            if seen and name not in seen:  # without any request, the search is inconclusive
                yield f"no requests from {name} were seen"
        if seen and clean.tests and not any(clean.step_at(it.time_ms) for it in requests_of(clean)):
            yield "the test causes no request, so only the start gets faults; check that it runs"

    def _of_failures(self) -> Iterator[str]:
        texts = list[str]()
        for rows in sorted(self._failures.values(), key=len):
            _, retry = rows[0]
            title, runs = self._scenario.title_of(retry.step), _some([name for name, _ in rows])
            texts.append(
                "\n".join([f"{title} failed, and was repeated, in {runs}:", *retry.failure])
            )
        yield from first_few(texts)
        if texts:
            yield f"only the repetition counts, unless --fail-on TEXT matches; {AS_TEST}"

    def _of_slow_starts(self, clean: CleanResult) -> Iterator[str]:
        for replica, start in sorted(clean.usual_starts.items()):
            if replica in self._slow and start.took_s > SETTLE_S:
                took = format_measured(1e3 * start.took_s)
                yield f"{replica} needs {took} for the requests of its start, and each run waits"

    def _of_unrepeatable(self) -> Iterator[str]:
        for step, retry in self._unrepeatable.items():
            yield (
                f"{self._scenario.title_of(step)} cannot be repeated even without a fault"
                f" ({retry.output.splitlines()[-1]}), so an equal failure is not a finding;"
                f" to make it repeatable, {self._scenario.server.repeat_hint}"
            )

    def _of_unread(self) -> Iterator[str]:
        for (name, verb), record in self._unread.items():
            words = record.request or record.response
            if verb == DROPPED:
                yield f"the trace of {name} is incomplete, and may lack requests: {record.response}"
            else:
                example = " ".join(filter(None, (verb, record.key, words)))
                yield f"traffic of {name} could not be decoded, and may be untested: {example}"

    def _of_leaders(self) -> Iterator[str]:
        for name, rows in self._two_leaders.items():
            clean_ms = self._clean_two_leaders_ms[name]
            if longer := [each for each in rows if each[0] > clean_ms]:
                length_ms, run = max(longer)
                usual = f"at most {format_measured(clean_ms)}" if clean_ms else "never"
                yield (
                    f"{name} had two leaders (split brain) in {counted(len(longer), 'run')},"
                    f" for {format_measured(length_ms)} in '{run}', but {usual} in a clean run;"
                    f" to make that a finding, give {name}"
                    f" 'budget: {{two_leaders_max: {ceil(clean_ms)}ms}}'"
                )

    def _of_retries(self) -> Iterator[str]:
        """Rare outputs come first: most failures only report the injected error."""
        groups = sorted(self._retries.values(), key=len)
        texts = [self._retry_text(rows) for rows in groups if not self._is_minor(rows[0][1])]
        yield from first_few(texts, RETRIES_MAX)
        if texts:
            yield (
                "if such an output shows a wrong result, make it a failure with --fail-on TEXT"
                " (fail_on in a file or in pytest), where TEXT is a part of that output;"
                f" {AS_TEST}"
            )

    def _of_outages(self) -> Iterator[str]:
        texts, refused = list[str](), set[str]()
        for rows in sorted(self._retries.values(), key=len):
            _, retry = rows[0]
            if _lacks_webhook(retry):
                refused.update(name for name, _ in rows)
            elif self._is_minor(retry):
                texts.append(self._retry_text(rows))
        if refused:
            yield (
                f"in {_some(sorted(refused))}, the API server refused a step until its webhook was"
                " back; such a run tests no missed change"
            )
        yield from first_few(texts, RETRIES_MAX)

    def _is_minor(self, retry: Retry) -> bool:
        """A program's first run is here only if it shows the injected error, or nothing."""
        return _is_outage(retry) or (self._scenario.is_one_shot and "\n" in retry.output)

    def _retry_text(self, rows: Sequence[tuple[str, Retry]]) -> str:
        _, retry = rows[0]
        first, *others = retry.output.splitlines() or [""]
        return (
            f"{self._scenario.title_of(retry.step)} passed only when retried in"
            f" {_some([name for name, _ in rows])}, after:"
            f" {' | '.join([first, *others[-OUTPUT_LINES:]])}"
        )

    def _of_permissions(self, clean: CleanResult) -> Iterator[str]:
        usual = missing_rules(clean.records)
        yield from (f"a request is denied without a fault: {text}" for text in usual)
        for text, runs in self._denied.items():
            if text not in usual:
                count = counted(len(runs), "run")
                yield f"a request is denied in {count} that passed, such as '{runs[0]}': {text}"

    def _of_runs(self) -> Iterator[str]:
        yield from (f"{begin} {_some(runs)}{end}" for (begin, end), runs in self._runs.items())
        for title, rows in list(self._creations.items())[:LISTED_MAX]:
            (planned, found, usual), count = rows[0], counted(len(rows), "run")
            yield (
                f"{title} ends up correct, but was created a different number of times in {count}:"
                f" {found} instead of {usual} in '{planned}'"
            )

    def _of_harmless_runs(self) -> Iterator[str]:
        yield from first_few(self._disturbed)
        texts = (
            f"{deviation}; this is not a finding, and occurred in {_some(runs)}"
            for deviation, runs in self._deviations.items()
        )
        yield from first_few(list(texts))


def _is_outage(retry: Retry) -> bool:
    """Whether the fault explains a step's failure. A wrong result may follow an earlier error."""
    lines = [each for each in retry.output.splitlines() if not AFTER_ERROR.match(each)]
    return _lacks_webhook(retry) or any(map(UNAVAILABLE.search, lines[-1:]))


def _ends_with_failure(retry: Retry) -> bool:
    last = retry.output.rpartition("\n")[2]
    is_function = re.match(FUNCTION_ERROR, last)  # its output is only its exception
    return bool(is_function) or last.endswith(retry.failure[-1])


def _lacks_webhook(retry: Retry) -> bool:
    return "failed calling webhook" in retry.output and NOT_READY in retry.output


def _some(runs: Sequence[str]) -> str:
    return f"{counted(len(set(runs)), 'run')}, such as '{runs[0]}'"

"""The report of a search, as `conclave explore --json` prints it.

No text in it has a secret (`tools.scenario.secret.hiding`). Texts are not escaped.
"""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.table import FaultName
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.progress import Sign, StepProgress
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.result import Retry, RunOutcome, SymptomKind
from conclave.tools.explore.model.scenario import Source
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.expected import Mask
from conclave.tools.explore.plan.coverage import LeftOut
from conclave.tools.explore.plan.planned_run import PlannedRun, RunType
from conclave.tools.scenario.plan.drill import AcceptEntry

SCHEMA: Final = "conclave/explore.v1"
AcceptState: TypeAlias = Literal["matched", "obsolete", "untested"]
SearchOutcome: TypeAlias = Literal["passed", "found", "inconclusive", "listed", "interrupted"]
EXIT_CODES: Final[dict[SearchOutcome, int]] = {
    "passed": 0,
    "listed": 0,
    "found": 11,
    "inconclusive": 12,
    "interrupted": 130,
}


class RunRow(msgspec.Struct, frozen=True, kw_only=True):
    """One fault at one point, or one case of a property."""

    name: str
    """As `--only` takes it."""
    fault: RunType
    """The fault, or the property."""
    point: Point
    outcome: RunOutcome = "left"
    """`failed`: it shows a finding. `flaky`: it has failed, and that was not confirmed.
    `not-reached`: the fault was not injected at its point. `left`: it was not run.
    `suspect`: it has failed, and the search has ended before the confirmation.
    `accepted`: it has failed as an entry of `accept` says.
    `skipped`: its `remark` says why it could not check its property.
    `injected-error`: a test has failed, and shows only the injected error.
    `unclear`: a test has failed, and may show either that or a bug. Or objects are wrong, and
    something other than a bug may explain that.
    `choice`: with `properties: standard`, it shows a choice of design."""
    reason: str = ""
    """Why it has this outcome; may be empty if it has passed."""
    command: str = ""
    """If it is flaky, unclear or a suspect: repeats it."""
    note: str = ""
    """Both, each in its own line. Only `explained` sets these three."""
    output: tuple[str, ...] = ()
    """If it is `injected-error` or `unclear`: the test's own lines, or the wrong object."""
    test: str = ""
    """Its test, if the search has several. A name is unique only within one test."""
    finding: int = 0
    """The number of its finding; 0 = none."""
    duration_ms: float = 0.0
    """With the runs that have confirmed it."""
    retries: tuple[Retry, ...] = ()
    """If it has passed: the steps that passed only when retried."""
    panics: tuple[Panic, ...] = ()
    """The controllers that have panicked or exited after a fault other than `crash`."""
    symptom: str = ""
    """If it has failed in any way: the text with which `accept` is compared."""
    accept: tuple[AcceptEntry, ...] = ()
    """If it is unclear and has a symptom: the entry that would accept it."""
    subject: str = ""
    """With `symptom`: what has failed. Runs with the same subject probably have one cause."""
    remark: Remark | None = None
    """Of a property: what the run has shown, other than a failure."""
    first_pass: bool = False
    """It belongs to the first pass."""
    swept: bool = False
    """If it is left: a run with several faults has injected its fault. That is not a pass."""
    sweep_subject: str = ""
    """The `subject` of that run's failure, if this fault may have caused it."""
    step: int | None = None
    """The step that has caused its point; null = it was not run."""
    performed: str = ""
    """When it got its outcome. RFC 3339, in UTC."""
    program_digest: str = ""
    """That of the search that has performed it."""
    taken_over: bool = False
    """An earlier search has performed it."""
    program_changed: bool = False
    """It was taken over from a search with another `program_digest`."""

    def explained(self, reason: str, command: str = "") -> RunRow:
        """Return the row with another reason."""
        note = f"{reason}\n{command}" if command else reason
        return replace(self, reason=reason, command=command, note=note)

    @property
    def title(self) -> str:
        """Its name in a report."""
        return f"{self.name} ({self.test})" if self.test else self.name

    @property
    def planned(self) -> PlannedRun:
        """Its fault and its point."""
        return PlannedRun(self.fault, self.point)

    @property
    def is_outdated(self) -> bool:
        """Whether its result is of another program, and does not count. A failure is never lost."""
        return self.program_changed and self.outcome not in ("failed", "suspect", "unclear")

    def without_outdated(self) -> RunRow:
        """Return the row as it counts for this program."""
        if not self.is_outdated:
            return self
        row = self.explained("")
        return replace(row, outcome="left", output=(), remark=None, panics=(), duration_ms=0.0)

    @property
    def is_covered(self) -> bool:
        """Whether it has tried its fault or its case with this program."""
        return self.outcome not in ("left", "not-reached", "skipped") and not self.is_outdated

    @property
    def is_decided(self) -> bool:
        """Whether it shows what the fault does to the program, or settles its property."""
        is_final = self.remark is not None and self.remark.kind not in ("stuck", "not-performed")
        return is_final or self.outcome in ("passed", "failed", "accepted", "injected-error")


class CoveredRuns(msgspec.Struct, frozen=True):
    """The runs with one fault or property during one step."""

    step: int
    """0 = the start of the services."""
    fault: RunType
    runs: int
    """In a whole search."""
    performed: int
    """With those that were taken over."""
    outdated: int = 0
    """Those of `performed` whose result is of another program, and does not count."""


class AcceptResult(msgspec.Struct, frozen=True):
    """What a search has shown about an entry of `accept`."""

    entry: AcceptEntry
    state: AcceptState
    """`obsolete`: each of its runs has another result, or no longer exists."""
    runs: tuple[str, ...]
    """The runs that it has accepted."""


class TraceMark(msgspec.Struct, frozen=True):
    """A step, the fault, a start or an exit between the records of a trace."""

    time_ms: float
    text: str


class Trace(msgspec.Struct, frozen=True, kw_only=True):
    """The requests of one run around a point."""

    records: tuple[Record, ...] = ()
    marks: tuple[TraceMark, ...] = ()
    point: int | None = None
    """The index of the point's record; null = it has none, as a step or an undelivered event."""
    time_ms: float = 0.0
    """The moment of the point."""
    omitted: int = 0
    """The number of earlier and later records that are left out."""


class ExcerptLine(msgspec.Struct, frozen=True, kw_only=True):
    """A request near the fault."""

    role: Literal["before", "point", "never", "after"]
    """`never`: the replica sends it next in a clean run, and was killed before. The verbs `starts`
    and `exits` are not requests, and `…` stands for lines that are left out."""
    replica: str
    verb: str
    key: str
    text: str = ""


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """A failure that has repeated with its fault and not without, or that of a property."""

    number: int
    kind: SymptomKind
    title: str
    """The symptom and the fault in one sentence."""
    cause: str = ""
    """How the fault happens in production, and the usual fix."""
    run: str
    """The name of the run that was confirmed."""
    detail: tuple[str, ...]
    """What was seen, such as a command and the end of its output."""
    excerpt: tuple[ExcerptLine, ...]
    log: tuple[str, ...]
    """The last lines that the affected replica has printed, and its errors and stack traces."""
    failed_runs: int
    """Those of `fault_runs` that have failed."""
    fault_runs: int = 0
    """How often the fault was injected; 0 = as often as it has failed."""
    clean_runs: int
    """Runs without a fault that the search had performed."""
    failed_clean_runs: int = 0
    """Those of `clean_runs` that have failed in the same way."""
    also: tuple[str, ...] = ()
    """Other runs that have failed with the same symptom. They were not repeated."""
    command: str
    """Repeats the run."""
    regression_command: str = ""
    """Performs all runs with this fault during this step, so it still works after a fix."""
    accept: tuple[AcceptEntry, ...] = ()
    """The entries that would accept it."""
    trace: Trace
    clean_trace: Trace
    """The same place in a clean run."""
    differences: tuple[Difference, ...] = ()
    """Of the kind `objects`: how they differ from those of the clean runs."""
    waited_ms: float = 0.0
    """How long the run has waited for them."""
    property: str = ""
    """The property whose run has failed; "" = the run has a fault. The first lines of `detail` then
    have the command, the child's field, and both values. It has no `excerpt` or `clean_trace`."""


class SearchedTest(msgspec.Struct, frozen=True):
    """The search of one of several tests."""

    test: str
    """Its command."""
    outcome: SearchOutcome | Literal["left", "skipped"]
    """`left`: it has not begun. `skipped`: it has no point for the selected faults."""
    reason: str = ""
    """Why it is skipped or inconclusive."""


class SearchReport(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a search."""

    schema: str = SCHEMA
    name: str
    engine: str
    etcd_version: str = ""
    """The release, with the engine `etcd`."""
    began: str
    """RFC 3339, in UTC."""
    duration_ms: float = 0.0
    outcome: SearchOutcome = "interrupted"
    """`passed`: no finding in the runs that were performed. `listed`: `--list`."""
    exit_code: int = EXIT_CODES["interrupted"]
    reason: str = ""
    """Why the search is inconclusive."""
    detail: tuple[str, ...] = ()
    """What the clean run that has failed has shown."""
    log: tuple[str, ...] = ()
    """Of that run, as in a finding. `detail` has these lines too."""
    hint: str = ""
    clean_runs: int = 0
    """Runs without a fault that have passed before the search."""
    requests: int = 0
    """Requests and watch events of one clean run, without those that can never be points."""
    progress: tuple[StepProgress, ...] = ()
    """On Kubernetes: what the services did in each step of the first clean run."""
    stuck: tuple[Sign, ...] = ()
    """The signs that they did not finish their work there. The likely cause comes first."""
    points: int = 0
    left_out: tuple[LeftOut, ...] = ()
    """All requests and events of the clean runs that are not points, counted by reason."""
    runs: tuple[RunRow, ...] = ()
    findings: tuple[Finding, ...] = ()
    tests: tuple[SearchedTest, ...] = ()
    """Only if there are several. The counts of the report are then the sums of their searches."""
    masks: tuple[Mask, ...] = ()
    """On Kubernetes: what is not compared, because it differs between the clean runs."""
    notes: tuple[str, ...] = ()
    """What was not tested, and what else the user should know."""
    minor_notes: tuple[str, ...] = ()
    """Those of `notes` that the user cannot act on, such as an error that the fault explains."""
    jobs: int = 1
    """How many jobs have performed its runs."""
    jobs_saving_ms: float = 0.0
    """Without the setting `jobs`: an estimate of the time that `auto` would save."""
    pace_ms: float = 0.0
    """An estimate of the time that each run which is left would add; 0 = unknown."""
    accepted: tuple[AcceptResult, ...] = ()
    """One for each entry of `accept`."""
    covered: tuple[CoveredRuns, ...] = ()
    """The search is partial unless it has performed all of these runs."""
    untried_faults: dict[FaultName, int] = {}
    """The server's faults that `covered` lacks, each with the number of runs that `--faults all`
    would add; 0 = it applies to no point."""
    untried_fields: tuple[str, ...] = ()
    """The fields that `updates` leaves out. Each stands for all fields within it."""
    shard: tuple[int, int] = (1, 1)
    """Its number, and the count of shards."""
    is_selected: bool = False
    """`--only` or `--shard` has chosen its runs, which may all be those of properties."""
    source: Source = "yaml"
    """Where the scenario is written."""
    scenario_digest: str = ""
    """Only a search with the same digest can resume from this report."""
    program_digest: str = ""
    """Changes with the program's files, and with the values of the scenario's variables."""
    other_runs: tuple[RunRow, ...] = ()
    """Results of earlier searches that are not among `runs`. They stay for the next `--resume`."""

    @property
    def main_notes(self) -> list[str]:
        """The notes that the user can act on."""
        return [each for each in self.notes if each not in self.minor_notes]

    @property
    def fields_and_faults(self) -> list[RunRow]:
        """The runs that find most bugs. The few others say little by themselves."""
        return [it for it in self.runs if it.fault == "updates" or not it.planned.is_of_property]

    @property
    def has_tried_nothing(self) -> bool:
        """Whether it has a plan, but has tried no field and no fault. If the selected runs have
        neither, any of them counts."""
        rows = self.fields_and_faults or (self.runs if self.is_selected else ())
        return bool(self.runs or self.covered) and not any(row.is_covered for row in rows)

    def without_outdated(self) -> SearchReport:
        """Return the report as its views show it. Only JSON keeps another program's results."""
        cells = (
            CoveredRuns(it.step, it.fault, it.runs, it.performed - it.outdated)
            for it in self.covered
        )
        runs = tuple(row.without_outdated() for row in self.runs)
        return replace(self, runs=runs, covered=tuple(cells))

    def count(self, outcome: RunOutcome) -> int:
        """Return the number of runs with an outcome."""
        return sum(run.outcome == outcome for run in self.runs)

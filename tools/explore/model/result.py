"""What one run has shown. A clean run, a fault and a property each have their own result."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Any, Literal, NamedTuple, TypeAlias, TypeVar

import msgspec

from conclave.cluster.model.hints import Hint
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.progress import Sign, StepProgress
from conclave.tools.explore.model.properties import PropertyName
from conclave.tools.explore.model.records import count_requests, without_numbers, without_ordinals
from conclave.tools.explore.model.start import Start
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.kinds import GroupKind
from conclave.tools.explore.output.lines import form_of
from conclave.tools.scenario.secret.hiding import Secrets
from conclave.tools.terminal.view.trace_marks import Mark

SymptomKind: TypeAlias = Literal[
    "fails",
    "hangs",
    "exits",
    "not-ready",
    "two-leaders",
    "no-leader",
    "no-watch",
    "objects",
    "deletes",
    "finalizer",
    "unknown",
    "injected-error",
    "unclear",
    PropertyName,
]
"""`no-watch`: a controller has stopped watching. `objects`: those of Kubernetes differ from the
clean runs. `deletes`: a controller with a stale list has deleted an object that they keep.
`finalizer`: it has removed another client's finalizer.
`unknown`: conclave could not perform or check the run. `injected-error`: a test shows only that.
`unclear`: a test may show either that or a bug. These three are never findings. The name of a
property says that it does not hold."""


RunOutcome: TypeAlias = Literal[
    "passed", "failed", "flaky", "not-reached", "left", "suspect", "accepted", "skipped",
    "injected-error", "unclear", "choice",
]  # fmt: skip
Identity: TypeAlias = tuple[str | None, str, str]


class Symptom(NamedTuple):
    """How a run has failed."""

    kind: SymptomKind
    text: str
    """A clause such as `step 2 fails`. It is the same in each run that fails in this way."""
    detail: tuple[str, ...] = ()
    """What was seen, such as the command and the end of its output."""
    output: str = ""
    """The last line that the step has printed, or a line for each difference of objects."""
    hint: str | None = None
    """Of the kind `unknown`: how the user can make the run a test."""
    facts: str | None = None
    """The whole error, or the differences with their values, for `accept`; None = `output`."""
    fault: str | None = None
    """The run's fault, if it has findings of its own."""
    secrets: Secrets = Secrets()
    """The values that were hidden in it. The report hides them in entries of `accept` too."""
    is_weak: bool = False
    """The objects differ only in a status or a message, which timing often explains."""
    group: str = ""
    """Failures with the same group are one finding, whatever their texts; "" = it has none."""
    step: int | None = None
    """The step that fails or hangs; 0 = `setup`."""
    generated: tuple[str, ...] = ()
    """Names that only this run has, such as a test's namespace. They tell no failures apart."""

    @property
    def subject(self) -> str:
        """What has failed. Failures with the same subject probably have one cause."""
        if self.kind != "objects":
            return " ".join(filter(None, self.identity))
        how, *object_and_field = self.output.partition("\n")[0].split()
        return without_ordinals(" ".join(object_and_field[: 1 if how == "extra" else 2]))

    @property
    def identity(self) -> Identity:
        """Failures with the same identity are one finding. Objects may differ after any step."""
        if self.group:
            return None, self.group, ""
        title = self.kind if self.kind == "objects" else self.text
        output = self.output
        for name in self.generated:
            output = output.replace(name, "0")
        return self.fault, title, without_numbers(output)

    def repeats(self, other: Symptom) -> bool:
        """Whether another run of the same name has failed in this way."""
        if self.group:
            return self.group == other.group
        if self.kind == other.kind == "objects":
            return self.output.splitlines()[0] == other.output.splitlines()[0]
        # A scenario may have the same check twice, and a race decides which one fails.
        is_same_check = self.kind == other.kind == "fails" and self.detail[:1] == other.detail[:1]
        return self.text == other.text or (is_same_check and bool(self.detail))


class Failed(Exception):
    """Ends a run. The arguments are the fields of its `Symptom`."""

    def __init__(self, kind: SymptomKind, text: str, *detail: str, **fields: Any) -> None:
        super().__init__(text)
        self.symptom = Symptom(kind, text, detail, **fields)

    @classmethod
    def of(cls, symptom: Symptom) -> Failed:
        """Return the exception of a symptom."""
        failure = cls(symptom.kind, symptom.text)
        failure.symptom = symptom
        return failure


class Inconclusive(Exception):
    """The search shows nothing about the program."""

    def __init__(self, reason: str, hint: Hint | str, detail: Sequence[str] = ()) -> None:
        super().__init__(reason)
        self.reason, self.advice, self.detail = reason, Hint(hint), detail

    @property
    def hint(self) -> str:
        """The hint as text, for the report."""
        return str(self.advice)


class NothingToTest(Inconclusive):
    """The clean runs have passed, but have no point for the faults. Another test may have some."""


@dataclass(slots=True)
class Injection:
    """The fault of a run was injected."""

    replica: str
    time_ms: float
    """In milliseconds since 1970, as in a trace."""
    key: str = ""
    lasted_s: float = 0.0
    missed: str | None = None
    """Why the run has not tested the planned fault."""
    shortfall: str | None = None
    """The fault was weaker than usual in this way."""
    lacked_webhook: bool = False
    """A step had to wait for the end of the fault, because a webhook refused its request."""


class OwnExit(NamedTuple):
    """A replica has exited by itself."""

    time_ms: float
    replica: str
    reason: str
    log: tuple[str, ...] = ()
    """Its last lines."""


class Mismatch(NamedTuple):
    """The objects did not become those of the clean runs."""

    step: int
    differences: tuple[Difference, ...]
    waited_s: float
    masked: int = 0
    """How many of the differences were in fields with a learned mask at that time."""


class Deletion(NamedTuple):
    """An object that has outlived its deletion for a time, usually because of a finalizer."""

    kind: GroupKind
    name: str
    step: int
    """The step that has deleted it, or one that waits for that step."""


class StepBegin(NamedTuple):
    """The moment at which a step began."""

    time_ms: float
    running: frozenset[str]
    """The replicas that were running."""
    waits: bool = False
    """The step only waits, so it belongs to the one before."""


class Retry(msgspec.Struct, frozen=True):
    """A step has failed after the fault, and was retried."""

    step: int
    output: str
    """The error and the end of the output."""
    failure: tuple[str, ...] = ()
    """The lines for which a `test` step would not have passed; () = it shows only an error."""

    @property
    def identity(self) -> tuple[int, str]:
        """The same for equal failures. A short number may be a wrong result, so it stays."""
        return self.step, form_of(self.output)


class PassedTest(NamedTuple):
    """A test in a clean run."""

    lines: frozenset[str] = frozenset()
    """As `output.messages` compares them."""
    took_s: float = 0.0


class FailedRetry(NamedTuple):
    """The last attempt of a step whose retries have all failed."""

    step: int
    output: str
    signs: frozenset[str]
    """Its output, each word of that, and the services' requests during the attempt. A clean run
    keeps those that all its attempts have, so random words and polls do not count."""
    is_foreseen: bool = False
    """The run knew that this step cannot be repeated."""

    def is_among(self, usual: Iterable[FailedRetry]) -> bool:
        """Whether the step fails in this way without a fault too."""
        return any(each.step == self.step and each.signs <= self.signs for each in usual)


@dataclass(slots=True)
class LongLeases:
    """What a run has done with the long leases of dead processes."""

    revoked: list[str] = field(default_factory=list)
    """A clause for each lease that it has revoked."""
    notes: list[str] = field(default_factory=list)
    """A clause for each lease that it has awaited, or has treated as data."""
    kept_keys: set[bytes] = field(default_factory=set)
    """Of a run without revocations: the keys of the leases that another run would revoke."""


@dataclass(slots=True, kw_only=True)
class RunResult:
    """What each kind of run shows. `run.run` writes it, and `run.hidden` hides its secrets."""

    symptom: Symptom | None = None
    """None = it has passed, or its fault was not injected."""
    took_s: float = 0.0
    records: list[Record] = field(default_factory=list)
    marks: list[Mark] = field(default_factory=list)
    ended_ms: float = 0.0
    """Later requests are not points."""
    secrets: Secrets = field(default_factory=Secrets)
    """The values that `records` and `mismatch` may contain, and that a report must not."""
    steps: list[StepBegin] = field(default_factory=list)
    failed_retries: list[FailedRetry] = field(default_factory=list)
    starts: list[tuple[float, str]] = field(default_factory=list)
    """When each process of a replica was started."""
    exits: list[OwnExit] = field(default_factory=list)
    panics: list[Panic] = field(default_factory=list)
    log: tuple[str, ...] = ()
    """After a failure: the end of the log of the replica that it concerns."""
    two_leaders_ms: dict[str, float] = field(default_factory=dict)
    """By service: the longest time with two leaders, which its budget has allowed."""
    leases: LongLeases = field(default_factory=LongLeases)
    mismatch: Mismatch | None = None

    def step_at(self, time_ms: float) -> int:
        """Return the number of the step that was running; 0 = the services were starting."""
        return bisect_right([each.time_ms for each in self.steps], time_ms)

    def action_at(self, time_ms: float) -> int:
        """As `step_at`, but a step that only waits counts as the one before."""
        return self.action_of(self.step_at(time_ms))

    def action_of(self, number: int) -> int:
        """Return the last step up to this one that does not only wait; 0 = there is none."""
        while number and self.steps[number - 1].waits:
            number -= 1
        return number

    def seconds_into_action(self, time_ms: float) -> float:
        """Return the time since the beginning of `action_at`; 0 = it is before the first step."""
        began_ms = self.steps[max(0, self.action_at(time_ms) - 1)].time_ms
        return max(0.0, time_ms - began_ms) / 1e3


@dataclass(slots=True, kw_only=True)
class CleanResult(RunResult):
    """A run without a fault. The first one is the measure of all other runs."""

    other_records: list[Record] = field(default_factory=list)
    """Requests to a server that the search does not explore."""
    steps_s: float = 0.0
    """The duration of the steps, without the waits between them."""
    tests: dict[int, PassedTest] = field(default_factory=dict)
    """By step."""
    final_checks: tuple[int, ...] = ()
    """The numbers of the last `expect` steps that still hold at its end."""
    holds_after_first_run: bool = False
    """The expectation of a program that exits by itself does not need its second run."""
    ready_s: dict[str, float] = field(default_factory=dict)
    """How long each replica took to become ready for the first time."""
    usual_starts: dict[str, Start] = field(default_factory=dict)
    """The start of each replica that sends requests before the first step."""
    longer_starts: dict[str, Start] = field(default_factory=dict)
    """Of a `StartTest`: the starts that are longer than was known."""
    held: set[str] = field(default_factory=set)
    """The services' ports and files that another run could use too, if a `RunControl` asks."""
    live_updates: set[int] = field(default_factory=set)
    """The revisions at which an object that is not being deleted has changed."""
    deletions: dict[int, Deletion] = field(default_factory=dict)
    """The revisions at which a terminating object has changed or gone."""
    progress: list[StepProgress] = field(default_factory=list)
    stuck: list[Sign] = field(default_factory=list)
    free_updates: list[Record] = field(default_factory=list)
    """The updates that a controller sends before it gets stuck. All three only of a `FirstRun`."""

    def step_seconds(self, number: int) -> float:
        """Return how long a step took."""
        if number in self.tests:
            return self.tests[number].took_s
        times = [*(each.time_ms for each in self.steps), self.ended_ms]
        is_known = 0 < number < len(times)
        return max(0.0, times[number] - times[number - 1]) / 1e3 if is_known else 0.0

    def sent_at_start(self, replica: str) -> int:
        """Return how many requests a replica has sent before the first step."""
        early = takewhile(lambda it: not self.step_at(it.time_ms), self.records)
        return count_requests(early, replica)


@dataclass(slots=True, kw_only=True)
class FaultResult(RunResult):
    """A run with a fault, or with several."""

    injection: Injection | None = None
    """None = the run has not reached its point."""
    swept: list[str] = field(default_factory=list)
    """Of a `Sweep`: the names of the faults that it has injected, in that order."""
    recovery_s: float = 0.0
    """The longest time that a step, a service or the objects took to recover after the fault."""
    renewal_s: float = 0.0
    """The wait after the last step for a lease whose keep-alive the fault has failed."""
    retries: list[Retry] = field(default_factory=list)
    """The first failure of each step that was retried, and later ones with another output."""
    gave_up_early: bool = False
    """A step was given up before its timeout (`Wait.SHORTEST`)."""
    silent: list[str] = field(default_factory=list)
    """The replicas that have sent no request after their restart."""
    creations: list[tuple[str, int, int]] = field(default_factory=list)
    """Objects that were created more or less often than in the clean runs, with both numbers."""
    deviations: list[Difference] = field(default_factory=list)
    """Masked values that a step has changed or kept unlike in the clean runs, without damage."""


@dataclass(slots=True, kw_only=True)
class PropertyResult(RunResult):
    """A run of a property."""

    observations: list[Sequence[Observation]] = field(default_factory=list)
    """Those of each case that it has performed."""


Result = TypeVar("Result", bound=RunResult)

"""A *rule* is a generator: it yields the run that it needs, receives the result, and returns its
decision. `confirm` has the rules of faults, and `cases` those of properties.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeAlias, TypeVar, cast

from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.result import (
    FaultResult,
    Injection,
    RunOutcome,
    RunResult,
    Symptom,
)
from conclave.tools.explore.run.kinds import PropertyTest, RunKind, Survey
from conclave.tools.explore.verdict.reasons import Reason, Untested

ATTEMPTS: Final = 2
"""A run that says nothing about its fault is performed this often."""


class Needed(NamedTuple):
    """The next run that a rule needs."""

    kind: RunKind
    alone: bool = False
    """No other run may be active, and the machine should be calm."""


Kind = TypeVar("Kind", Survey, PropertyTest)
Decision = TypeVar("Decision")
Rule: TypeAlias = Generator[Needed, Any, Decision]
"""It receives the `RunResult` of the kind that it has asked for."""


class RunCounts(NamedTuple):
    """The runs behind a finding. `report.Finding` describes the fields."""

    failed_runs: int
    fault_runs: int
    failed_clean_runs: int
    clean_runs: int


class Evidence(NamedTuple):
    """The run that explains a suspect or a new finding."""

    run: RunResult
    injection: Injection
    symptom: Symptom
    counts: RunCounts
    repetitions: Sequence[Symptom] = ()
    """Of a finding: its symptom in each run."""

    @property
    def fault_run(self) -> FaultResult:
        """Its run, unless it is of a property."""
        assert isinstance(self.run, FaultResult)
        return self.run


class Suspect(NamedTuple, Generic[Kind]):
    """A run that has failed once."""

    kind: Kind
    evidence: Evidence
    is_repeated: bool = False
    """It has failed again with the short wait."""

    @property
    def symptom(self) -> Symptom:
        """How it has failed."""
        return self.evidence.symptom


class RunVerdict(NamedTuple):
    """The outcome of one planned run."""

    outcome: RunOutcome
    reason: Reason | None = None
    """None = its symptom or its remark says all."""
    finding: int = 0
    evidence: Evidence | None = None
    """None = its finding, if it has one, is known already."""
    is_tested: bool = True
    """Whether the fault was injected, and conclave could check the result."""
    passed: Sequence[FaultResult] = ()
    """The runs that have passed. One has a symptom if its reference run explains that."""
    hint: str | None = None
    """How to make an untested run a test."""
    symptom: Symptom | None = None
    """Of a run that is failed, a suspect or accepted."""
    remark: Remark | None = None
    output: tuple[str, ...] = ()
    """Of a run that shows the injected error, or is unclear: the lines that show that."""


class TaskRules(Protocol):
    """What the rules of faults and of properties have in common."""

    def survey(self, kind: Any, /) -> Rule[RunVerdict | Suspect[Any]]: ...
    def confirm(self, suspect: Suspect[Any]) -> Rule[RunVerdict | Suspect[Any]]: ...
    def joined(self, suspect: Suspect[Any]) -> RunVerdict | None: ...
    def confirmation_s(self, suspect: Suspect[Any]) -> float: ...


def follow(rule: Rule[Decision], perform: Callable[[RunKind], RunResult]) -> Decision:
    """Perform the runs of a rule one after the other, and return its decision."""
    try:
        needed = next(rule)
        while True:
            needed = rule.send(perform(needed.kind))
    except StopIteration as end:
        return cast("Decision", end.value)


def untested(symptom: Symptom | None, injection: Injection | None = None) -> RunVerdict:
    """Return the verdict of a run that has not tested its fault or its property."""
    reason = Untested(symptom, injection is not None, injection.missed if injection else None)
    if symptom:
        return RunVerdict("flaky", reason, is_tested=False, hint=symptom.hint)
    return RunVerdict("not-reached", reason, is_tested=False)

"""Decides which suspects are repeated or confirmed next.

Suspects with the same symptom are a *group*, and those with the same subject probably have one
cause. The first suspect of a subject is confirmed. The others then join its finding, or are
confirmed themselves.

    a strong suspect of a new subject    is confirmed at once
    a weak one, or another of a          waits for those, and until all runs of the first pass have
    finding's subject                    begun. A weak one is repeated with the short wait meanwhile
    one of a rare fault                  waits for all others. So it joins a finding of a common
                                         fault if it can, and its own findings come last

For the suspect of a property, the cases of that property take the place of the first pass.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import Any

from conclave.tools.explore.model.result import Identity, Symptom
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.rule import RunVerdict, Suspect
from conclave.tools.explore.verdict.task import OF_FAULTS, Task


class Next(Enum):
    """What a suspect gets."""

    REPETITION = auto()
    CONFIRMATION = auto()


class Suspects:
    """The suspects among the tasks of one search."""

    def __init__(self, rules: Rules, tasks: Sequence[Task], *, is_parallel: bool) -> None:
        self._rules = rules
        self._tasks = tasks
        self._is_parallel = is_parallel
        self._tried_groups = set[Identity]()
        """Their first suspect is decided. Jobs confirm the others side by side."""
        self._tried_subjects = set[tuple[str, bool]]()
        """Each with whether that suspect was weak."""
        self._confirming = set[Task]()
        self._reported_subjects = set[str]()
        """Of the findings, and of the properties that are unclear."""
        self.has_finding = self.are_held = False
        self._confirms_rare = False

    def __iter__(self) -> Iterator[tuple[Task, Suspect[Any]]]:
        return ((each, each.suspect) for each in self._tasks if each.suspect)

    def admit_rare(self) -> bool:
        """Let the suspects of rare faults go on if no other is left. Return whether that is new."""
        if self._confirms_rare or {task.is_rare for task, _ in self} != {True}:
            return False
        self._confirms_rare = True
        return True

    def is_first_of_group(self, suspect: Suspect[Any]) -> bool:
        """Whether no other suspect with its symptom has been decided."""
        return suspect.symptom.identity not in self._tried_groups

    def take(self, task: Task, verdict: RunVerdict) -> None:
        """Take the verdict of a task that may be a suspect."""
        if (suspect := task.suspect) is None or task not in self._confirming:
            return
        self._confirming.remove(task)
        self._tried_groups.add(suspect.symptom.identity)
        self._tried_subjects.add((suspect.symptom.subject, suspect.symptom.is_weak))
        self.has_finding |= bool(verdict.finding)
        if verdict.finding or (verdict.outcome == "unclear" and task.planned.is_of_property):
            self._reported_subjects.add(suspect.symptom.subject)

    def confirmations_s(self) -> float:
        """Estimate the time for all of them. Each may need a confirmation of its own."""
        return sum(self._rules.of(task.survey).confirmation_s(suspect) for task, suspect in self)

    def pop(self) -> tuple[Task, Suspect[Any], Next] | None:
        """Return a waiting suspect that can go on. The caller has to begin its rule."""
        if self.are_held or not (waiting := list(self._waiting())):
            return None
        left = (it for it in self._tasks if not it.has_begun)
        early_shares = {it.share for it in left if it.is_first_pass or it.share != OF_FAULTS}
        awaits_news = any(task.rule and task.outlasts_limit for task, _ in self)
        repeated = {suspect.symptom.subject for _, suspect in self if suspect.is_repeated}
        for task, suspect in waiting:
            symptom, is_early = suspect.symptom, awaits_news or task.share in early_shares
            waits = is_early and (symptom.is_weak or symptom.subject in self._reported_subjects)
            joins = self._rules.of(task.survey).joined(suspect)
            if task.is_urgent or not waits or joins:
                self._confirming.add(task)
                # The exit code must not depend on the case at which the time is up.
                decides = task.planned.is_of_property and not self._reported_subjects
                is_new = (symptom.subject, False) not in self._tried_subjects
                task.outlasts_limit = decides or (is_new and not symptom.is_weak)
                return task, suspect, Next.CONFIRMATION
            if symptom.is_weak and symptom.subject not in repeated:
                return task, suspect, Next.REPETITION
        return None

    def _waiting(self) -> Iterator[tuple[Task, Suspect[Any]]]:
        """No suspect overtakes a task of its share that has begun earlier. So any number of jobs
        confirms the same runs."""
        busy = [suspect.symptom for task, suspect in self if task.rule]
        undecided = (it for it in self._tasks if it.verdict is None and it.has_begun)
        blocked_shares = set[str]()
        for task in sorted(undecided, key=lambda it: it.turn):
            suspect = task.suspect
            if suspect is None and task.result is None and task.earlier is None:
                blocked_shares.add(task.share)
            if task.share in blocked_shares:
                continue
            may_begin = task.rule is None and (self._confirms_rare or not task.is_rare)
            if suspect and may_begin and not any(self._awaits(suspect.symptom, it) for it in busy):
                yield task, suspect

    def _awaits(self, own: Symptom, other: Symptom) -> bool:
        """Whether the result of another suspect may make a confirmation needless."""
        if own.identity == other.identity:
            return not (self._is_parallel and own.identity in self._tried_groups)
        is_open = (own.subject, own.is_weak) not in self._tried_subjects
        is_stronger = other.is_weak and not own.is_weak
        return own.subject == other.subject and is_open and not is_stronger

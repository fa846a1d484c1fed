"""Runs one episode (a sequence of requests) on each server, and finds the first difference between
the transcripts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from typing import Any

from conclave.node.proto import rpc
from tests.differential.observer import Observer
from tests.differential.side import Answer, Side, release
from tests.differential.step import Ask, Step, Watch, groups, line, whole_state
from tests.support.api_client import Failed
from tests.support.etcd_messages import earlier_order


@dataclass(frozen=True)
class Transcript:
    """All answers and events of one server in an episode."""

    version: str
    """Of the server."""
    answers: list[Answer]
    """One for each step of `asked`."""
    stories: dict[str, list[str]]
    """The events and other responses, by watcher."""


@dataclass(frozen=True)
class Difference:
    """The first place where two transcripts differ."""

    subject: str
    """The step, or the watcher."""
    told: dict[str, str]
    """What each side said."""
    kind: str
    """What it has in common with those of which it is an example."""

    def __str__(self) -> str:
        told = "\n".join(f"  {name:<10} {said}" for name, said in self.told.items())
        return f"{self.subject}\n{told}"


@dataclass
class Experience:
    """Counts the requests and outcomes of a run. Finding no difference says nothing about requests
    that were never sent."""

    steps: int = 0
    episodes: int = 0
    disturbed: int = 0
    outcomes: Counter[str] = field(default_factory=Counter)
    """Kind of request and how it ended, at the first side."""

    def add(self, steps: Sequence[Step], transcript: Transcript) -> None:
        """Count an episode."""
        watches = [step.request for step in steps if isinstance(step, Watch)]
        self.steps += len(watches) + len(transcript.answers)
        self.outcomes.update(f"Watch {each.WhichOneof('request_union')}" for each in watches)
        self.outcomes.update(map(outcome, asked(steps), transcript.answers))

    def table(self) -> str:
        """Lines for people."""
        lines = [f"{count:>8}  {name}" for name, count in sorted(self.outcomes.items())]
        head = f"{self.steps} operations in {self.episodes} episodes, {self.disturbed} disturbed"
        return "\n".join([*lines, head])


def compare(
    sides: Sequence[Side], steps: Sequence[Step], experience: Experience
) -> Difference | None:
    """Run an episode at each side, and return the first difference.

    Raises:
        Disturbed: a side could not answer for a while, so nothing can be said.
    """
    transcripts = {side.name: run(side, steps) for side in sides}
    experience.add(steps, transcripts[sides[0].name])
    return difference(steps, transcripts)


def asked(steps: Sequence[Step]) -> list[Ask]:
    """Return the steps that have an answer, with those that end every episode."""
    return [step for step in (*steps, *whole_state()) if isinstance(step, Ask)]


def run(side: Side, steps: Sequence[Step]) -> Transcript:
    """Run an episode at one side."""
    side.begin()
    answers: list[Answer] = []
    with closing(Observer(side)) as observer:
        for group in groups([*steps, *whole_state()]):
            if isinstance(group[0], Watch):
                side.catch_up()
                observer.request(group[0].stream, group[0].request)
            else:
                answers += _ask_together(side, observer, group)
        observer.settle()
        return Transcript(side.version, answers, dict(observer.stories()))


def _ask_together(side: Side, observer: Observer, group: Sequence[Ask]) -> list[Answer]:
    if any(step.local for step in group):
        side.catch_up()
    if isinstance(group[0].request, rpc.CompactionRequest):
        # A watcher of history must have read it first, and servers differ in speed.
        observer.settle()
    pending = [side.send(step) for step in group]
    answers = [side.receive(each) for each in pending]
    for step, answer in zip(group, answers, strict=True):
        _note(observer, step, answer)
    return answers


def _note(observer: Observer, step: Ask, answer: Answer) -> None:
    if isinstance(answer, Failed) or not answer.HasField("header"):
        return
    header: Any = answer
    observer.revision = max(observer.revision, header.header.revision)
    if isinstance(step.request, rpc.CompactionRequest):
        observer.compacted = step.request.revision


def difference(steps: Sequence[Step], transcripts: Mapping[str, Transcript]) -> Difference | None:
    """Return the first difference between transcripts. The first one is the model."""
    model, *_ = transcripts.values()
    answers = [transcript.answers for transcript in transcripts.values()]
    for step, *told in zip(asked(steps), *answers, strict=True):
        if not all(_agree(step, told[0], answer, model.version) for answer in told):
            said = dict(zip(transcripts, map(_said, told), strict=True))
            kind = " / ".join(outcome(step, answer) for answer in told)
            return Difference(str(step), said, kind)
    for subject in sorted({name for each in transcripts.values() for name in each.stories}):
        stories = {name: each.stories.get(subject, []) for name, each in transcripts.items()}
        if any(story != model.stories.get(subject, []) for story in stories.values()):
            said = {name: "".join(f"\n    {x}" for x in story) for name, story in stories.items()}
            return Difference(subject, said, "what watchers are told")
    return None


def outcome(step: Ask, answer: Answer) -> str:
    """The label under which `Experience` counts an answer."""
    name = type(step.request).__name__.removesuffix("Request")
    return f"{name}: {answer.text if isinstance(answer, Failed) else 'ok'}"


def _agree(step: Ask, first: Answer, other: Answer, version: str) -> bool:
    return first == other or (
        release(version) < (3, 6)
        and isinstance(first, Failed)
        and isinstance(other, Failed)
        and earlier_order(step.request, first.text, other.text)
    )


def _said(answer: Answer) -> str:
    return str(answer) if isinstance(answer, Failed) else line(answer)

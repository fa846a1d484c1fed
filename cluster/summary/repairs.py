"""Is a repair waiting, running or given up, and what has it done? Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from conclave.cluster.model.document import Event, HealthWarning
from conclave.cluster.model.summary import Level, SummaryAnswer, SummaryNote, note
from conclave.cluster.repair.plan.choice import FOR_A_PERSON, Step
from conclave.wording import format_duration


class Verb(NamedTuple):
    """The forms of an action. `{}` stands for its member."""

    infinitive: str
    ongoing: str
    past: str


VERBS: Final[Mapping[str, Verb]] = {
    "start": Verb("start {}", "Starting {}", "Started {}"),
    "replace": Verb("replace {}", "Replacing {}", "Replaced {}"),
    "compact": Verb(
        "compact and defragment", "Compacting and defragmenting", "Compacted and defragmented"
    ),
    "defrag": Verb("defragment", "Defragmenting", "Defragmented"),
    "disarm": Verb("disarm the alarm", "Disarming the alarm", "Disarmed the alarm"),
    "transfer": Verb(
        "move the leadership from {}",
        "Moving the leadership from {}",
        "Moved the leadership from {}",
    ),
}
OTHER: Final = Verb("repair {}", "Repairing {}", "Repaired {}")
"""For the actions that only a person performs."""


class Waiting(NamedTuple):
    """A step that the supervisor has not performed yet."""

    step: Step
    left_ms: float
    obstacle: str | None
    """What else it waits for."""
    hint: str | None = None
    """How a person takes the step."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Automatic:
    """The state of `--auto-repair`."""

    warnings: Sequence[HealthWarning] = ()
    """Its pause, and the steps that it has given up."""
    waiting: Sequence[Waiting] = ()
    left_alone: Sequence[Step] = ()
    """The steps whose problem a command has caused."""


def repairs_answer(
    automatic: Automatic | None, running: Sequence[Step], events: Sequence[Event]
) -> SummaryAnswer:
    """`automatic` is None without `--auto-repair`. `events` are those of repairs, oldest first."""
    level, text = _verdict(automatic, running)
    notes = [*_present(automatic or Automatic(), running), *reversed(list(_past(events)))]
    return {"level": level, "text": text, "notes": notes}


def _verdict(automatic: Automatic | None, running: Sequence[Step]) -> tuple[Level, str]:
    codes = {each["code"] for each in automatic.warnings} if automatic else set()
    if "repair-abandoned" in codes:
        return "bad", "given up, needs a person"
    if automatic and any(each.step.action in FOR_A_PERSON for each in automatic.waiting):
        return "bad", "waiting for a person"
    if running:
        return "warning", "running"
    if automatic is None:
        return "plain", "automatic repair is off"
    if "repair-paused" in codes:
        return "warning", "paused"
    if automatic.waiting:
        return "warning", "waiting"
    return "plain" if automatic.left_alone else "good", "automatic, none pending"


def _present(automatic: Automatic, running: Sequence[Step]) -> Iterator[SummaryNote]:
    for warning in automatic.warnings:
        level: Level = "bad" if warning["code"] == "repair-abandoned" else "warning"
        subject = f"{warning['code']} {warning['member']}"
        yield note(subject, level, warning["text"], warning.get("hint"))
    for step in running:
        text = f"{_verb(step.action, step.node).ongoing}, because {step.finding}"
        yield note(step.id, "warning", text)
    yield from map(_waiting, automatic.waiting)
    for step in automatic.left_alone:
        action = _verb(step.action, step.node).infinitive
        yield note(step.id, "plain", f"Will not {action}, because {step.finding}")


def _waiting(waiting: Waiting) -> SummaryNote:
    step, left_ms, obstacle, hint = waiting
    action, problem = _verb(step.action, step.node).infinitive, f"The problem: {step.finding}"
    # No wait and no end of a pause lets the supervisor take such a step.
    if step.action in FOR_A_PERSON:
        return note(step.id, "bad", f"Will not {action}: {step.obstacle}. {problem}", hint)
    when = f"in {format_duration(left_ms)}" if left_ms >= 1_000 else "now"
    text = f"Cannot {action} yet: {obstacle}" if obstacle else f"Will {action} {when}"
    return note(step.id, "warning", f"{text}. {problem}")


def _past(events: Sequence[Event]) -> Iterator[SummaryNote]:
    """One note for each step that has ended, and for each change of the pause."""
    began: dict[object, Event] = {}
    for event in events:
        key = str(event.get("action")), event.get("node")
        if event["type"] == "repair.started":
            began[key] = event
        elif found := _sentence(event, _verb(*key), began.pop(key, {})):
            yield note(str(event["seq"]), *found, time=event["ts"])


def _sentence(event: Event, verb: Verb, began: Event) -> tuple[Level, str] | None:
    by = " on request" if began.get("by") == "command" else ""
    match event["type"]:
        case "repair.finished":
            text = f"{verb.past}{by} in {format_duration(event.get('ms', 0))}"
            if evidence := began.get("evidence"):
                text += f", because {evidence}"
            if snapshot := event.get("snapshot"):
                text += f"\nThe history is saved in {snapshot}"
            return "plain", text
        case "repair.failed":
            return "warning", f"Failed to {verb.infinitive}{by}: {event.get('reason')}"
        case "repair.abandoned":
            text = f"Gave up trying to {verb.infinitive}: {event.get('reason')}"
            return "warning", f"{text}. The problem: {event.get('evidence')}"
        case "repair.paused":
            return "plain", "Automatic repairs were paused."
        case "repair.resumed":
            return "plain", "Automatic repairs were resumed."
    return None


def _verb(action: str, node: str | None) -> Verb:
    return Verb(*(form.format(node or "the cluster") for form in VERBS.get(action, OTHER)))

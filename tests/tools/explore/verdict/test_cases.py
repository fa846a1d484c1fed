"""The schedule and the rules of `updates`, with controllers that are functions.

A controller returns the fields of one ConfigMap from a spec, and from the old fields; None = the
sample is new.
"""

from dataclasses import replace
from math import inf

import pytest

from conclave.cluster.model.point import Point
from conclave.tools.explore.model.observation import UNDO, Observation
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.objects.children import unmet
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.schema import Edit, Field
from conclave.tools.explore.run.kinds import Creation, PropertyTest, Wait
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.schedule import Schedule
from conclave.tools.explore.verdict.task import Task

CHILD = "ConfigMap default/mine"
NAMES = "abcdefgh"


def correct(spec, old):
    return {f"data.{name}": value for name, value in spec.items()}


class World:
    def __init__(self, controller, usual_sign=""):
        self.controller, self.usual_sign = controller, usual_sign
        self.runs = []

    def perform(self, kind):
        self.runs.append(kind)
        if isinstance(kind, Creation):
            return RunResult(observations=[[self.seen(kind.desired["spec"], None)]])
        return RunResult(observations=[list(self.change(kind, case)) for case in kind.cases])

    def seen(self, spec, old, **fields):
        old = old and {field: value for (_, field), value in old.children.items() if field}
        found = {"": "1", **self.controller(spec, old)}
        children = {(CHILD, field): value for field, value in found.items()}
        desired = {"spec": spec}
        return Observation(children=children, desired=desired, usual_sign=self.usual_sign, **fields)

    def change(self, kind, case):
        yield (last := self.seen({}, None))
        edits = [
            (number, {case.field.name: it.value}) for number, it in enumerate(case.field.edits)
        ]
        for number, spec in [*edits, (UNDO, {})]:
            last = self.seen(spec, last, edit=number, when=f"after {case.field.name} {number}")
            wanted = {(it.object, it.field): it.clean for it in kind.doubts.get(number, ())}
            yield replace(last, wrong=unmet(wanted, last.children))

    def search(self, names=NAMES):
        """Return the verdicts by field."""
        tasks = [Task(place, case_of(name)) for place, name in enumerate(names)]
        schedule = Schedule(Rules(lambda _: 0), tasks, lambda _: None, is_parallel=False)
        while wanted := schedule.wanted(inf):
            schedule.take(wanted[0], self.perform(schedule.start(wanted[0])))
        return {name: task.verdict for name, task in zip(names, tasks, strict=True)}


def case_of(name):
    field = Field(name, [Edit(("spec", name), f"test-{name}-{n}") for n in (1, 2)], f"test-{name}")
    case = Case(name="updates", after=1, title="Queue default/mine", field=field)
    return PropertyTest(planned=PlannedRun("updates", Point("", "of", name)), cases=[case])


def failed(verdicts):
    return {name: it.note for name, it in verdicts.items() if it.outcome != "passed"}


def test_fields_of_a_correct_controller_share_their_runs():
    world = World(correct)

    assert failed(world.search()) == {}
    # The first field has its own runs: a change, two creations, and the creation without a change.
    assert len(world.runs) == 4 + 3


def ignoring(ignored):
    """It rewrites all fields, but only if another one has changed."""

    def controller(spec, old):
        new = correct(spec, old)
        is_same = old is not None and {*new.items() ^ old.items()} <= {
            (f"data.{name}", f"test-{name}-{n}") for name in ignored for n in (1, 2)
        }
        return old if is_same else new

    return controller


def test_ignored_field_is_found_although_any_other_change_would_bring_it_along():
    verdicts = World(ignoring("e")).search()

    assert failed(verdicts) == {"e": f"{CHILD} is not updated after e 0"}
    assert verdicts["e"].finding == 1


def test_field_is_narrowed_down_even_if_the_child_does_not_show_its_value():
    def controller(spec, old):
        hashed = {"data.hash": "x" if "f" in spec else "y"}
        return hashed if old is None else old

    verdicts = World(controller).search()

    assert failed(verdicts).keys() == {"f"}
    assert verdicts["g"].remark.kind == "no-effect"


def test_ignored_fields_of_one_child_are_one_finding_with_one_long_wait():
    world = World(ignoring("cdg"))

    verdicts = world.search()

    assert {name: it.finding for name, it in verdicts.items() if it.finding} == dict.fromkeys(
        "cdg", 1
    )
    assert sum(each.wait is Wait.LONG for each in world.runs) == 1


def keeping(spec, old):
    return correct(spec, old) | {
        key: it for key, it in (old or {}).items() if key == "data.d" and "d" not in spec
    }


def test_value_that_stays_after_the_undo_is_found():
    assert failed(World(keeping).search()) == {"d": f"{CHILD} is not restored after d -1"}


@pytest.mark.parametrize("field", ["metadata.annotations.revision", "data.updates"])
def test_count_of_updates_is_not_a_difference(field):
    def controller(spec, old):
        return correct(spec, old) | {field: str(int((old or {}).get(field, 0)) + 1)}

    assert failed(World(controller).search()) == {}


def test_label_that_an_update_drops_is_found():
    def controller(spec, old):
        has_label = old is None or ("metadata.labels.app" in old and "b" not in spec)
        return correct(spec, old) | ({"metadata.labels.app": "queue"} if has_label else {})

    assert failed(World(controller).search()) == {"b": f"{CHILD} is not updated after b 0"}


@pytest.mark.parametrize(("value", "fails"), [("large", True), ("5d8f7c9b", False)])
def test_annotation_that_an_update_gets_wrong_is_found_unless_it_is_a_hash(value, fails):
    def controller(spec, old):
        text = "none" if "c" not in spec else value if old is None else f"x{value}"
        return correct(spec, old) | {"metadata.annotations.tier": text}

    assert list(failed(World(controller).search())) == ["c"] * fails


@pytest.mark.parametrize(("name", "fails"), [("autoscale", False), ("scale", True)])
def test_replicas_may_stay_for_an_autoscaler(name, fails):
    def controller(spec, old):
        return {"spec.replicas": "2" if name not in spec else (old or {}).get("spec.replicas", "1")}

    assert list(failed(World(controller).search([name]))) == [name] * fails


def test_random_value_that_a_field_causes_is_not_a_difference():
    numbers = iter(range(1_000))

    def controller(spec, old):
        token = {"data.token": (old or {}).get("data.token") or str(next(numbers))}
        return correct(spec, old) | (token if "c" in spec else {})

    assert failed(World(controller).search()) == {}


def test_stuck_controller_is_accused_only_where_it_has_shown_that_it_gets_that_far():
    def controller(spec, old):
        return ignoring("e")(spec, old) if "e" in spec else keeping(spec, old)

    verdicts = World(controller, usual_sign="it cannot connect").search()

    assert (verdicts["e"].outcome, verdicts["e"].note) == ("skipped", "it cannot connect")
    assert verdicts["d"].outcome == "failed"

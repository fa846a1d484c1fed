"""The schedule and the rules of `updates`, with controllers that are functions.

A controller returns the fields of one ConfigMap from a spec, and from the old fields; None = the
sample is new. A pair as a key is a place in another child, and the key `TROUBLE` has its trouble.
"""

from contextlib import suppress
from dataclasses import replace
from math import inf
from zlib import crc32

import pytest

from conclave.cluster.model.point import Point
from conclave.tools.explore.model.observation import UNDO, Observation, Trouble
from conclave.tools.explore.model.properties import Remark, read_properties
from conclave.tools.explore.model.result import PropertyResult
from conclave.tools.explore.objects.children import unmet
from conclave.tools.explore.objects.snapshot import A_TIME
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.schema.fields import Edit, Field
from conclave.tools.explore.report.view.reasons import output_lines
from conclave.tools.explore.run.kinds import Creation, PropertyTest, Wait
from conclave.tools.explore.verdict.change import Change
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.creations import Creations
from conclave.tools.explore.verdict.schedule import Schedule
from conclave.tools.explore.verdict.task import Task

CHILD = "ConfigMap default/mine"
TROUBLE = ("", "")
NAMES = "abcdefgh"


def correct(spec, old):
    return {f"data.{name}": value for name, value in spec.items()}


class World:
    def __init__(self, controller, properties="all", reached=(), accepts=False, sample=()):
        self.controller, self.reached, self.sample = controller, reached, dict(sample)
        reason = "intended" if accepts else None
        self.rules = Rules(lambda *_: 0, 0, lambda *_: reason, read_properties([properties]))
        self.runs = []

    def perform(self, kind):
        self.runs.append(kind)
        if isinstance(kind, Creation):
            return PropertyResult(observations=[[self.seen(kind.desired["spec"], None)]])
        return PropertyResult(observations=[list(self.change(kind, case)) for case in kind.cases])

    def seen(self, spec, old, **fields):
        spec = self.sample | spec
        if old:
            items = old.children.items()
            old = {it[1] if it[0] == CHILD else it: value for it, value in items if it[1]}
        found = {"": "1", **self.controller(spec, old)}
        fields |= {"trouble": found.pop(TROUBLE, Trouble()), "reached": self.reached}
        children = {(CHILD, it) if isinstance(it, str) else it: found[it] for it in found}
        children |= {(title, ""): "1" for title, _ in children}
        return Observation(children=children, desired={"spec": spec}, **fields)

    def change(self, kind, case):
        yield (last := self.seen({}, None))
        edits = [
            (number, {case.field.name: it.value}) for number, it in enumerate(case.field.edits)
        ]
        for number, spec in [*edits, (UNDO, {})]:
            last = self.seen(spec, last, edit=number, when=f"after {case.field.name} {number}")
            wanted = {(it.object, it.field): it.clean for it in kind.differences.get(number, ())}
            yield replace(last, wrong=unmet(wanted, last.children))

    def search(self, names=NAMES):
        """Return the verdicts by field."""
        tasks = [Task(place, case_of(name)) for place, name in enumerate(names)]
        schedule = schedule_of(self.rules, tasks)
        while wanted := schedule.wanted(inf):
            schedule.take(wanted[0], self.perform(schedule.start(wanted[0])))
        return {name: task.verdict for name, task in zip(names, tasks, strict=True)}


def schedule_of(rules, tasks, on_change=lambda _: None, run_s=0.0, sweeps=False, **options):
    schedule = Schedule(rules, on_change, **{"is_parallel": False, **options})
    schedule.add(tasks, run_s, sweeps=sweeps)
    return schedule


def case_of(name):
    field = Field(name, [Edit(("spec", name), f"test-{name}-{n}") for n in (1, 2)], f"test-{name}")
    case = Case(name="updates", after=1, title="Queue default/mine", field=field)
    return PropertyTest(planned=PlannedRun("updates", Point("", "of", name)), cases=[case])


def failed(verdicts):
    return {
        name: it.symptom and it.symptom.text
        for name, it in verdicts.items()
        if it.outcome != "passed"
    }


def test_fields_of_a_correct_controller_share_their_runs():
    world = World(correct)

    assert failed(world.search()) == {}
    # The changes, two creations, and the creation without a change.
    assert len(world.runs) == 4


def test_fields_beside_those_without_an_effect_come_last():
    unused, used = ([f"spec.{it}.f{n}" for n in range(12)] for it in ("off", "on"))
    names = [*unused[:4], *used[:4], *unused[4:], *used[4:]]
    world = World(lambda spec, old: correct({it: spec[it] for it in spec if it in used}, old))

    world.search(names)

    batches = [it.cases for it in world.runs if not isinstance(it, Creation)]
    assert [it.field.name for it in batches[1]] == [*used[4:], *unused[4:]]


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


@pytest.mark.parametrize("is_stale", [False, True])
def test_count_of_updates_within_a_text_does_not_hide_the_rest(is_stale):
    def controller(spec, old):
        _, count, value = (old or {}).get("data.file", "generation 0 none").split()
        value = value if is_stale and spec and value != "none" else spec.get("a", "none")
        return {"data.file": f"generation {int(count) + 1} {value}"}

    assert list(failed(World(controller).search("a"))) == ["a"] * is_stale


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


@pytest.mark.parametrize(
    ("name", "target", "outcome"),
    [("scale", "mine", "passed"), ("autoscale", "other", "unclear"), ("scale", "other", "failed")],
)
def test_replicas_may_stay_for_an_autoscaler(name, target, outcome):
    def controller(spec, old):
        replicas = "2" if name not in spec else (old or {}).get("spec.replicas", "1")
        scaler = ("Scaler default/mine", "spec.scaleTargetRef.name")
        return {"spec.replicas": replicas, scaler: f'"{target}"'}

    assert World(controller).search([name])[name].outcome == outcome


def test_random_value_that_a_field_causes_is_not_a_difference():
    numbers = iter(range(1_000))

    def controller(spec, old):
        token = {"data.token": (old or {}).get("data.token") or str(next(numbers))}
        return correct(spec, old) | (token if "c" in spec else {})

    assert failed(World(controller).search()) == {}


@pytest.mark.parametrize(
    ("items", "created"),
    [
        ([[{"n": 1, "a": 1}], [{"n": 1, "b": 1}]], [[{"n": 1, "a": 1, "b": 1}]]),
        ([[{"n": 1}, {"n": 2}], [{}]], [[{}, {"n": 2}]]),
        ([[{"n": 2}], [{"n": 3}]], [[{"n": 2}], [{"n": 3}]]),
        ([[], [{"n": 3}]], [[], [{"n": 3}]]),
    ],
)
def test_change_of_a_list_does_not_hide_another_one_from_the_creation(items, created):
    first = Observation(desired={"users": [{"n": 1}]})
    changes = [Change(first, Observation(desired={"users": it}), "test-users") for it in items]
    creations, seen = Creations(case_of("a"), first), []

    while changes := [it for it in changes if it.wanted is None]:
        rule = creations.explain(changes)
        seen.append(next(rule).kind.desired["users"])
        with suppress(StopIteration):
            rule.send(PropertyResult(observations=[[first]]))

    assert seen[:0:-1] == created


def mounting(missed="", misplaced=""):
    """Each field adds an item to a list without keys, before the one that it always has."""

    def controller(spec, old):
        paths = [value for name, value in spec.items() if not (old and name == missed)]
        paths.insert(0 if old and misplaced in spec else len(paths), "/data")
        items = {f"mounts[{place}].path": it for place, it in enumerate(paths)}
        return correct(spec, old) | items

    return controller


def test_fields_that_add_to_one_list_share_their_creations():
    world = World(mounting())

    assert (failed(world.search()), len(world.runs)) == ({}, 4)


@pytest.mark.parametrize("controller", [mounting(missed="c"), mounting(misplaced="c")])
def test_other_items_do_not_hide_one_that_an_update_gets_wrong(controller):
    assert list(failed(World(controller).search())) == ["c"]


def versioned(stale):
    """Field `b` is a version. Field `e` is a whole image, and overrides it."""

    def controller(spec, old):
        version = spec.get("b", "latest")
        images = dict.fromkeys(["image", "initImage"], spec.get("e", f"queue:{version}"))
        if old and spec.get("e") == old.get("data.e"):
            images |= {name: old[name] for name in stale}
        return correct(spec, old) | images

    return controller


@pytest.mark.parametrize("sample", [{}, {"b": "v1"}])
@pytest.mark.parametrize("stale", [[], ["initImage"], ["image", "initImage"]])
def test_field_that_overrides_another_does_not_hide_its_incomplete_update(sample, stale):
    verdicts = World(versioned(stale), sample=sample).search()

    assert list(failed(verdicts)) == (["b"] if stale else [])


def test_fields_that_override_each_other_are_decided():
    def controller(spec, old):
        values = list(spec.values()) or ["none"]
        return {"first": values[0], "last": values[-1]}

    assert failed(World(controller).search()) == {}


def test_creation_that_lacks_a_time_stamp_is_not_split():
    def controller(spec, old):
        stamp = {} if spec and old is None else {"metadata.annotations.created": A_TIME}
        return correct(spec, old) | stamp

    world = World(controller)

    assert (failed(world.search()), len(world.runs)) == ({}, 4)


@pytest.mark.parametrize("show", [str, lambda text: f"sha256:{crc32(text.encode()):010}"])
@pytest.mark.parametrize("missed", [(1, 2), (2,)])
def test_other_fields_do_not_hide_one_that_misses_their_shared_value(show, missed):
    def controller(spec, old):
        is_missed = old and spec.get("c") in [f"test-c-{n}" for n in missed]
        text = old["data.file"] if is_missed else show(" ".join(spec.values()))
        return correct(spec, old) | {"data.file": text}

    assert list(failed(World(controller).search())) == ["c"]


def test_other_fields_do_not_hide_one_that_restarts_no_pod():
    field = "spec.template.metadata.annotations.checksum"

    def controller(spec, old):
        checksum = old[field] if old and "c" in spec else f"a{crc32(str(spec).encode()):010}"
        return correct(spec, old) | {field: checksum}

    assert list(failed(World(controller).search())) == ["c"]


def test_ignored_fields_do_not_hide_each_other_behind_a_hash():
    def controller(spec, old):
        return old or {"data.file": f"sha256:{crc32(str(spec).encode()):010}"}

    assert list(failed(World(controller).search())) == list(NAMES)


def test_fields_that_name_missing_objects_share_a_creation_whose_pods_do_not_start():
    def controller(spec, old):
        volumes = {f"spec.template.spec.volumes[{it}].secret.secretName": spec[it] for it in spec}
        return volumes | ({TROUBLE: Trouble(pods="Pending")} if spec and old is None else {})

    world = World(controller)

    assert (failed(world.search()), len(world.runs)) == ({}, 4)


# The shortcut.


class Hasty(World):
    """A run with the shortcut sees another controller."""

    def __init__(self, controller, at_first):
        super().__init__(controller)
        self.at_first = World(at_first)

    def change(self, kind, case):
        if not kind.may_take_shortcut:
            return super().change(kind, case)
        return (replace(it, follows_shortcut=True) for it in self.at_first.change(kind, case))


@pytest.mark.parametrize(("controller", "suspects"), [(correct, ""), (ignoring("e"), "e")])
def test_reaction_that_the_shortcut_has_missed_is_not_suspected(controller, suspects):
    world = Hasty(controller, ignoring("be"))

    assert list(failed(world.search())) == list(suspects)
    assert {it.cases[0].field.name for it in world.runs if it.wait is Wait.LONG} == set(suspects)


def test_second_try_with_the_same_effects_needs_no_further_creation():
    world = Hasty(correct, keeping)

    assert failed(world.search()) == {}
    assert [type(it) for it in world.runs] == [PropertyTest, *[Creation] * 3, PropertyTest]


def test_failure_after_the_shortcut_is_confirmed_if_the_time_is_up_before_its_second_try():
    world = Hasty(ignoring("e"), ignoring("e"))
    tasks = [Task(place, case_of(name)) for place, name in enumerate(NAMES)]
    schedule, left_s = schedule_of(world.rules, tasks), inf

    while wanted := schedule.wanted(left_s):
        if left_s > 0 and world.runs and not isinstance(wanted[0].kind, Creation):
            left_s = -1
        else:
            schedule.take(wanted[0], world.perform(schedule.start(wanted[0])))

    assert (left_s, tasks[4].verdict.outcome) == (-1, "failed")


def test_field_whose_only_effect_is_late_does_not_pass_without_an_effect():
    class Late(World):
        def perform(self, kind):
            self.controller = (lambda *_: {}) if kind.wait is Wait.SHORTEST else ignoring("a")
            return super().perform(kind)

    assert Late(None).search("a")["a"].outcome == "failed"


def test_change_that_no_service_has_received_does_not_pass():
    class Deaf(World):
        def seen(self, spec, old, **fields):
            return super().seen(spec, old, is_received=old is None, **fields)

    assert Deaf(lambda *_: {}).search("a")["a"].outcome == "skipped"


# Doubts.

USUAL = Trouble(usual="it cannot connect")
COMPLAINT = Trouble(complaints=("op logs ERROR not allowed",))


def troubled(controller, trouble):
    """Only its updates have the trouble."""
    return lambda spec, old: controller(spec, old) | ({} if old is None else {TROUBLE: trouble})


@pytest.mark.parametrize(
    ("trouble", "reached", "outcome"),
    [
        (USUAL, [], "unclear"),
        (USUAL, [CHILD], "failed"),
        (COMPLAINT, [], "unclear"),
        (COMPLAINT, [CHILD], "unclear"),
        (Trouble(condition="Ready=False"), [], "unclear"),
        (Trouble(connection="it cannot connect"), [], "unclear"),
        (Trouble(is_silent=True), [], "unclear"),
        (COMPLAINT._replace(refusal="403"), [], "failed"),
        (Trouble(refusal="422 field is immutable"), [], "skipped"),
    ],
)
def test_trouble_never_makes_a_wrong_child_pass_or_a_right_one_fail(trouble, reached, outcome):
    verdicts = World(troubled(ignoring("a"), trouble), reached=reached).search("ab")

    assert [each.outcome for each in verdicts.values()] == [outcome, "passed"]


def test_unclear_result_has_the_child_both_values_and_the_next_step_and_can_be_accepted():
    controller = troubled(ignoring("a"), USUAL)

    assert output_lines(World(controller).search("a")["a"]) == (
        f"{CHILD}: data.a",
        "  is absent, but test-a-1 if the Queue is created that way",
        "It may not be a bug: it cannot connect",
        "To decide it, give the controller what it lacks, with 'images' or in 'setup'.",
    )
    assert World(controller, accepts=True).search("a")["a"].outcome == "accepted"


def test_stuck_controller_is_accused_where_the_child_has_followed_before():
    assert World(troubled(keeping, USUAL)).search()["d"].outcome == "failed"


def test_scale_down_may_need_the_application_although_later_children_are_written():
    def controller(spec, old):
        return {"spec.replicas": "3" if spec else (old or {}).get("spec.replicas", "1")}

    assert World(troubled(controller, USUAL), reached=[CHILD]).search("a")["a"].outcome == "unclear"


def test_made_up_name_that_stops_a_creation_is_skipped_without_any_log():
    def controller(spec, old):
        return (old or {}) if spec else {("Service default/mine", "spec.port"): "80"}

    assert World(controller).search("a")["a"].remark.kind == "stuck"


def test_failed_request_of_conclave_is_not_a_pass():
    class Refusing(World):
        def perform(self, kind):
            refused = PropertyResult(observations=[[Observation(remark=Remark("rejected", "no"))]])
            return refused if isinstance(kind, Creation) else super().perform(kind)

    verdict = Refusing(correct).search("a")["a"]

    assert (verdict.outcome, verdict.remark.kind) == ("unclear", "not-performed")


# Choices, and objects that are kept on purpose.


def merging(places_of):
    """It never removes anything. The function gets the number 0, 1 or 2 of the field's value."""

    def controller(spec, old):
        earlier = {key: value for key, value in (old or {}).items() if key != "data.a"}
        return earlier | correct(spec, old) | places_of(int(spec.get("a", "0")[-1]))

    return controller


@pytest.mark.parametrize(
    ("field", "properties", "outcome"),
    [
        ("metadata.labels.tier", "standard", "choice"),
        ("spec.template.metadata.annotations.tier", "standard", "choice"),
        ("spec.selector.tier", "standard", "failed"),
        ("metadata.labels.tier", "standard,updates", "failed"),
        ("metadata.labels.tier", "all", "failed"),
    ],
)
def test_removed_label_that_stays_is_a_choice_without_a_long_wait(field, properties, outcome):
    world = World(merging(lambda number: {field: "gold"} if number else {}), properties)

    assert world.search("a")["a"].outcome == outcome
    assert any(each.wait is Wait.LONG for each in world.runs) == (outcome == "failed")


@pytest.mark.parametrize(("follows", "outcome"), [(True, "choice"), (False, "failed")])
def test_replicas_that_stay_are_a_choice_only_without_their_field(follows, outcome):
    def controller(spec, old):
        is_written = old is None or (spec and follows)
        return {"spec.replicas": spec.get("a", "0")[-1]} if is_written else old

    assert World(controller, "standard").search("a")["a"].outcome == outcome


@pytest.mark.parametrize(("owner", "outcome"), [("Pod", "choice"), ("Queue", "failed")])
def test_child_of_a_pod_may_wait_for_the_next_pod(owner, outcome):
    def controller(spec, old):
        return old or {"metadata.ownerReferences[name=a].kind": f'"{owner}"', **correct(spec, old)}

    assert World(controller, "standard").search("a")["a"].outcome == outcome


def test_child_under_another_name_is_unclear():
    blue, green = ((f"Deployment default/mine-{it}", "spec.x") for it in ("blue", "green"))

    def controller(spec, old):
        return {green if blue in (old or {}) else blue: spec.get("a", "none")}

    assert World(controller).search("a")["a"].outcome == "unclear"


def test_choice_does_not_hide_a_bug_of_the_same_field():
    places = {"metadata.labels.tier": "gold", "data.tier": "gold"}

    verdict = World(merging(lambda number: places if number else {}), "standard").search("a")["a"]

    assert (verdict.outcome, verdict.symptom.detail[0]) == ("failed", f"{CHILD}: data.tier")


@pytest.mark.parametrize(
    ("titles_of", "outcome"),
    [
        (lambda n: [f"PersistentVolumeClaim default/mine-{it}" for it in range(n + 1)], "passed"),
        (lambda n: [f"Secret default/mine-{it}" for it in range(n + 1)], "failed"),
        (lambda n: [f"Secret default/mine-7f{n}a"], "passed"),
        (lambda n: [f"Pod default/mine-7f{n}a"], "failed"),
        (lambda n: [f"RoleBinding default/mine-team{n}"], "failed"),
        (lambda n: [f"QueueRevision default/mine-{n}"], "unclear"),
        (lambda n: [f"Secret default/mine-test-a-{n}"], "failed"),
        (lambda n: ["ClusterRole metrics"] * n, "passed"),
        (lambda n: ["ClusterRole mine-metrics"] * n, "failed"),
    ],
    ids=["claim", "member", "version", "running", "granting", "custom", "renamed", "shared", "own"],
)
def test_object_that_is_kept_on_purpose_is_a_note(titles_of, outcome):
    controller = merging(lambda number: {(it, "spec.x"): "x" for it in titles_of(number)})

    verdict = World(controller).search("a")["a"]

    assert verdict.outcome == outcome
    assert (verdict.remark and verdict.remark.kind) == ("remains" if outcome == "passed" else None)


@pytest.mark.parametrize(("kind", "outcome"), [("Pod", "passed"), ("Deployment", "failed")])
def test_only_a_pod_may_record_the_spec_that_it_was_made_from(kind, outcome):
    place = f"{kind} default/mine", "metadata.annotations.hash"

    def controller(spec, old):
        return old or {place: f"5d8f7c9{spec.get('a', '0')[-1]}"}

    assert World(controller).search("a")["a"].outcome == outcome

"""The order in which a schedule wants its runs. Each planned run has a script of results."""

from dataclasses import replace
from math import inf

import pytest

from conclave.tools.explore.faults.cut import BrokenConnection, Cut
from conclave.tools.explore.faults.late import Late
from conclave.tools.explore.report.view.reasons import reason_text
from conclave.tools.explore.run.kinds import FaultRun, Wait
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.reasons import Unrepeated
from conclave.tools.explore.verdict.task import Task
from tests.tools.explore.recorded import target_of
from tests.tools.explore.verdict.test_cases import schedule_of
from tests.tools.explore.verdict.test_confirm import FAILS, RESULTS, SURVEY

RUN_S = 10.0


class Played:
    """The last result of a script repeats. Clean runs pass."""

    def __init__(self, *, is_parallel=False, faults=(), first_pass="", **scripts):
        """`faults` has the fault of some keys, or its forms. `first_pass` has keys."""
        self._scripts = {key: script.split() for key, script in scripts.items()}
        tasks = []
        for place, key in enumerate(scripts):
            target = target_of(f"lost at app put {key}")
            forms = dict(faults).get(key, [target.fault])
            first, *later = (replace(SURVEY, target=target._replace(fault=it)) for it in forms)
            tasks.append(Task(place, first, later, is_first_pass=key in first_pass))
        self.verdicts = []
        self.schedule = schedule_of(
            Rules(lambda *_: 0),
            tasks,
            lambda changed: self.verdicts.extend(it.verdict for it in changed),
            is_parallel=is_parallel,
        )

    def wanted(self, left_s=inf):
        return {name_of(order): order for order in self.schedule.wanted(left_s)}

    def perform(self, *names):
        for name in names:
            order = self.wanted()[name]
            has_fault = isinstance(self.schedule.start(order), FaultRun)
            script = self._scripts[order.task.planned.point.key] if has_fault else ["no-fault"]
            result = RESULTS[script.pop(0) if script[1:] else script[0]]
            self.schedule.take(order, replace(result, took_s=RUN_S))

    def finish(self, for_s=inf):
        names = []
        while wanted := self.wanted(for_s - RUN_S * len(names)):
            names.append(next(iter(wanted)))
            self.perform(names[-1])
        return " ".join(names)

    @property
    def outcomes(self):
        return " ".join(it.verdict.outcome if it.verdict else "left" for it in self.schedule.tasks)


def name_of(order):
    if not isinstance(order.kind, FaultRun):
        return "idle"
    is_long = order.kind.wait is Wait.LONG
    return order.task.planned.point.key + "-long" * is_long + "-alone" * order.alone


def test_first_suspect_is_confirmed_at_once_and_its_group_joins_it():
    played = Played(a="fails", b="passes", c="fails")

    assert played.finish() == "a a-long a-alone idle b c"
    assert played.outcomes == "failed passed failed"


@pytest.mark.parametrize(("second", "outcome"), [("passes", "flaky"), ("recovers-late", "passed")])
def test_next_suspect_is_confirmed_if_the_first_is_flaky_or_slow(second, outcome):
    played = Played(a=f"fails {second}", b="fails")

    assert played.finish() == "a a-long b b-long b-alone idle"
    assert played.outcomes == f"{outcome} failed"


@pytest.mark.parametrize("is_parallel", [False, True])
@pytest.mark.parametrize(("a", "b"), [("fails", "hangs"), ("wrong-a", "wrong-b")])
def test_one_idle_run_serves_all_suspects_of_a_step(a, b, is_parallel):
    played = Played(a=a, b=b, is_parallel=is_parallel)

    assert played.finish().count("idle") == 1
    assert [each.verdict.finding for each in played.schedule.tasks] == [1, 2]


def test_one_job_confirms_a_second_suspect_after_the_survey_or_in_time_for_the_limit():
    scripts = {"a": "fails", "b": "hangs", **dict.fromkeys("cdefg", "passes")}

    assert Played(**scripts).finish().endswith("idle b c d e f g b-long b-alone")
    assert "idle b c d b-long b-alone" in Played(**scripts).finish(for_s=10.5 * RUN_S)


@pytest.mark.parametrize("is_parallel", [False, True])
def test_weak_suspect_gets_no_long_wait_before_the_first_pass_is_done(is_parallel):
    played = Played(a="weak", b="weak", c="passes", first_pass="abc", is_parallel=is_parallel)

    runs = played.finish().split()

    assert runs[:5] == ["a", "a", "idle", "b", "c"]
    assert played.outcomes == "failed failed passed"


def test_weak_suspect_that_does_not_repeat_costs_one_run():
    played = Played(a="weak passes", b="passes", first_pass="ab")

    assert (played.finish(), played.outcomes) == ("a a b", "flaky passed")


def test_strong_suspect_overtakes_a_weak_one():
    played = Played(a="weak", b="fails", c="passes", first_pass="abc")

    assert played.finish().startswith("a a idle b b-long b-alone idle c a-long")


def test_time_limit_ends_the_confirmation_of_a_weak_suspect():
    played = Played(a="weak", b="passes")

    assert played.finish(for_s=2 * RUN_S) == "a a-long"
    assert played.schedule.tasks[0].suspect


def test_time_limit_ends_a_run_for_which_a_strong_suspect_waits():
    played = Played(a="passes", b="passes", c="fails", is_parallel=True)
    played.perform("a")
    played.schedule.start(played.wanted()["b"])
    played.perform("c")

    assert [*played.wanted()] == ["b"]
    assert {*played.wanted(left_s=0)} == {"idle", "c-long"}


def test_suspect_is_confirmed_after_the_limit():
    played = Played(a="fails", b="passes")

    played.finish(for_s=0)

    assert played.outcomes == "failed left"


def test_survey_goes_on_beside_the_long_waits_and_stops_for_the_run_alone():
    played = Played(a="fails", b="passes", c="passes", is_parallel=True)
    played.perform("a")
    idle = played.wanted()["idle"]
    played.schedule.start(idle)

    played.perform("a-long")
    assert [*played.wanted()] == ["idle", "b", "c", "a-alone"]
    played.schedule.take(idle, RESULTS["no-fault"])

    assert played.finish() == "a-alone b c"


def test_suspect_that_has_begun_first_is_confirmed_although_a_later_one_fails_sooner():
    played = Played(a="fails", b="fails", is_parallel=True)
    played.schedule.start(played.wanted()["a"])

    played.perform("b", "a")

    assert [*played.wanted()] == ["idle", "a-long"]


def test_slow_suspect_cancels_its_idle_run_and_frees_its_whole_group():
    played = Played(a="fails recovers-late", b="fails", c="fails", is_parallel=True)

    played.perform("a", "b", "c", "a-long")

    assert [*played.wanted()] == ["b-long", "c-long"]


@pytest.mark.parametrize(
    ("script", "outcome"),
    [
        ("fails fails passes", "passed"),
        ("fails passes fails", "failed"),
        ("no-fault no-fault fails", "failed"),
        ("no-fault-fails passes", "passed"),
        ("no-fault", "not-reached"),
    ],
)
def test_unclear_run_is_decided_alone(script, outcome):
    played = Played(a=script, is_parallel=True)

    assert "a-alone" in played.finish()
    assert played.outcomes == outcome


def test_step_that_was_given_up_early_joins_a_finding_only_after_its_own_long_wait():
    played = Played(
        a="gave-up hangs", b="gave-up fails", c="gave-up recovers-late", d="gave-up hangs"
    )

    played.finish()

    assert [each.verdict.finding for each in played.schedule.tasks] == [1, 2, 0, 1]


@pytest.mark.parametrize(
    ("script", "is_parallel", "counts"),
    [
        ("fails", False, (3, 3)),
        ("fails passes fails", True, (4, 5)),
        ("fails fails passes fails", True, (5, 6)),
        ("gave-up passes fails", False, (4, 5)),
        ("no-fault fails unknown fails", False, (3, 3)),
    ],
)
def test_evidence_counts_each_run_that_has_tested_the_fault(script, is_parallel, counts):
    played = Played(a=script, is_parallel=is_parallel)

    played.finish()

    assert played.verdicts[-1].evidence.counts[:2] == counts


def test_note_of_a_flaky_run_counts_its_runs_beside_others_too():
    played = Played(a="fails passes fails passes", is_parallel=True)

    played.finish()

    assert played.verdicts[-1].reason == Unrepeated(FAILS, 2, 4)


@pytest.mark.parametrize(
    ("script", "runs", "outcome", "note"),
    [
        ("passes", "a a", "passed", ""),
        ("fails", "a a-long a-alone idle", "failed", "step 1 fails"),
        ("passes fails", "a a a-long a-alone idle", "failed", "step 1 fails"),
        ("fails recovers-late passes", "a a-long a", "passed", "the recovery took 25 s"),
        ("passes no-fault", "a a a", "not-reached", "the fault was not injected in 2 runs"),
    ],
)
def test_run_passes_only_if_each_form_of_its_fault_does(script, runs, outcome, note):
    played = Played(a=script, faults={"a": [Cut, BrokenConnection]})

    assert (played.finish(), played.verdicts[-1].outcome) == (runs, outcome)
    assert reason_text(played.verdicts[-1], is_of_property=False) == note


@pytest.mark.parametrize("is_parallel", [False, True])
@pytest.mark.parametrize(("rare", "numbers"), [("hangs", [2, 0, 1]), ("fails", [1, 0, 1])])
def test_rare_fault_is_confirmed_last_or_joins_another_finding(rare, numbers, is_parallel):
    played = Played(a=rare, b="passes", c="fails", faults={"a": [Late]}, is_parallel=is_parallel)

    runs = played.finish().split()

    assert [each.verdict.finding for each in played.schedule.tasks] == numbers
    assert ("a-long" in runs) == (rare == "hangs")


@pytest.mark.parametrize(("for_s", "runs"), [(0, "a"), (6.5 * RUN_S, "a b c")])
def test_rare_fault_is_confirmed_in_time_for_the_limit(for_s, runs):
    played = Played(a="fails", **dict.fromkeys("bcdefg", "passes"), faults={"a": [Late]})

    assert played.finish(for_s) == f"{runs} a-long a-alone idle"

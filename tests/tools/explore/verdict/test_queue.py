"""The order and the times of a schedule's runs on a simulated clock.

A plan has a word for each task: a property or a fault, its step or its number, and marks.

    updates7   crash1a   lost2b     `updates*9` is nine fields, and `crash1*3` three writes
    +  it is new      !  it fails      ?  sweeps miss it
"""

import re
from collections import Counter
from dataclasses import replace
from math import inf
from string import ascii_lowercase

import pytest

from conclave.cluster.model.point import Point
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import PROPERTIES
from conclave.tools.explore.model.result import PropertyResult, Symptom
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.run.kinds import Creation, FaultRun, PropertyTest, Sweep, is_long
from conclave.tools.explore.verdict.change import FULL_WORTH
from conclave.tools.explore.verdict.queue.shares import WEIGHTS
from conclave.tools.explore.verdict.queue.source import Purpose
from conclave.tools.explore.verdict.task import OF_FAULTS, Task
from tests.tools.explore.recorded import record, target_of
from tests.tools.explore.verdict.test_cases import World, case_of, ignoring, schedule_of
from tests.tools.explore.verdict.test_confirm import RESULTS, SURVEY

RUN_S, SWEEP_S, LONG_S, CREATION_S, GRACE_S = 15, 50, 85, 10, 15
CASES_PER_RUN = 20
OPERATOR = "alive quiet cleanup updates*200 repair*40 crash1*9 crash1z? crash2*5 lost1*9 lost2*5"


def words_of(plan):
    for word in plan.split():
        name, _, count = word.partition("*")
        ends = range(int(count or 0)) if name in PROPERTIES else ascii_lowercase[: int(count or 0)]
        yield from [f"{name}{end}" for end in ends] or [name]


def task_of(place, word):
    name, (what, step) = word.rstrip("+!?"), re.match(r"([a-z]+)(\d?)", word).groups()
    if what == "updates":
        return Task(place, case_of(name), is_new="+" in word)
    if what in PROPERTIES:
        planned, case = (
            PlannedRun(what, Point("", "of", name)),
            Case(name=what, after=1, title=name),
        )
        return Task(place, PropertyTest(planned=planned, cases=[case]))
    target = target_of(f"{what} at app put {name}")._replace(record=record(place, "put", name))
    survey = replace(SURVEY, target=target)
    return Task(place, survey, step=int(step), is_first_pass=what != "delay", is_new="+" in word)


class Timed:
    """Gives each free job the first run that is wanted. `runs` has their begins and ends."""

    def __init__(self, plan, jobs=1, for_s=inf, *, sweeps=True, case_s=1):
        self._case_s = case_s
        self._words = words = list(words_of(plan))
        self._world = World(ignoring([it[:-1] for it in words if it[-1] == "!"]))
        self.tasks = [task_of(*each) for each in enumerate(words)]
        options = {"is_parallel": jobs > 1, "sweeps": sweeps, "grace_s": GRACE_S, "run_s": RUN_S}
        schedule = schedule_of(self._world.rules, self.tasks, **options)
        self.now_s, self.runs, active = 0, {}, {}
        while wanted := schedule.wanted(for_s - self.now_s, jobs):
            order = next((it for it in wanted if not it.has_begun), None)
            if order and len(active) < (1 if any(it.alone for it in (order, *active)) else jobs):
                active[order] = run = self._perform(order, schedule.start(order))
                self.runs[order] = self.now_s, self.now_s + run.took_s
            else:
                order = min(active, key=lambda it: self.runs[it][1])
                self.now_s = self.runs[order][1]
                schedule.take(order, active.pop(order))

    def _perform(self, order, kind):
        word, took_s = self._words[order.task.place], RUN_S
        if isinstance(kind, Sweep):
            swept = [str(it.planned) for it in order.tasks if "?" not in self._words[it.place]]
            run, took_s = replace(RESULTS["passes"], swept=swept), SWEEP_S
        elif isinstance(kind, FaultRun):
            run = replace(
                RESULTS["passes"], symptom=Symptom("fails", word) if "!" in word else None
            )
        elif isinstance(kind, Creation):
            run, took_s = self._world.perform(kind), CREATION_S
        elif isinstance(kind, PropertyTest):
            cases = kind.cases[: max(1, min(CASES_PER_RUN, int(kind.for_s / self._case_s)))]
            run = PropertyResult(observations=[[Observation()]] * len(cases))
            took_s = 10 + len(cases) * self._case_s
            if order.task.share == "updates":
                run = self._world.perform(replace(kind, cases=cases))
                for seen in run.observations:
                    seen[-1] = replace(seen[-1], waited_s=self._case_s)
        else:
            run = RESULTS["no-fault"]
        return replace(run, took_s=LONG_S if is_long(kind) else took_s)

    @property
    def survey(self):
        """The first runs. A sweep or a batch has its first task and its size."""
        firsts = (it for it in self.runs if it.purpose is Purpose.SURVEY)
        names = (f"{it.task.planned.point.key}*{len(it.tasks)}" for it in firsts)
        return " ".join(it.removesuffix("*1") for it in names)

    def decided(self, share):
        return sum(it.share == share and it.verdict is not None for it in self.tasks)

    def active(self, at_s):
        return [it for it, (began_s, ended_s) in self.runs.items() if began_s <= at_s < ended_s]


@pytest.mark.parametrize(
    ("plan", "jobs", "for_s", "survey"),
    [
        # Without a time limit, the properties come first. With one, the shares take turns.
        ("alive updates*3 repair*2 lost1*2", 1, inf, "alive updates0*3 repair0*2 lost1a lost1b"),
        ("alive updates*3 repair*2 lost1*2", 1, 999, "alive lost1a updates0*3 repair0*2 lost1b"),
        # A share without runs leaves its time to the others.
        ("alive lost1*9", 1, 75, "alive lost1a lost1b lost1c lost1d"),
        # A write that the sweep of step 1 has missed precedes all other faults.
        ("alive crash2*3 crash1*2 crash1z?", 1, 130, "alive crash1a*3 crash1z crash2a*3"),
        # New writes and fields precede all old ones.
        ("delay2a+ delay2b+ alive crash1*3", 1, 99, "delay2a delay2b alive crash1a*3"),
        ("updates8+ updates9+ lost2a+ updates*3", 1, inf, "updates8*2 lost2a updates0*3"),
        # A batch hands back the cases that it has not reached, and leaves some for other jobs.
        ("updates*46", 1, inf, "updates0*8 updates8*38 updates28*18"),
        ("updates*24", 3, inf, "updates0*8 updates8*8 updates16*8"),
        ("updates*6", 3, inf, "updates0*6"),
    ],
)
def test_order_of_the_survey(plan, jobs, for_s, survey):
    assert Timed(plan, jobs, for_s).survey == survey


def test_each_property_has_a_share():
    assert WEIGHTS.keys() == {*PROPERTIES, OF_FAULTS}


def test_first_field_is_decided_although_the_time_is_up():
    assert Timed("updates*30", for_s=-99).decided("updates") == 1


@pytest.mark.parametrize(("jobs", "fields"), [(1, 20), (2, 40), (3, 80)])
def test_time_limit_covers_each_property_and_the_crashes_of_the_first_step(jobs, fields):
    search = Timed(OPERATOR, jobs, 215)

    crashes = [it for it in search.tasks if (it.planned.fault, it.step) == ("crash", 1)]
    assert crashes
    assert all(it.is_swept or it.verdict for it in crashes)
    assert all(map(search.decided, PROPERTIES))
    assert search.decided("updates") >= fields
    assert all(began_s < 215 + GRACE_S for began_s, _ in search.runs.values())


@pytest.mark.parametrize("jobs", [2, 3])
def test_survey_keeps_a_job_beside_several_confirmations(jobs):
    search = Timed("lost1x! lost1y! lost1z! delay1*26 delay2*26", jobs, sweeps=False)

    counts = [sum(it.confirms for it in search.active(at_s)) for at_s, _ in search.runs.values()]
    assert max(counts) == jobs - 1
    assert [it.verdict.finding for it in search.tasks[:3]] == [1, 2, 3]


def test_creations_of_a_batch_precede_further_faults():
    runs = Timed("lost1*9 updates*8", 1, 300, sweeps=False).runs

    shares = "".join(it.task.share[0] for it in runs)
    assert re.fullmatch("fuuu+f+", shares)


def test_short_search_decides_several_fields():
    assert Timed("alive updates*60", 3, 45).decided("updates") >= 8


def test_slow_fields_do_not_wait_for_further_batches():
    runs = list(Timed("alive updates*60", 1, 999, case_s=20).runs)

    assert [isinstance(it.kind, Creation) for it in runs[:6]] == [False] * 2 + [True] * 3 + [False]


def test_batches_share_their_creations():
    search = Timed("updates*300", 3)

    sizes = [len(it.tasks) for it in search.runs if isinstance(it.kind, Creation)]
    assert search.decided("updates") == 300
    assert sum(sizes) / len(sizes) > FULL_WORTH


@pytest.mark.parametrize("jobs", [1, 2, 3])
@pytest.mark.parametrize("for_s", [70, 130, 215])
def test_each_changed_field_is_decided_in_time(jobs, for_s):
    search = Timed("updates*600", jobs, for_s)

    assert search.decided("updates") == sum(it.spent_s > 0 for it in search.tasks) > 0
    assert search.now_s <= for_s + GRACE_S


@pytest.mark.parametrize("jobs", [1, 3])
def test_ignored_fields_of_different_batches_are_found(jobs):
    words = [f"updates{it}" + "!" * (it in (103, 140, 199)) for it in range(100, 200)]

    outcomes = [it.verdict.outcome for it in Timed(" ".join(words), jobs).tasks]

    assert outcomes == ["failed" if "!" in it else "passed" for it in words]


def test_run_alone_leaves_no_job_idle_for_a_sweep():
    search = Timed("lost1x! lost1*20 lost2*20", jobs=3)

    alone_s = next(began_s for it, (began_s, _) in search.runs.items() if it.alone)
    assert all(len(search.active(at_s)) == 3 for at_s in range(alone_s - RUN_S))


@pytest.mark.parametrize("jobs", [1, 2])
def test_first_suspect_waits_for_no_batch(jobs):
    search = Timed("lost1x! updates*60", jobs, 300)

    assert next(began_s for it, (began_s, _) in search.runs.items() if it.confirms) == RUN_S


def test_fields_get_most_of_a_time_limit():
    runs = Timed("updates*600 lost1*26 lost2*26", 3, 300, sweeps=False).runs

    used_s = Counter()
    for order, (began_s, ended_s) in runs.items():
        used_s[order.task.share] += ended_s - began_s
    assert 3 < used_s["updates"] / used_s[OF_FAULTS] < 6


def test_crashes_of_the_first_step_may_exceed_the_share_of_the_faults():
    missed = " ".join(f"crash1{it}?" for it in "uvwxyz")
    search = Timed(f"alive updates*600 crash1*9 {missed}", 2, 215)

    assert all(it.is_swept or it.verdict for it in search.tasks if it.share == OF_FAULTS)
    assert search.decided("updates") >= 40

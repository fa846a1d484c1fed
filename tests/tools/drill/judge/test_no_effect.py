"""Only a step that can cause an outage is a fault. A step without an effect changes no verdict."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from conclave.tools.check import History
from conclave.tools.drill.judge.budget import budget_lines
from conclave.tools.drill.judge.judge import judge_run, measure_run
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.judge.untested import NO_FAULT
from conclave.tools.drill.report.document import ClusterBefore, Outcome, Report
from conclave.tools.drill.run.injections import injections
from conclave.tools.drill.view.claim import budget_claim
from conclave.tools.scenario.plan import step as steps
from conclave.tools.scenario.plan.drill import Budget
from conclave.tools.scenario.run.done_step import done_step
from tests.tools.drill.judge.test_judge import play
from tests.tools.drill.row import MS, fault, row

N1 = ("n1",)
NO_NODES: dict[str, Any] = {"resolved": [], "done": []}
UNCHANGED = {"resolved": ["n1"], "done": []}
CHANGED = {"resolved": ["n1"], "done": ["n1"]}
SET = {"resolved": ["n1"], "faults": [{"id": 9}]}
ROUND_MS = 1_000
FAULT_MS = 300
"""When the fault comes in each round."""
LIMITS = ("unavailable_max_ms", "unavailable_p50_ms", "unavailable_total_ms", "recover_max_ms")


class Executed(NamedTuple):
    """A step, the supervisor's response, and the kind of the fault that it has set."""

    step: steps.Step
    response: dict[str, Any]
    state: str = "running"
    """That of n1 before the step."""
    kind: str = ""
    target: str = "n1"
    has_hit: bool = False


NO_EFFECT = [
    Executed(steps.Start(nodes=N1), UNCHANGED),
    Executed(steps.Resume(nodes=N1), UNCHANGED),
    Executed(steps.Heal(), NO_NODES),
    Executed(steps.Restart(nodes=("down",)), NO_NODES),
    Executed(steps.Restart(nodes=("down",)), CHANGED, "exited"),
    Executed(steps.Restart(nodes=N1), CHANGED, "paused"),
    Executed(steps.Kill(nodes=N1), UNCHANGED, "exited"),
    Executed(steps.Kill(nodes=N1, signal="WINCH"), CHANGED),
    Executed(steps.Stop(nodes=N1), UNCHANGED, "stopped"),
    Executed(steps.Pause(nodes=N1), UNCHANGED, "paused"),
    Executed(steps.Pause(nodes=N1), CHANGED, "paused"),
    Executed(steps.Slow(nodes=N1, cpu=0.5), SET, "paused", "cpu"),
    Executed(steps.Partition(groups=(N1,)), SET, "exited", "link", "n2:n1", has_hit=True),
    Executed(steps.Partition(groups=(N1,)), SET, "paused", "link", "n2:n1", has_hit=True),
    Executed(steps.Exec(command="nosuchcmd", allow_failure=True), {**NO_NODES, "failed": True}),
    Executed(steps.Transfer(to="n1"), {"from": "n1", "to": "n1"}),
    Executed(steps.Defrag(nodes=N1, if_free=0.9), UNCHANGED),
    Executed(steps.Promote(), NO_NODES),
    Executed(steps.Remove(nodes=("down",)), NO_NODES),
    Executed(steps.Replace(nodes=("down",)), CHANGED, "exited"),
    Executed(steps.Slow(nodes=("learners",), cpu=0.5), {"resolved": [], "faults": []}),
    Executed(steps.Slow(nodes=N1, cpu=0.5), SET, "exited", "cpu"),
    Executed(steps.Link(ways=("n1-n2",), blocked=True), SET, kind="link", target="n1:n2"),
    Executed(steps.Link(ways=("client-n1",), loss=0.1), SET, kind="link", target="client:n1"),
    Executed(steps.Failpoint(point="a", nodes=N1, action="panic"), SET, kind="point"),
]
OF_SERVICE = [
    Executed(steps.Kill(nodes=("app",)), {"done": ["app"]}),
    Executed(
        steps.Link(ways=("app-n1",), blocked=True),
        {**SET, "resolved": ["n1", "app"]},
        kind="link",
        target="app:n1",
        has_hit=True,
    ),
]


def recorded(executed: Sequence[tuple[float, Executed]]) -> dict[str, Any]:
    """Return the injections and events of a run. Each fault that is set lasts for 5 ms."""
    done, events = [], []
    for number, (at_ms, each) in enumerate(executed):
        request, response = str(number), each.response
        if each.kind:
            response = {**response, "faults": [{"id": number}]}
            own = {"fault": number, "kind": each.kind, "target": each.target, "at_ms": at_ms}
            events.append({**own, "type": "fault.set", "request": request})
            events += [{**own, "type": "fault.hit"}] * each.has_hit
            events.append({**own, "type": "fault.expired", "at_ms": at_ms + 5})
        done.append(done_step(each.step, response, at_ms, at_ms + 1, request, {"n1": each.state}))
    return {"injections": injections(done, events, ["n1", "n2", "n3"]), "events": tuple(events)}


def measured(outages: Sequence[int], more: Sequence[tuple[float, Executed]] = ()) -> Report:
    """Return the metrics of a run with one restart for each outage, which is a count of writes."""
    before, length = "." * (FAULT_MS // 10), ROUND_MS // 10
    operations = row("".join((before + "x" * each).ljust(length, ".") for each in outages))
    restart = Executed(steps.Restart(nodes=N1), CHANGED)
    restarts = [(float(n * ROUND_MS + FAULT_MS), restart) for n in range(len(outages))]
    run, _ = play(**recorded([*restarts, *more]), services=(ServiceRun(name="app"),))
    recording = replace(run.recording, ended_ns=len(outages) * ROUND_MS * MS)
    return measure_run(replace(run, recording=recording), History(tuple(operations)))


def extras(candidates: Sequence[Executed], until_ms: int) -> Any:
    times = st.integers(1, until_ms).map(float)
    return st.lists(st.tuples(times, st.sampled_from(candidates)), min_size=1, max_size=4)


@settings(max_examples=150, deadline=None)
@given(
    outages=st.lists(st.integers(0, 50), min_size=3, max_size=3),
    more=extras(NO_EFFECT, 3 * ROUND_MS),
    limit_ms=st.integers(0, 600),
)
def test_step_without_an_effect_changes_no_metric_of_the_budget(
    outages: list[int], more: list[tuple[float, Executed]], limit_ms: int
) -> None:
    budget = Budget(**dict.fromkeys((*LIMITS, "write_p99_max_ms"), limit_ms), failed_max=0.2)

    plain, padded = measured(outages), measured(outages, more)

    assert list(budget_lines(budget, padded)) == list(budget_lines(budget, plain))
    assert (padded.load, padded.stall_ms) == (plain.load, plain.stall_ms)


@settings(max_examples=40, deadline=None)
@given(
    more=extras([each for each in NO_EFFECT if each.target not in ("n1:n2", "n2:n1")], 190),
    has_fault=st.booleans(),
    exited_ms=st.sampled_from([None, 50.0, 150.0]),
    limit_ms=st.sampled_from([None, 0.001, 1_000.0]),
)
def test_step_without_an_effect_changes_no_verdict(
    more: list[tuple[float, Executed]], has_fault: bool, exited_ms: float | None, limit_ms: Any
) -> None:
    def verdict(executed: Sequence[tuple[float, Executed]]) -> tuple[int, Any]:
        run, stage = play(
            lambda stage: stage.leave(times=1),
            **recorded(executed),
            budget=Budget(unavailable_p50_ms=limit_ms, unavailable_max_ms=limit_ms),
            command_exited_ms=exited_ms,
            without_fault=NO_FAULT,
        )
        report = judge_run(run, stage.history())
        return report.exit_code, report.budget

    faults = [(100.0, Executed(steps.Restart(nodes=N1), CHANGED))] * has_fault

    assert verdict([*faults, *more]) == verdict(faults)


@pytest.mark.parametrize("executed", OF_SERVICE, ids=["kill", "link"])
def test_fault_of_a_service_does_not_lower_the_median_of_the_cluster(executed: Executed) -> None:
    report = measured([40], [(900.0, executed)])

    (line,) = budget_lines(Budget(unavailable_p50_ms=300), report)

    assert (line.found, line.kept) == ("402ms", False)


@pytest.mark.parametrize(
    "executed",
    [
        Executed(steps.Restart(nodes=N1), CHANGED),
        Executed(steps.Restart(nodes=("all",)), {"done": ["n1", "n2"]}, "exited"),
        Executed(steps.Kill(nodes=N1), CHANGED, "paused"),
        Executed(steps.Transfer(), {"from": "n1", "to": "n2"}),
        Executed(steps.Replace(nodes=N1), CHANGED),
        Executed(steps.Slow(nodes=N1, cpu=0.5), SET, kind="cpu"),
    ],
)
def test_step_that_can_cause_an_outage_is_a_fault(executed: Executed) -> None:
    (injection,) = recorded([(1.0, executed)])["injections"]

    assert injection.took_effect


def test_slow_node_that_starts_during_its_fault_is_affected() -> None:
    done = done_step(steps.Slow(nodes=N1, cpu=0.5), SET, 1, 2, "", {"n1": "exited"})
    events: list[Any] = [
        {"type": "fault.set", "fault": 9, "kind": "cpu", "at_ms": 1.5},
        {"type": "node.starting", "node": "n1", "at_ms": 5.0},
    ]

    assert injections([done], events)[0].took_effect


@pytest.mark.parametrize(
    ("verb", "outcome"), [("start", Outcome.VOID), ("exec", Outcome.VOID), ("compact", 0)]
)
def test_drill_without_a_fault_passes_only_if_it_has_tested_something_else(
    verb: str, outcome: int
) -> None:
    step = replace(fault(100, 150), verb=verb, harmful=False)
    run, stage = play(injections=(step,), events=(), without_fault=NO_FAULT)

    report = judge_run(run, stage.history())

    assert (report.exit_code, report.reasons) == (outcome, (NO_FAULT,) * bool(outcome))


def test_outage_counts_if_only_a_command_of_the_user_can_have_caused_it() -> None:
    command = Executed(steps.Exec(command="./break.sh"), {"resolved": []})
    run, _ = play(**recorded([(10.0, command)]))

    report = measure_run(run, History(tuple(row("...xxxxx......"))))

    assert report.unavailable_max_ms == 52


@given(delays_ms=st.lists(st.floats(0.1, 4), min_size=1, max_size=3), is_cut=st.booleans())
def test_repetition_of_an_active_fault_only_prolongs_it(
    delays_ms: list[float], is_cut: bool
) -> None:
    cut = Executed(steps.Partition(groups=(N1,)), SET, kind="link", target="n1:n2", has_hit=True)
    again = cut if is_cut else Executed(steps.Slow(nodes=N1, cpu=0.5), SET, kind="cpu")

    rows = recorded([(10 + ms, again) for ms in (0, *delays_ms)])["injections"]

    faults = [(each.at_ms, each.ended_ms) for each in rows if each.took_effect]
    assert faults == [(10, 10 + max(delays_ms) + 5)]


@pytest.mark.parametrize(("count", "at_ms"), [(0, 20.0), (1, 11.0)], ids=["ended", "counted"])
def test_fault_is_new_if_its_predecessor_may_be_over(count: int, at_ms: float) -> None:
    step = steps.Link(ways=("n1:n2",), blocked=True, count=count)
    cut = Executed(step, SET, kind="link", target="n1:n2", has_hit=True)

    rows = recorded([(10.0, cut), (at_ms, cut)])["injections"]

    assert [each.took_effect for each in rows] == [True, True]


ELECTED = ({"at_ms": 110.0, "type": "leader.elected"},)


@pytest.mark.parametrize(
    ("budget", "outcome"),
    [
        (Budget(elections_max=1, write_p99_max_ms=50, unavailable_p50_ms=50), Outcome.PASSED),
        (Budget(elections_max=0), Outcome.BUDGET),
        (Budget(write_p99_max_ms=0.5), Outcome.BUDGET),
        (Budget(recover_max_ms=1), Outcome.VOID),
        (Budget(downtime_max_ms=1), Outcome.VOID),
        (Budget(given_up_writes_max=0), Outcome.VOID),
        (Budget(elections_max=0, recover_max_ms=1), Outcome.BUDGET),
    ],
)
def test_limit_without_a_fault_is_checked_over_the_whole_run_or_is_inconclusive(
    budget: Budget, outcome: Outcome
) -> None:
    command = replace(fault(100, 150), verb="exec", harmful=False)
    run, stage = play(injections=(command,), events=ELECTED, budget=budget, without_fault=NO_FAULT)

    assert judge_run(run, stage.history()).exit_code == outcome


def test_run_without_events_keeps_its_limit_on_elections_beside_an_unchecked_one() -> None:
    run, stage = play(
        injections=(replace(fault(100, 150), verb="exec", harmful=False),),
        events=(),
        before=ClusterBefore(members={}, leader="n1", term=1),
        budget=Budget(elections_max=0, recover_max_ms=1),
    )

    report = judge_run(run, stage.history())

    assert report.reasons == ("recover_max was not checked: no fault was injected",)
    assert budget_claim(report, report.budget[-1]).why == "over the whole run"


@pytest.mark.parametrize("name", LIMITS[:3])
@pytest.mark.parametrize(
    ("during", "limit_ms", "is_kept"), [("L", 100, False), ("L", 200, True), (".", 0, True)]
)
def test_limit_is_not_kept_if_a_response_below_the_threshold_of_an_outage_exceeds_it(
    name: str, during: str, limit_ms: int, is_kept: bool
) -> None:
    run, _ = play(injections=(fault(300, 400),))
    run = replace(run, recording=replace(run.recording, ended_ns=600 * MS))
    report = measure_run(run, History(tuple(row("L" * 10 + "." * 22 + during + "." * 27))))

    (line,) = budget_lines(Budget(**{name: limit_ms}), report)

    assert (report.stall_ms, line.kept, line.exceeded) == (300, is_kept, False)

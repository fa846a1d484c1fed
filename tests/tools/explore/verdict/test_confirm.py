"""Scripted results go in, and verdicts come out. The cases follow "Phases" in searches.md."""

from dataclasses import replace
from functools import partial

import pytest

from conclave.tools.explore.model.result import (
    FailedRetry,
    FaultResult,
    Inconclusive,
    Injection,
    LongLeases,
    Mismatch,
    Retry,
    Symptom,
)
from conclave.tools.explore.model.waits import IDLE_MARGIN_S
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.report.outcome import search_outcome
from conclave.tools.explore.report.view.reasons import reason_text
from conclave.tools.explore.run.kinds import (
    Idle,
    IdleAfterResync,
    Reference,
    Repetition,
    RetryTest,
    Survey,
    Wait,
)
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.rule import RunCounts, Suspect
from tests.tools.explore.recorded import record, run_of, target_of

SURVEY = Survey(clean=run_of([]), target=target_of("lost at app put a"))
FAILS = Symptom("fails", "step 1 fails", output="total 90")
HANGS = Symptom("hangs", "step 1 hangs", output="killed")
UNKNOWN = Symptom("unknown", "two leaders of app cannot be ruled out", ("a check timed out",))
INJECTED = Injection("app", 5.0, lasted_s=2.0)
EXISTS = FailedRetry(1, "exit code 1: already exists", frozenset())
REVOKED = LongLeases(revoked=["conclave revoked the lease of a"])


faulted = partial(run_of, [], kind=FaultResult)


def wrong_objects(field, *others, **more):
    found = tuple(Difference("wrong", "Secret a", it, "1", "2") for it in (field, *others))
    text = f"Secret a has a wrong {field}"
    symptom = Symptom("objects", text, (field,), found[0].identity, **more)
    return faulted(injection=INJECTED, symptom=symptom, mismatch=Mismatch(1, found, 70))


RESULTS = {
    "passes": faulted(injection=INJECTED),
    "recovers-late": faulted(injection=INJECTED, recovery_s=25),
    "fails": faulted(injection=INJECTED, symptom=FAILS),
    "race-fails": faulted(injection=INJECTED, symptom=FAILS._replace(fault="race")),
    "fails-revoked": faulted(injection=INJECTED, symptom=FAILS, leases=REVOKED),
    "retries-fail": faulted(injection=INJECTED, symptom=FAILS, failed_retries=[EXISTS]),
    "no-webhook": faulted(injection=replace(INJECTED, lacked_webhook=True)),
    "says-webhook": faulted(injection=INJECTED, retries=[Retry(1, "webhook-config not found")]),
    "unrepeatable": run_of([], failed_retries=[EXISTS]),
    "expect-2": faulted(injection=INJECTED, symptom=Symptom("fails", "2", ("expect: a",))),
    "expect-4": faulted(injection=INJECTED, symptom=Symptom("fails", "4", ("expect: a",))),
    "hangs": faulted(injection=INJECTED, symptom=HANGS),
    "gave-up": faulted(injection=INJECTED, symptom=HANGS, gave_up_early=True),
    "unknown": faulted(injection=INJECTED, symptom=UNKNOWN),
    "other-write": faulted(injection=replace(INJECTED, missed="it hit another write")),
    "wrong-a": wrong_objects("a"),
    "wrong-b": wrong_objects("b"),
    "weak": wrong_objects("status.a", is_weak=True),
    "wrong-both": wrong_objects("a", "b"),
    "no-fault": faulted(),
    "no-fault-fails": faulted(symptom=FAILS),
    "no-fault-revoked": run_of([], symptom=FAILS, leases=REVOKED),
}
CONFIRMED = "fails fails fails no-fault"


def decide(rules, survey=SURVEY):
    found = yield from rules.survey(survey)
    while isinstance(found, Suspect):
        found = yield from rules.confirm(found)
    return found


def play(rule, script):
    """Return the decision, and the runs that the rule has asked for. It needs the whole script."""
    *results, last = (RESULTS[each] for each in script.split())
    asked = [next(rule).kind, *(rule.send(each).kind for each in results)]
    with pytest.raises(StopIteration) as end:
        rule.send(last)
    return end.value.value, asked


def verdict_of(script, rules=None):
    return play(decide(rules or Rules(lambda *_: 0)), script)[0]


def asked_in(script):
    return play(decide(Rules(lambda *_: 0)), script)[1]


@pytest.mark.parametrize(
    ("script", "outcome", "note"),
    [
        ("passes", "passed", ""),
        ("no-fault passes", "passed", ""),
        ("unknown passes", "passed", ""),
        ("other-write passes", "passed", ""),
        ("fails recovers-late", "passed", "the recovery took 25 s"),
        ("retries-fail unrepeatable passes", "passed", ""),
        ("retries-fail no-fault retries-fail retries-fail no-fault", "failed", "step 1 fails"),
        (
            "retries-fail unrepeatable wrong-a wrong-a wrong-a no-fault",
            "failed",
            "Secret a has a wrong a",
        ),
        ("expect-2 expect-4 expect-2 no-fault", "failed", "4"),
        (CONFIRMED, "failed", "step 1 fails"),
        ("fails no-fault fails unknown fails no-fault", "failed", "step 1 fails"),
        ("fails fails fails no-fault-revoked no-fault", "failed", "step 1 fails"),
        ("wrong-a wrong-b wrong-b no-fault", "failed", "Secret a has a wrong b"),
        ("fails fails fails no-fault-fails no-fault", "failed", "step 1 fails"),
        ("gave-up hangs gave-up no-fault", "failed", "step 1 hangs"),
        ("gave-up recovers-late", "passed", "the recovery took 25 s"),
        ("gave-up passes passes", "passed", ""),
        (f"gave-up fails {CONFIRMED}", "failed", "step 1 fails"),
        ("fails passes", "flaky", "step 1 fails in 1 of 2 runs: total 90"),
        ("fails hangs", "flaky", "step 1 fails in 1 of 2 runs: total 90"),
        ("fails no-fault no-fault", "flaky", "step 1 fails in 1 of 1 runs: total 90"),
        ("fails fails passes", "flaky", "step 1 fails in 2 of 3 runs: total 90"),
        (
            "fails-revoked fails-revoked passes",
            "flaky",
            "step 1 fails in 2 of 3 runs, after conclave revoked the lease of a: total 90",
        ),
        (
            "fails fails fails no-fault-fails no-fault-fails",
            "flaky",
            "step 1 fails, but in a clean run that idles as long, step 1 fails",
        ),
        ("no-fault-fails", "flaky", "step 1 fails before the fault: total 90"),
        ("unknown unknown", "flaky", f"{UNKNOWN.text}: a check timed out"),
        ("no-fault no-fault", "not-reached", "the fault was not injected in 2 runs"),
        ("other-write other-write", "not-reached", "it hit another write"),
    ],
)
def test_results_decide_the_outcome_of_a_run(script, outcome, note):
    verdict = verdict_of(script)

    assert (verdict.outcome, reason_text(verdict, is_of_property=False)) == (outcome, note)


def test_confirmation_waits_long_once_and_idles_as_long_as_the_fault():
    idle = Idle(clean=SURVEY.clean, step=1, idle_s=INJECTED.lasted_s + IDLE_MARGIN_S)
    again = Repetition(clean=SURVEY.clean, target=SURVEY.target)

    assert asked_in(CONFIRMED) == [SURVEY, replace(again, wait=Wait.LONG), again, idle]


def test_clean_run_repeats_a_step_whose_retries_fail_and_later_runs_know_the_result():
    rules = Rules(lambda *_: 0)

    asked = play(decide(rules), "retries-fail unrepeatable passes")[1]

    assert asked[1] == RetryTest(clean=SURVEY.clean, step=1)
    assert rules.unrepeatable == (EXISTS,)


def test_failure_after_a_revocation_has_to_recur_without_one():
    third = asked_in("fails-revoked fails-revoked fails no-fault")[2]

    assert (third.revokes, third.wait) == (False, Wait.LONG)


def test_clean_run_idles_as_long_as_the_failure_has_waited_for_objects():
    idle = asked_in("wrong-a wrong-a wrong-a no-fault")[-1]

    assert idle == IdleAfterResync(clean=SURVEY.clean, step=1, idle_s=72 + IDLE_MARGIN_S)


def test_run_begins_again_if_the_idle_run_has_taught_a_mask():
    masked = iter([0, 1])

    verdict = verdict_of("wrong-a wrong-a wrong-a no-fault passes", Rules(lambda *_: next(masked)))

    assert verdict.outcome == "passed"


def test_later_run_with_the_same_symptom_joins_the_finding_without_repetitions():
    rules = Rules(lambda *_: 0)

    found = [verdict_of(each, rules) for each in (CONFIRMED, "fails", "hangs hangs hangs")]

    assert [(it.finding, bool(it.evidence)) for it in found] == [(1, True), (1, False), (2, True)]


def test_evidence_is_counted_from_the_runs():
    rules = Rules(lambda *_: 0)
    rules.count_clean(RESULTS["no-fault"])
    verdict_of("fails fails fails no-fault-fails no-fault-fails", rules)
    other = replace(SURVEY, target=target_of("lost at app put b"))

    counts = play(decide(rules, other), f"no-fault {CONFIRMED}")[0].evidence.counts

    assert counts == RunCounts(failed_runs=3, fault_runs=3, failed_clean_runs=2, clean_runs=4)


@pytest.mark.parametrize(
    ("scripts", "is_selected", "outcome"),
    [
        ([], False, "passed"),
        (["passes", "no-fault no-fault"], False, "passed"),
        (["fails passes"], True, "passed"),
        ([CONFIRMED, "no-fault no-fault"], True, "found"),
        (["no-fault no-fault"], False, "the fault was not injected"),
        (["other-write other-write"], False, "the fault was not injected"),
        (["passes", "no-fault no-fault"], True, "the fault was not injected"),
        (["no-fault-fails", "no-fault no-fault"], False, "the fault was not tested"),
        (["unknown unknown"], False, "the fault was not tested"),
        (["passes", "no-fault-fails"], True, "the fault was not tested"),
    ],
)
def test_runs_decide_the_outcome_of_a_search(scripts, is_selected, outcome):
    try:
        found = search_outcome(
            {it: verdict_of(it) for it in scripts}, [[it] for it in scripts if is_selected]
        )
    except Inconclusive as error:
        found = error.reason.partition(":")[0]

    assert found == outcome


@pytest.mark.parametrize(
    ("script", "outcome", "references"),
    [
        ("passes", "passed", []),
        ("wrong-a wrong-a", "passed", [1]),
        ("wrong-a wrong-both", "passed", [1]),
        ("wrong-both wrong-a wrong-both wrong-a wrong-both no-fault", "failed", [1, 3]),
        ("fails fails", "passed", [1]),
        ("fails unknown fails unknown", "flaky", [1, 3]),
        ("wrong-a no-webhook", "not-reached", [1]),
        ("wrong-a passes wrong-a no-webhook", "not-reached", [1, 3]),
        ("wrong-a says-webhook wrong-a says-webhook wrong-a no-fault", "failed", [1, 3]),
        ("wrong-a passes wrong-a wrong-a", "passed", [1, 3]),
        ("wrong-a passes wrong-a passes wrong-a no-fault", "failed", [1, 3]),
        ("wrong-a wrong-b wrong-a wrong-b wrong-a no-fault", "failed", [1, 3]),
    ],
)
def test_race_passes_if_it_ends_as_its_reference_run(script, outcome, references):
    race = target_of("race at app patch a", record=record(5, "patch", "a"))

    verdict, asked = play(decide(Rules(lambda *_: 0), replace(SURVEY, target=race)), script)

    assert verdict.outcome == outcome
    assert [place for place, each in enumerate(asked) if isinstance(each, Reference)] == references


def test_failure_of_a_race_does_not_join_the_finding_of_another_fault():
    rules = Rules(lambda *_: 0)
    verdict_of(CONFIRMED, rules)

    assert verdict_of("fails", rules).finding == 1
    assert verdict_of("race-fails race-fails race-fails", rules).finding == 2


def test_weak_suspect_passes_if_a_short_idle_run_teaches_a_mask():
    masked = [0]
    rules = Rules(lambda *_: masked[0])
    rule = rules.repeat(play(rules.survey(SURVEY), "weak")[0])
    next(rule)
    idle = rule.send(RESULTS["weak"]).kind
    masked[0] = 1

    assert isinstance(idle, IdleAfterResync)
    assert isinstance(rule.send(RESULTS["no-fault"]).kind, Survey)
    with pytest.raises(StopIteration) as end:
        rule.send(RESULTS["passes"])
    assert end.value.value.outcome == "passed"

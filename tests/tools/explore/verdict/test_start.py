"""The clean runs show a program's start, and later processes are compared with it."""

from itertools import accumulate

import pytest
from hypothesis import given
from hypothesis.strategies import floats, lists

from conclave.tools.explore.model.result import Symptom
from conclave.tools.explore.model.start import Process, common_starts, starts_of
from conclave.tools.explore.model.waits import LONG_PAUSE_S, SHORT_PAUSE_S, START_S
from conclave.tools.explore.verdict.baseline import first_runs, suspected_pauses
from conclave.tools.scenario.plan.drill import KubernetesPlan
from tests.tools.explore.recorded import APP, record, run_of, scenario_of

PLAIN = scenario_of(APP + "steps: [exec: a]")
READY = scenario_of("services: {app: {run: a, ready: {command: b}}}\nsteps: [exec: a]")
CONTROLLER = READY.with_keys(kubernetes=KubernetesPlan())
FAILS = Symptom("fails", "step 1 fails")
STEP_MS = 1_000


def records_of(text):
    """Read `100 range a, 200 watch a`."""
    words = (each.split() for each in text.split(",") if each)
    return [record(float(time_ms), *rest) for time_ms, *rest in words]


def starts_in(records):
    return starts_of([Process("app", 0, records)], {})


def is_starting(usual, records, now_ms):
    process = Process("app", 0, [each for each in records if each.time_ms <= now_ms])
    spans = process.starting_spans(starts_in(usual)["app"], START_S, now_ms)
    return any(ended_ms > now_ms for _, ended_ms in spans)


def clean_run(text, **more):
    records = records_of(text)
    usual = starts_in([each for each in records if each.time_ms < STEP_MS])
    return run_of(records, [STEP_MS], starts=[(0, "app")], usual_starts=usual, **more)


@given(lists(floats(1, 14_000), min_size=1, max_size=5), floats(0.5, 2), floats(0, 0.999))
def test_process_is_starting_until_its_last_usual_request(pauses_ms, slowdown, fraction):
    times_ms = list(zip(accumulate(pauses_ms), "abcde", strict=False))
    usual = [record(time_ms, "range", key) for time_ms, key in times_ms]
    sent = [record(slowdown * time_ms, "range", key) for time_ms, key in times_ms]

    assert is_starting(usual, sent, fraction * sent[-1].time_ms)
    assert not is_starting(usual, sent, sent[-1].time_ms)


@pytest.mark.parametrize(
    ("usual", "sent", "started_ms"),
    [
        ("100 range a, 110 put a, 120 watch a", "100 range a, 120 watch a", 241),
        ("100 range a, 1100 watch a", "100 range a, 200 range a", 3_101),
        ("100 range a", "50 connect", 30_000),
        ("100 put lock/7f3", "300 put lock/9a1", 300),
        ("100 range a, 3100 range a, 3200 range a", "100 range a, 4000 range a", 4_000),
        ("100 range a, 3100 range a, 6100 range a", "100 range a", 100),
    ],
    ids=["no write", "no watch", "silent", "other ID", "late poll", "slow poll"],
)
def test_start_ends_after_a_restart_with_other_requests(usual, sent, started_ms):
    moments = (started_ms - 2, started_ms)

    assert [is_starting(records_of(usual), records_of(sent), it) for it in moments] == [True, False]


def test_late_poll_stays_in_the_start_of_a_run_that_has_waited_only_for_it():
    records = records_of("100 range a, 3100 range a, 3200 range a")
    usual = starts_in(records)

    assert starts_of([Process("app", 0, records[:2])], usual) == usual


def test_restarted_leader_may_have_the_start_of_a_standby_but_not_only_a_part_of_its_own():
    texts = "1 txn a, 2 range b", "1 txn a, 2 watch a", "1 txn a"
    leader, standby, part = (starts_in(records_of(each))["app"] for each in texts)
    process = Process("app", 0, records_of(texts[1]))

    assert process.start_among(leader, [standby]) == standby
    assert process.start_among(leader, [part]) == leader


def test_request_of_only_one_clean_run_is_not_awaited():
    runs = ("100 range a, 600 put x, 1100 watch a", "300 range a, 400 watch a")

    start = common_starts([starts_in(records_of(each)) for each in runs])["app"]

    assert (start.first_s, list(start.pauses_s.values())) == (0.3, [0, 1])


@pytest.mark.parametrize(
    ("scenario", "text", "symptom", "wait_s"),
    [
        (PLAIN, "100 range a, 2100 range b", None, 3.3),
        (PLAIN, "100 watch a, 1500 event a, 1510 put b", None, None),
        (PLAIN, "100 watch a, 1500 event a, 1510 put b, 4100 watch c", None, 6.3),
        (PLAIN, "100 grant, 2000 put result", None, None),
        (PLAIN, "100 watch a", None, None),
        (PLAIN, "100 put a", None, SHORT_PAUSE_S),
        (PLAIN, "100 range a", None, LONG_PAUSE_S),
        (PLAIN, "100 status", None, START_S),
        (PLAIN, "100 watch a", FAILS, LONG_PAUSE_S),
        (PLAIN, "", FAILS, START_S),
        (PLAIN, "", Symptom("exits", "app exits"), None),
        (CONTROLLER, "100 watch a", None, LONG_PAUSE_S),
        (READY, "100 watch a, 2100 put b", None, None),
        (READY, "100 range a, 2100 put b", None, 3.3),
        (READY, "100 range a", None, SHORT_PAUSE_S),
        (READY, "100 range a, 2100 watch a", None, 3.3),
    ],
)
def test_requests_during_the_steps_decide_the_pause(scenario, text, symptom, wait_s):
    pause = suspected_pauses(scenario, clean_run(text, symptom=symptom)).get("app")

    assert (pause and round(pause.wait_s, 3)) == wait_s


LATE = "100 range a, 2100 watch a"
RUNS = {
    "late": clean_run(LATE),
    "late-fails": clean_run(LATE, symptom=FAILS),
    "longer": run_of([], [], longer_starts=starts_in(records_of(LATE))),
    "not-longer": run_of([], []),
    "started": clean_run("100 range a, 900 watch a"),
}


@pytest.mark.parametrize(
    ("script", "kept", "note"),
    [
        ("started", "started", ""),
        ("late late", "late late", ""),
        ("late longer started", "started", ""),
        ("late-fails longer started", "started", ""),
        ("late-fails not-longer", "late-fails", ""),
        ("late late-fails", "late", "step 1 fails in a clean run whose first step was delayed"),
        ("late longer late-fails late", "late", "the steps begin while app is starting"),
        ("late" + " longer late" * 4, "late", "the steps may begin while app is starting"),
    ],
)
def test_first_run_is_repeated_until_its_steps_wait_for_the_start(script, kept, note):
    rule, (*results, last) = first_runs(PLAIN), (RUNS[each] for each in script.split())
    for result in (None, *results):
        rule.send(result)

    with pytest.raises(StopIteration) as end:
        rule.send(last)

    runs, text = end.value.value
    assert runs == [RUNS[each] for each in kept.split()]
    assert text.startswith(note) if note else not text


@pytest.mark.parametrize(("first", "performs"), [("late", True), ("late-fails", False)])
def test_failed_steps_are_not_performed_again_to_test_a_start(first, performs):
    rule = first_runs(PLAIN)
    next(rule)

    assert rule.send(RUNS[first]).kind.performs_steps == performs

"""The decisions of a run, one row for each. `test_run.py` has their effects on whole runs."""

import pytest

from conclave.tools.explore.model.result import FailedRetry
from conclave.tools.explore.model.scenario import OneShot
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.run.rules import objects, service, start, step
from conclave.tools.scenario.plan.service import ServicePlan
from tests.tools.explore.recorded import APP, scenario_of

BEFORE, ACTIVE, OVER = Phase
ETCD = scenario_of(APP + "fail_on: stock is\nsteps: [exec: a, expect: b, exec: c, sleep: 1s]")
KUBE = ETCD.with_keys(
    kubernetes=scenario_of(APP + "kubernetes: true\nsteps: [exec: a]").drill.kubernetes
)
EXEC, EXPECT = ETCD.drill.steps[:2]
FIRST_RUN, SECOND_RUN = OneShot(service="app"), OneShot(service="app", is_second=True)


@pytest.mark.parametrize(
    ("failed", "began", "ended", "facts", "decision"),
    [
        (EXEC, BEFORE, BEFORE, {}, "FAILS"),
        (EXEC, BEFORE, ACTIVE, {}, "RETRY"),
        (EXEC, BEFORE, OVER, {"is_late": True}, "RETRY"),
        (EXEC, OVER, OVER, {}, "RETRY"),
        (EXEC, OVER, OVER, {"is_late": True}, "TIMES_OUT"),
        (EXEC, ACTIVE, ACTIVE, {"output": "the stock is 4"}, "FAILS"),
        (EXEC, OVER, OVER, {"is_killed": True, "is_first": False}, "HANGS"),
        (EXPECT, BEFORE, BEFORE, {"output": "the stock is 4"}, "RETRY"),
        (EXPECT, BEFORE, BEFORE, {"is_late": True}, "TIMES_OUT"),
        (EXPECT, ACTIVE, OVER, {"is_late": True}, "RETRY"),
        (EXPECT, OVER, OVER, {"is_killed": True}, "HANGS"),
        (EXPECT, OVER, OVER, {"is_killed": True, "is_first": False}, "TIMES_OUT"),
        (FIRST_RUN, BEFORE, BEFORE, {}, "FAILS"),
        (FIRST_RUN, BEFORE, ACTIVE, {}, "GO_ON"),
        (SECOND_RUN, OVER, OVER, {}, "FAILS"),
    ],
)
def test_failed_attempt(failed, began, ended, facts, decision):
    attempt = step.Attempt("exit code 1", began, ended)._replace(**facts)

    assert step.decide(ETCD, failed, attempt, ()).name == decision


@pytest.mark.parametrize(
    ("scenario", "number", "sign", "is_late", "decision"),
    [
        (ETCD, 1, "exists", False, "GIVE_UP"),
        (ETCD, 3, "exists", False, "UNTESTED"),
        (KUBE, 3, "exists", False, "GIVE_UP"),
        (ETCD, 1, "locked", False, "RETRY"),
        (ETCD, 1, "locked", True, "TIMES_OUT"),
        (KUBE, 1, "locked", True, "GIVE_UP"),
    ],
)
def test_failed_retry_of_a_step_that_cannot_be_repeated(scenario, number, sign, is_late, decision):
    usual, retry = (FailedRetry(number, it, frozenset([it])) for it in ("exists", sign))
    attempt = step.Attempt(sign, OVER, OVER, is_first=False, is_late=is_late, retry=retry)

    assert step.decide(scenario, EXEC, attempt, [usual]).name == decision


@pytest.mark.parametrize(
    ("restart", "state", "code", "phase", "is_late", "decision"),
    [
        (None, "starting", None, BEFORE, False, "WAIT"),
        (None, "starting", None, BEFORE, True, "NOT_READY"),
        (None, "stopped", None, OVER, True, "GO_ON"),
        (None, "backoff", 0, BEFORE, False, "EXITS"),
        (None, "backoff", 1, OVER, False, "WAIT"),
        (None, "failed", 1, ACTIVE, False, "WAIT"),
        (None, "failed", 1, OVER, False, "START_AGAIN"),
        ("on-failure", "backoff", 1, BEFORE, False, "WAIT"),
        ("never", "exited", 0, BEFORE, True, "GO_ON"),
        ("never", "exited", 1, OVER, False, "EXITS"),
    ],
)
def test_replica_that_is_not_ready(restart, state, code, phase, is_late, decision):
    row = {"state": state, "exit": None if code is None else {"code": code, "expected": False}}

    assert (
        service.decide(ServicePlan(restart=restart), row, phase, is_late=is_late).name == decision
    )


def look(words, waited_s, silent_s, unchanged_s=None):
    return objects.Look(
        waited_s=waited_s,
        silent_s=silent_s,
        unchanged_s=silent_s if unchanged_s is None else unchanged_s,
        is_right="right" in words,
        has_watch="polls" not in words,
        lacks_watch="lacks" in words,
        is_late=lambda limit_s: waited_s > limit_s,
        is_idle=lambda: "busy" not in words,
        has_lost_watch=lambda: "lost" in words,
        is_unfinished=lambda: "unfinished" in words,
        is_pending="pending" in words,
    )


@pytest.mark.parametrize(
    ("seen", "decision"),
    [
        (look("right", 0.2, 0.05), "WAIT"),
        (look("right busy", 0.2, 0.1), "ACCEPT"),
        (look("right lacks", 29, 29), "AWAIT_WATCH"),
        (look("right lacks", 31, 1), "ACCEPT"),
        (look("other", 2.5, 2.5), "WAIT"),
        (look("other", 4, 1.9), "WAIT"),
        (look("other", 4, 2), "ACCEPT"),
        (look("other busy", 7, 7), "WAIT"),
        (look("other busy", 8, 0, 8), "ACCEPT"),
        (look("other polls", 10, 10), "WAIT"),
        (look("other polls", 11, 11), "ACCEPT"),
        (look("other unfinished", 11, 11), "WAIT"),
        (look("other unfinished", 12, 12), "ACCEPT"),
        (look("right unfinished", 0.2, 0.1), "ACCEPT"),
        (look("other pending", 31, 9), "WAIT"),
        (look("other", 31, 0)._replace(pending_s=30), "WAIT"),
        (look("other", 31, 0), "RESTLESS"),
    ],
)
def test_objects_of_a_clean_run(seen, decision):
    assert objects.decide_clean(seen, usual_s=3).name == decision


@pytest.mark.parametrize(
    ("seen", "phase", "is_first", "decision"),
    [
        (look("other", 72, 72), OVER, True, "WAIT"),
        (look("other pending", 74, 0), OVER, True, "WAIT"),
        (look("other", 74, 0), OVER, True, "WRONG"),
        (look("right", 1, 1), OVER, True, "WAIT"),
        (look("right", 1, 1), OVER, False, "ACCEPT"),
        (look("right", 2, 1.2), OVER, True, "ACCEPT"),
        (look("right busy", 4, 4), OVER, True, "WAIT"),
        (look("right busy", 5, 0, 5), OVER, True, "ACCEPT"),
        (look("right lacks", 9, 9), OVER, False, "AWAIT_WATCH"),
        (look("right lacks", 11, 1), OVER, False, "ACCEPT"),
        (look("right lacks", 11, 1), BEFORE, False, "AWAIT_WATCH"),
        (look("right lacks lost", 69, 1), OVER, False, "AWAIT_WATCH"),
        (look("right lacks lost", 71, 1), OVER, False, "NO_WATCH"),
        (look("right lacks lost", 71, 1), BEFORE, False, "ACCEPT"),
    ],
)
def test_objects_of_a_run_with_a_fault(seen, phase, is_first, decision):
    assert objects.decide(seen, 3, 70, phase, is_first=is_first).name == decision


@pytest.mark.parametrize(
    ("spans", "covered_ms"),
    [([], 0), ([(0, 15)], 5), ([(12, 16), (14, 18)], 6), ([(19, 99)], 1), ([(0, 5), (25, 30)], 0)],
)
def test_time_in_which_processes_were_starting(spans, covered_ms):
    assert start.covered_ms(spans, 10, 20) == covered_ms

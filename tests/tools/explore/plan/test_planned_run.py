"""The name of a run, and the sentence about its fault."""

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.point import Point
from conclave.tools.explore.faults.table import FAULTS, faults_at
from conclave.tools.explore.model.server import ETCD
from conclave.tools.explore.plan.planned_run import PlannedRun, read_name
from tests.tools.explore.recorded import target_of


@pytest.mark.parametrize(
    ("text", "fault", "point"),
    [
        ("crash at app put a/b", "crash", Point("app", "put", "a/b")),
        ("  delay  at app keep-alive  #12 ", "delay", Point("app", "keep-alive", "", 12)),
        ("app put at #2", None, Point("app", "put", "at", 2)),
        ("at put k", None, Point("at", "put", "k")),
        ("down at app-2 step 3", "down", Point("app-2", "step", "3")),
    ],
)
def test_name_is_read(text, fault, point):
    assert read_name(text) == (fault, point)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "is not a valid run name"),
        ("app", "is not a valid run name"),
        ("crash at app", "is not a valid run name"),
        ("crash app put a", "is not a valid run name"),
        ("app put a #0", "is not a valid run name"),
        ("down at app step one", "is not a valid run name"),
        ("down at app step 0", "is not a valid run name"),
        ("down at app step 1 #2", "is not a valid run name"),
        ("crahs at app put a", "did you mean 'crash'"),
        ("lost at app range a", "the fault 'lost' cannot be injected at app range a"),
        ("down at app put a", "the fault 'down' cannot be injected"),
    ],
)
def test_wrong_name_is_refused(text, message):
    with pytest.raises(BadRequest, match=message):
        read_name(text)


@pytest.mark.parametrize(
    ("name", "replica", "clause"),
    [
        ("crash at app put a", "app", "app crashes after its put of a"),
        ("lost at app grant #2", "app", "app loses the response to its 2nd grant"),
        ("reject at app txn {a} #11", "app", "etcd rejects app's 11th txn of {a}"),
        ("delay at app put a #3", "app-2", "app-2's put of a is delayed"),
        ("delay at app event a #21", "app", "the 21st event of a reaches app late"),
        ("down at app-2 step 1", "app-2", "app-2 is down during the scenario"),
    ],
)
def test_fault_is_a_clause(name, replica, clause):
    planned, fault, *_ = target_of(name)

    assert planned.wording(fault, replica, "the scenario", ETCD).condition == clause


@pytest.mark.parametrize("verb", ["put", "range", "watch", "event", "step"])
def test_each_fault_of_a_verb_has_a_clause_of_its_own(verb):
    point = Point("app", verb, "1")
    runs = [PlannedRun(fault, point) for fault in faults_at(point)]

    clauses = {each.wording(FAULTS[each.fault], "app", "step 1", ETCD).condition for each in runs}

    assert len(clauses) == len(runs)

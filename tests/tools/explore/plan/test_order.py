"""The first pass, and the order of the runs on Kubernetes. The steps begin at 10, 20 and 30 ms."""

import pytest

from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.choice import read_choice
from conclave.tools.explore.plan.points import find_points
from tests.tools.explore.recorded import APP, record, run_of, scenario_of

SCENARIO = scenario_of(APP + "kubernetes: true\nsteps: [exec: a, exec: b, exec: c]")


def request(time_ms, verb, key, **more):
    return record(time_ms, verb, key, protocol="kubernetes", **more)


def update(time_ms, key, changes, content=None):
    content = content or changes.encode().hex()
    return request(time_ms, "update", key, request="if version 1", changes=changes, content=content)


def catalog_of(records, *only, faults=("all",)):
    runs = [run_of(records, (10, 20, 30))] * 3
    choice = read_choice(only, faults).for_scenario(SCENARIO)
    return Catalog(SCENARIO, runs, find_points(runs, SCENARIO.owners, str), choice)


def first_pass(records, fault):
    catalog = catalog_of(records)
    runs = (it for it in catalog.chosen() if it in catalog.first_pass and it.fault == fault)
    return [str(each.point).removeprefix("app ") for each in runs]


def test_first_pass_precedes_all_other_runs():
    records = [request(1, "watch", "pods"), request(11, "event", "pods/a/b")]
    catalog = catalog_of([*records, update(12, "pods/a/b", "x"), update(31, "pods/a/b", "y")])

    runs = catalog.chosen()

    first, rest = runs[: len(catalog.first_pass)], runs[len(catalog.first_pass) :]
    assert {*first} == catalog.first_pass
    assert sorted(each.fault for each in first) == sorted(
        ["crash", "lost", "reject"] * 2 + ["down"] * 3 + ["gap"]
    )
    assert {"crash", "race", "late", "cut", "delay"} <= {each.fault for each in rest}


def test_steps_take_turns():
    writes = [(11, "a"), (12, "b"), (13, "c"), (21, "d"), (31, "e"), (32, "f")]
    records = [update(at, f"pods/x/{name}", name) for at, name in writes]

    assert "".join(each[-1] for each in first_pass(records, "crash")) == "adebfc"


@pytest.mark.parametrize(
    ("second", "is_different"),
    [
        (update(12, "pods/a/db-0", "metadata.finalizers removed"), True),
        (update(21, "pods/a/db-0", "spec.size=1"), True),
        (update(12, "pods/a/db-0", "spec.size=1", content="ff"), True),
        (update(12, "pods/a/web-0", "spec.size=1"), True),
        (update(12, "pods/a/db-0", "spec.size=2"), False),
        (update(12, "pods/a/db-1", "spec.size=1", content="ff"), False),
    ],
    ids=["field", "step", "hidden-value", "name", "number", "ordinal"],
)
def test_first_pass_has_each_different_write(second, is_different):
    records = [update(11, "pods/a/db-0", "spec.size=1"), second]

    assert len(first_pass(records, "lost")) == 1 + is_different
    assert len(catalog_of(records, faults=["lost"]).chosen()) == 2


def test_gap_is_at_each_kind_of_watch_and_at_its_first_deletion():
    records = [request(1, "watch", "pods"), request(2, "watch", "secrets", request="from now")]
    records += [request(11, "event", "pods/a/b"), request(12, "event", "secrets/a/b")]
    records += [request(at, "event", f"pods/a/{at}", response="deleted") for at in (21, 31)]

    assert {*first_pass(records, "gap")} == {"watch pods", "event secrets/a/b", "event pods/a/21"}


def test_only_the_first_event_of_a_resource_that_may_cause_a_write_precedes_the_reads():
    records = [request(11, "event", f"pods/a/{name}") for name in "ab"]
    records += [request(12, "create", "jobs/a/b", revision=5), request(13, "get", "nodes/a")]
    records += [request(14, "event", "jobs/a/b", revision=5), update(15, "jobs/a/b", "x")]
    records += [request(16, "event", "secrets/a/b")]

    runs = catalog_of(records, faults=["reject", "delay"]).chosen()

    found = [f"{it.point.verb} {it.point.key}" for it in runs if it.point.verb in ("event", "get")]
    assert found[:2] == ["event pods/a/a", "get nodes/a"]
    assert {*found[2:]} == {"event pods/a/b", "event jobs/a/b", "event secrets/a/b"}


def test_selected_runs_have_no_first_pass():
    assert not catalog_of([update(11, "pods/a/b", "x")], "crash during step 1").first_pass

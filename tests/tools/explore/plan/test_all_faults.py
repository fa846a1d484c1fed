"""The five faults that a user has to select."""

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.model.result import Deletion
from conclave.tools.explore.objects.kinds import POD
from conclave.tools.explore.plan.catalog import Catalog
from conclave.tools.explore.plan.choice import read_choice
from conclave.tools.explore.plan.planned_run import PlannedRun, read_name
from conclave.tools.explore.plan.points import find_points
from conclave.tools.explore.report.view.text import summary_lines
from conclave.tools.scenario.errors import BadDrill
from tests.tools.explore.recorded import APP, record, run_of, scenario_of

SCENARIO = scenario_of(APP + "kubernetes: true\nsteps: [exec: a, exec: b, exec: c]")
STALE = "stale at app list pods after step {} as of step {}"


def catalog_of(*only, faults=(), listed="version 0, limit 500", deletions=()):
    kube = {"protocol": "kubernetes"}
    records = [
        record(1, "list", "pods", request=listed, **kube),
        record(2, "watch", "pods", **kube),
        record(11, "event", "pods/a/first", **kube),
        record(12, "patch", "pods/a/first", revision=7, **kube),
        record(31, "event", "pods/a/last", **kube),
        record(32, "patch", "pods/a/last", revision=9, **kube),
    ]
    runs = [run_of(records, (10, 20, 30), live_updates={7}, deletions=dict(deletions))] * 3
    choice = read_choice(only, faults).for_scenario(SCENARIO)
    return Catalog(SCENARIO, runs, find_points(runs, SCENARIO.owners, str), choice)


def names(*only, **options):
    return list(map(str, catalog_of(*only, **options).chosen()))


def test_race_needs_a_next_step():
    assert names(faults=["race"]) == [f"race at app {it} pods/a/first" for it in ("patch", "event")]


@pytest.mark.parametrize(
    ("deleted", "keys"),
    [("last", ["first", "last"]), ("a", ["first"])],
    ids=["object", "subresource"],
)
def test_conflict_is_planned_at_a_live_object_and_at_a_terminating_one(deleted, keys):
    planned = names(faults=["conflict"], deletions={9: Deletion(POD, deleted, 3)})

    assert sorted(planned) == [f"conflict at app patch pods/a/{each}" for each in keys]


def test_stale_list_lacks_the_last_one_or_two_steps_that_change_its_resource():
    assert {*names(faults=["stale"])} == {STALE.format(*it) for it in [(1, 0), (3, 2), (3, 0)]}
    assert names("stale on pods during step 1") == [STALE.format(1, 0)]


@pytest.mark.parametrize("listed", ["", "limit 500", "version 10"])
def test_list_that_needs_the_current_state_is_never_stale(listed):
    catalog = catalog_of(faults=["all"], listed=listed)

    assert catalog.untried_faults()["stale"] == 0
    assert not catalog.has(PlannedRun(*read_name(STALE.format(3, 2))))


def test_name_of_a_stale_list_may_have_any_earlier_step():
    run = PlannedRun(*read_name(STALE.format(2, 1)))

    assert (str(run), catalog_of().has(run)) == (STALE.format(2, 1), True)


@pytest.mark.parametrize(
    "name",
    [STALE.format(1, 1), "stale at app list pods", STALE.format(2, 1).replace("stale", "crash")],
)
def test_invalid_name_of_a_stale_list_is_rejected(name):
    with pytest.raises(BadRequest):
        read_name(name)


def test_default_search_names_the_faults_that_it_has_not_tried(scripted):
    report = scripted(faults=())

    assert summary_lines(report)[-2:] == [
        "faults not tried: late (select them with --faults all);"
        " gap, pause, cut (not applicable to this scenario)",
        "12 runs: 0 failed, 12 passed, 0 flaky, 0 not reached",
    ]


@pytest.mark.parametrize(
    ("key", "only", "option", "tried"),
    [
        ("", ["app put b"], [], "crash lost reject delay"),
        ("", ["app put b"], ["all"], "crash lost reject delay late"),
        ("faults: all", [], [], "crash lost reject delay down late"),
        ("faults: all", [], ["lost"], "lost"),
        ("faults: [late, down]", [], [], "late down"),
        ("faults: crash", ["late at app put b"], [], "late"),
    ],
)
def test_options_replace_the_faults_of_the_scenario(scripted, key, only, option, tried):
    scripted.text += key

    assert {row.fault for row in scripted(*only, faults=option).runs} == {*tried.split()}


def test_accepted_finding_of_an_untried_fault_is_not_obsolete(scripted):
    entry = {"reason": "known", "symptom": "a", "runs": ["late during step 1"]}

    assert scripted(faults=(), accept=[entry]).accepted[0].state == "untested"


def test_fault_of_kubernetes_is_rejected_on_etcd(scripted):
    with pytest.raises(BadRequest, match="'race' is not supported on etcd"):
        scripted(faults=["race"])


def test_unknown_fault_in_a_scenario_is_rejected():
    with pytest.raises(BadDrill, match="did you mean 'stale'"):
        scenario_of(APP + "faults: stal\nsteps: [exec: a]")


@pytest.mark.parametrize(
    ("only", "faults", "watch", "is_noted"),
    [
        ([], [], "from now, with initial events", True),
        ([], ["stale"], "from now, with initial events", True),
        ([], ["all"], "from now, with initial events", True),
        (["stale during step 1"], [], "from now, with initial events", True),
        ([], ["lost"], "from now, with initial events", False),
        ([], ["all"], "from now", False),
    ],
)
def test_streaming_lists_are_named_if_they_leave_stale_without_a_point(
    scripted, only, faults, watch, is_noted
):
    kube = {"protocol": "kubernetes"}
    scripted.text += "kubernetes: true"
    scripted.records = [
        record(5, "watch", "pods", request=watch, **kube),
        record(6, "patch", "pods/a/b", **kube),
    ]

    notes = "\n".join(scripted(*only, faults=faults).notes)

    assert (
        "streaming lists" in notes and "KUBE_FEATURE_WatchListClient=false" in notes
    ) == is_noted

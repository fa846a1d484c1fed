"""The scenario, the points and the runs of a search on Kubernetes."""

from conclave.cluster.model.trace import KUBERNETES
from conclave.tools.explore.plan.choice import Choice, choose_runs
from conclave.tools.explore.plan.points import find_points
from conclave.tools.scenario.plan.drill import KubernetesPlan
from tests.tools.explore.recorded import APP, record, run_of, scenario_of, target_of

LEASES = "coordination.k8s.io"
SCENARIO = "kubernetes: true\n" + APP + "steps: [exec: a]"


def request(time_ms, verb, key, **more):
    return record(time_ms, verb, key, protocol=KUBERNETES, **more)


def runs_of(*records):
    scenario, run = scenario_of(SCENARIO), run_of(records, running=())
    points = find_points([run] * 3, scenario.owners, str).seen
    return {str(each) for each in choose_runs(scenario, run, points, Choice())}


def test_each_kind_of_request_gets_the_faults_that_can_show_a_bug():
    found = runs_of(
        request(1, "list", "pods"),
        request(2, "watch", "pods"),
        request(3, "event", "pods/a/b"),
        request(4, "create", "secrets/a/b-"),
    )

    assert found == {
        "reject at app list pods",
        *(f"{fault} at app watch pods" for fault in ("reject", "gap")),
        *(f"{fault} at app event pods/a/b" for fault in ("crash", "delay", "gap")),
        *(f"{fault} at app create secrets/a/b-" for fault in ("crash", "lost", "reject")),
        "crash before app create secrets/a/b-",
    }


def test_discovery_events_dry_runs_and_writes_without_a_change_are_not_points():
    found = runs_of(
        request(1, "http", "/apis"),
        request(2, "create", "events/a/b."),
        request(3, "create", "pods/a/b", unchanged=True),
        request(4, "event", "leases/a/b", group=LEASES),
        request(5, "patch", "pods/a/c", unchanged=True),
        request(6, "patch", "pods/a/c", revision=8),
    )

    assert {name.partition(" app ")[2] for name in found} == {"patch pods/a/c in step 1"}


def test_only_the_first_two_renewals_of_a_lease_are_points():
    found = runs_of(*(request(n, "update", "leases/a/b", group=LEASES) for n in range(1, 9)))

    assert {name.partition("leases/a/b")[2] for name in found} == {"", " #2"}


def test_objects_are_compared_when_no_waiting_step_follows():
    steps = "steps: [exec: a, expect: b, sleep: 1s, exec: c, exec: d]"

    scenario = scenario_of("kubernetes: true\n" + APP + steps)

    assert [number for number in range(6) if scenario.compares_after(number)] == [0, 3, 4, 5]


def test_recovery_counts_also_if_it_equals_the_default_of_drills():
    assert scenario_of(SCENARIO).recovery_s is None
    assert scenario_of(SCENARIO + "\nrecovery: 15s").recovery_s == 15


def test_services_with_kube_exec_become_the_control_plane():
    scenario = scenario_of("""
services:
  api: {run: conclave kube exec apiserver --bin=/opt/kube -- --feature-gates=A=true}
  nodes: {run: conclave kube exec fake-nodes -- --nodes 3}
  app: {run: ./app, depends_on: [api]}
steps: [exec: a]
""")

    assert scenario.drill.kubernetes == KubernetesPlan(
        nodes=3, flags=("--feature-gates=A=true",), bin="/opt/kube"
    )
    assert scenario.owners == {"app": "app"}


def test_condition_names_the_api_server():
    server = scenario_of(SCENARIO).server

    sentences = [
        target_of(name).planned.wording(target_of(name).fault, "app", "", server).condition
        for name in ("reject at app list pods", "gap at app event pods/a/b")
    ]

    assert sentences == [
        "the API server rejects app's list of pods",
        "a watch of app expires before the event of pods/a/b",
    ]

"""Searches of operators that run as stand-ins. All tests share one control plane."""

import json
import sys

import pytest
import yaml

from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.plan.choice import read_choice
from conclave.tools.explore.search import Search
from conclave.tools.kube.stand_in.namespaces import refusal
from tests.e2e.searches import test_stand_in as shop
from tests.e2e.searches.test_explore_stuck import BROKER, CREATE, OPERATOR, QUEUES, queue_scenario
from tests.e2e.searches.test_stand_in_pod import ADMIN, CLAIM, EMPTY, SETTINGS, workload
from tests.support.control_plane import NEEDS_ALL
from tests.support.explored_plane import shared_plane, summary_of
from tests.tools.explore.recorded import scenario_of

pytestmark = [
    NEEDS_ALL,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(refusal()), reason="needs user namespaces"),
]

CRASH = "crash before operator create secrets/mail/mine"


@pytest.fixture(scope="module")
def shared(clusters, tmp_path_factory):
    with shared_plane(tmp_path_factory.mktemp("home")) as plane:
        yield plane


@pytest.fixture
def explore(shared, monkeypatch):
    def explore(directory, scenario, *only):
        monkeypatch.chdir(directory)
        with shared.lend() as kube, open_workspace() as workspace:
            backend = backend_for(scenario_of(json.dumps(scenario)), workspace, kube)
            return Search(backend, read_choice(only, ()), str).run()

    return explore


@pytest.mark.long
def test_search_with_images_finds_the_bug_behind_the_call(explore):
    report = explore(QUEUES, queue_scenario({"*/broker:*": BROKER}, recovery="1s"), CRASH)

    assert (report.exit_code, report.stuck) == (11, ()), summary_of(report)
    assert report.progress[0].text.endswith("Queue mine has Ready=True; 1 of 1 pod ready")
    assert report.findings[0].title.startswith("Secret mail/mine is missing after step 1")


@pytest.mark.long
def test_fixed_operator_passes_with_images(explore):
    scenario = queue_scenario({"broker": BROKER}, f"{OPERATOR} fixed")

    report = explore(QUEUES, scenario, CRASH, "lost at operator create secrets/mail/mine")

    assert [each.outcome for each in report.runs] == ["passed", "passed"], summary_of(report)
    assert (report.stuck, report.masks) == ((), ())


@pytest.mark.long
def test_failed_expectation_names_the_program_that_exits(explore):
    crashes = {"command": "kubectl get pods -n mail | grep CrashLoopBackOff", "timeout": "5m"}
    ready = {"command": "kubectl get secret mine -n mail", "timeout": "1s"}
    steps = {"exec": CREATE}, {"expect": crashes}, {"expect": ready}
    broken = f"{sys.executable} -c 'raise SystemExit(\"no licence\")'"

    report = explore(QUEUES, queue_scenario({"broker": broken}, steps=steps))

    assert report.exit_code == 12
    assert "the program in Pod mail/mine-0 exits with code 1: no licence" in summary_of(report)


@pytest.mark.long
def test_operator_that_lacks_a_permission_without_a_fault_does_not_pass(explore):
    scenario = {
        "kubernetes": {"install": ["config/default", "sed /secrets/d config/default/rbac.yaml"]},
        "services": {"operator": shop.OPERATOR},
        "steps": [{"exec": shop.CREATE}],
    }

    report = explore(shop.SHOP, scenario)

    assert (report.exit_code, report.reason) == (12, "a write is denied without a fault")
    assert "resources: [secrets], verbs: [create]" in report.detail[0]


@pytest.mark.long
def test_volumes_last_through_a_crash_and_not_into_the_next_run(explore, tmp_path):
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "state"}}
    volumes = {"/state": {"persistentVolumeClaim": {"claimName": "state"}}, "/scratch": EMPTY}
    owner = workload(volumes | {"/node": {"hostPath": {"path": "/node"}}})
    manifests = owner, ADMIN, SETTINGS, claim | {"spec": CLAIM}
    (tmp_path / "m.yaml").write_text(yaml.safe_dump_all(manifests))
    (tmp_path / "op.sh").write_text(
        '[ -e "$TMPDIR/started" ] || echo | tee -a /state/runs /scratch/runs /node/runs\n'
        'touch "$TMPDIR/started"\n'
        '[ "$(cat /state/runs /scratch/runs /node/runs | wc -l)" = 3 ] || exit 1\n'
        "kubectl get configmap settings --watch -o name | while read -r _; do\n"
        "  kubectl create secret generic done\n"
        "done\n"
    )
    service = {"run": "sh op.sh", "deployment": owner["metadata"]["name"], "restart": "never"}
    steps = [{"exec": "kubectl label configmap settings step=1"}]
    scenario = {"kubernetes": {"install": ["m.yaml"]}, "services": {"op": service}, "steps": steps}

    report = explore(tmp_path, scenario, "down at op step 1")

    assert [each.outcome for each in report.runs] == ["passed"], summary_of(report)
    assert "an empty directory replaces the hostPath volume at /node" in str(report.notes)

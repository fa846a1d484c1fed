"""Searches on Kubernetes with a small controller, by `explore` of the fixture's control plane.

All tests share one control plane. A run that has to pass has a long `recovery`.
"""

import shlex
import socket
import subprocess
import sys
from contextlib import closing

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.report.view.text import report_lines
from conclave.tools.pytest.clusters import new_cluster
from conclave.tools.pytest.kube import SharedPlane
from tests.cluster.traffic.test_connection import wait_until
from tests.support import copying_controller
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH, unprobed_plane
from tests.tools.explore.recorded import APP, scenario_of

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.timeout(900),
    NEEDS_ALL,
    pytest.mark.filterwarnings("ignore:conclave explore has passed"),
]

CREATE = "kubectl create configmap mine --from-literal size=1"
CRASH = "crash at app patch configmaps/default/mine-copy"
DOWN = "down at app step 1"
LONG = "2m"
WEBHOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: down}
webhooks:
  - name: down.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {url: "https://127.0.0.1:PORT"}
    rules: [{apiGroups: [""], apiVersions: [v1], resources: [secrets], operations: [CREATE]}]
"""


def controller(*habits):
    return shlex.join([sys.executable, copying_controller.__file__, *habits])


def config_maps():
    command = ["kubectl", "get", "configmaps", "--output=name"]
    return set(subprocess.check_output(command, text=True).split())


@pytest.fixture(scope="module")
def shared(clusters):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", SEARCH_PATH)
        with new_cluster({"nodes": 1}) as cluster, unprobed_plane(cluster) as kube:
            yield SharedPlane(kube)


@pytest.fixture
def kube(shared, tmp_path, monkeypatch):
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path))
    with shared.lend() as lent:
        yield lent


@pytest.mark.long
def test_wrong_field_is_a_finding_and_each_run_begins_with_the_files_of_setup(kube):
    with pytest.raises(AssertionError) as caught:
        kube.explore(
            controller("starts"), CREATE, setup="echo > $TMPDIR/starts", only=CRASH, recovery="1s"
        )

    (finding,) = caught.value.report.findings
    assert finding.title == (
        "ConfigMap default/mine-copy has a wrong data.starts after step 1"
        " if app crashes after its patch of configmaps/default/mine-copy"
    )
    assert [(each.found, each.clean) for each in finding.differences] == [('"3"', '"2"')]
    assert finding.waited_ms >= 1_000
    assert 'data.starts is "3", but "2" in the clean runs' in str(caught.value)


@pytest.mark.long
def test_harmless_differences_are_masks_and_notes_and_a_dead_leader_is_replaced(kube):
    before = config_maps()
    pod = "kubectl run web --image a && kubectl wait pod/web --for condition=Ready"
    app = controller("starts", "token", "replace", "lease", "invalid")

    report = kube.explore(
        f"kubectl exec web -- true; exec {app}",
        [CREATE, lambda plane: plane.wait_at_rest(timeout=LONG)],
        setup=["touch $TMPDIR/starts", pod],
        ignore=["ConfigMap data.starts", "Secrte"],
        only=CRASH,
        recovery=LONG,
    )

    assert [row.outcome for row in report.runs] == ["passed"]
    assert [(it.object, it.field, it.steps) for it in report.masks] == [
        ("ConfigMap default/mine-copy", "data.token", (1, 2))
    ]
    text = "\n".join(report_lines(report))
    assert f"clean runs had {', '.join(report.masks[0].values)}" in text
    assert "a write fails without a fault: create configmaps/default/Not_Valid: 422" in text
    assert "ignore: 'Secrte' matches no object or field" in text
    assert f"a different number of times in 1 run: 2 instead of 1 in '{CRASH}'" in text
    assert "pods/web/exec fails without a fault, because fake nodes" in str(report.notes)
    assert config_maps() == before


@pytest.mark.long
def test_change_that_a_resync_brings_too_is_a_mask_and_not_a_finding(kube):
    report = kube.explore(controller("phase"), CREATE, only=CRASH, recovery="5s")

    assert [row.outcome for row in report.runs] == ["passed"]
    assert [(it.field, it.values) for it in report.masks] == [("data.phase", ('"early"', '"late"'))]


def test_requests_that_a_webhook_has_failed_are_counted(kube, tmp_path):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        (tmp_path / "hook.yaml").write_text(WEBHOOK.replace("PORT", str(closed.getsockname()[1])))
        scenario = scenario_of(APP + "kubernetes: true\nsteps: [exec: a]")
        with (
            open_workspace() as workspace,
            closing(backend_for(scenario, workspace, kube)) as own,
            own.open_run() as cluster,
        ):
            before = cluster.webhook_refusals()
            subprocess.run(["kubectl", "apply", "-f", tmp_path / "hook.yaml"], check=True)
            create = ["kubectl", "create", "secret", "generic", "a", "--dry-run=server"]
            wait_until(lambda: subprocess.run(create, capture_output=True).returncode)

            assert cluster.webhook_refusals() == before + 1


def test_pause_is_rejected(kube):
    with pytest.raises(BadRequest, match="'pause' is not supported on Kubernetes"):
        kube.explore(controller(), CREATE, faults="crash,pause")


@pytest.mark.long
def test_value_that_differs_between_jobs_is_neither_a_finding_nor_a_mask(
    kube, tmp_path_factory, monkeypatch
):
    monkeypatch.chdir(tmp_path_factory.mktemp("empty"))
    step = "kubectl create configmap mine --from-literal size=$APP_PORT"

    report = kube.explore(controller(), step, only=[CRASH, DOWN], recovery=LONG, jobs=2)

    assert (report.jobs, report.count("passed"), report.masks, report.notes) == (2, 2, (), ())

"""The tests of a user of `conclave_kube`, in their order. `test_kube_fixture.py` runs them."""

import json
import os
import subprocess
from time import monotonic, sleep
from urllib.parse import urlsplit

import pytest

from conclave.cluster.model.errors import BadRequest
from tests.support.kube_client import KubeClient

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
RENEWED = tuple(
    b"/registry/%s/" % name
    for name in (b"events", b"masterleases", b"peerserverleases", b"leases/kube-node-lease")
)
first_objects = {}


@pytest.fixture(scope="session", autouse=True)
def widest():
    """Fails unless kubectl reaches a control plane before the first test and after the last."""
    subprocess.check_call(["kubectl", "get", "namespace", "default"])
    yield
    subprocess.check_call(["kubectl", "get", "namespace", "default"])


@pytest.fixture(autouse=True)
def earlier():
    """Runs before `conclave_kube` and ends after it, like a fixture that applies a manifest."""
    before = os.environ["KUBECONFIG"]
    yield before
    assert os.environ["KUBECONFIG"] == before


@pytest.fixture
def client(conclave_kube):
    """A client. Before and after the test, there is nothing of an earlier one."""
    folder = conclave_kube.kubeconfig.parent
    port, token = urlsplit(conclave_kube.server).port, (folder / "admin.token").read_text()
    client = KubeClient(port, token, folder / "ca.crt")
    found = objects(conclave_kube)
    if not first_objects:
        first_objects.update(found)
    assert found == first_objects
    yield client
    assert len({name.partition("-")[0] for name in client.names(PODS)}) <= 1


def objects(kube):
    """All keys, with the values of those that have no heartbeat."""
    return {
        key: b"" if key.startswith((b"/registry/minions/", b"/registry/leases/")) else value
        for key, value in kube.cluster.kv.get_prefix("/registry/").items()
        if not key.startswith(RENEWED)
    }


def until(holds):
    deadline = monotonic() + 120
    while not holds():
        assert monotonic() < deadline
        sleep(0.05)


def deploy(client, name, replicas, annotations=None):
    labels = {"app": name}
    template = {
        "metadata": {"labels": labels, "annotations": annotations},
        "spec": {"containers": [{"name": "app", "image": "none"}]},
    }
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    client.create(DEPLOYMENTS, name, spec=spec)


def available(client, name):
    return client.get(f"{DEPLOYMENTS}/{name}")["status"].get("availableReplicas", 0)


def test_kubectl_reaches_this_control_plane_without_being_told(earlier, conclave_kube, client):
    view = subprocess.check_output(["kubectl", "config", "view", "--minify", "-o", "json"])

    assert json.loads(view)["clusters"][0]["cluster"]["server"] == conclave_kube.server
    assert earlier == str(conclave_kube.kubeconfig)
    assert "KUBERNETES_SERVICE_HOST" not in os.environ
    subprocess.check_call(["kubectl", "config", "set-context", "--current", "--namespace=mine"])


def test_variables_of_the_user_stay_away():
    assert not os.environ["KUBECONFIG"].endswith("nowhere.yaml")
    assert "KUBERNETES_SERVICE_HOST" not in os.environ


@pytest.mark.parametrize("number", range(20))
def test_rollout_is_left_unfinished(conclave_kube, client, number):
    """The controllers need half a minute for 500 pods, and a moment for 5."""
    replicas, seen = (500, 40) if number == 10 else (5, number % 2)

    deploy(client, f"app{number}", replicas, {"conclave/start-after": "1h"})

    until(lambda: len(client.names(PODS)) >= seen)
    assert "mine" not in conclave_kube.kubeconfig.read_text()


def test_outage_of_etcd_costs_no_pod_and_no_node(conclave_kube, client):
    def state():
        nodes = client.get("/api/v1/nodes")["items"]
        times = [each["lastTransitionTime"] for n in nodes for each in n["status"]["conditions"]]
        return times, client.names(PODS)

    def renewals():
        return {each["spec"]["renewTime"] for each in client.get(LEASES)["items"]}

    deploy(client, "web", 3)
    until(lambda: available(client, "web") == 3)
    before = state()

    conclave_kube.cluster.kill("majority").expect_no_leader(for_=7).start().wait_leader()

    until(lambda: client.text(LEASES)[0] == 200)
    old = renewals()
    until(lambda: renewals().isdisjoint(old))
    assert state() == before
    assert available(client, "web") == 3


def test_saved_objects_return_after_they_were_deleted(conclave_kube, client):
    deploy(client, "kept", 2)
    until(lambda: available(client, "kept") == 2)
    conclave_kube.save()
    saved = objects(conclave_kube)
    client.delete(f"{DEPLOYMENTS}/kept")
    until(lambda: client.names(PODS) == [])

    conclave_kube.restore()

    assert objects(conclave_kube) == saved
    assert objects(conclave_kube.save("at rest")) == saved
    with pytest.raises(BadRequest, match="no objects were saved as 'mine'"):
        conclave_kube.restore("mine")


def test_parts_are_left_broken(conclave_kube, client):
    client.create("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases", "my-operator")
    conclave_kube.cluster.kill("fake-2").stop("scheduler").pause("fake-nodes")


def test_parts_work_again(client):
    deploy(client, "again", 3)

    until(lambda: available(client, "again") == 3)


def test_failure_has_a_report(conclave_kube):
    raise AssertionError("on purpose")

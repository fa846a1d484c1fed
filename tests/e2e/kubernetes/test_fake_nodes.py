"""Fake nodes under a real Kubernetes: workloads settle, pods fail, nodes vanish.

The tests share one control plane. Each has a namespace of its own, which it leaves behind.
"""

import json
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from itertools import count
from pathlib import Path

import pytest

from conclave.tools.kube.fake_addresses import NODE_POOL
from tests.support.control_plane import DEADLINE_S, NEEDS_ALL, ControlPlane, needs
from tests.support.polling import until

pytestmark = [pytest.mark.e2e, NEEDS_ALL]

OPTIONS = ("--fake-nodes", "3", "--node-timeout", "2s", "--", "--event-ttl=2h")
NODES = "/api/v1/nodes"
NUMBERS = count(1)
NOT_READY = {"type": "Ready", "status": "False"}


class Namespace:
    """The objects of one test."""

    def __init__(self, plane):
        self.plane, self.client, self.name = plane, plane.client, f"test-{next(NUMBERS)}"
        self.core, self.apps, self.batch = (
            f"/{group}/v1/namespaces/{self.name}" for group in ("api", "apis/apps", "apis/batch")
        )
        self.client.create("/api/v1/namespaces", self.name)
        self.until(lambda: self.client.names(f"{self.core}/serviceaccounts"))

    def until(self, holds):
        until(holds, f"line {holds.__code__.co_firstlineno}")

    def add_pod(self, name, annotations=None, **spec):
        pod = template(annotations, **spec)
        pod["metadata"]["name"] = name
        self.client.create(f"{self.core}/pods", name, **pod)

    def pods(self):
        return self.client.get(f"{self.core}/pods")["items"]

    def status(self, pod):
        return self.client.get(f"{self.core}/pods/{pod}")["status"]

    def container(self, pod):
        return self.status(pod).get("containerStatuses", [{"state": {}}])[0]

    def await_phase(self, pod, phase):
        self.until(lambda: self.status(pod)["phase"] == phase)
        return self.status(pod)

    def await_warning(self, about, text):
        path = f"{self.core}/events?fieldSelector=type=Warning,involvedObject.name={about}"
        self.until(lambda: any(text in each["message"] for each in self.client.get(path)["items"]))

    def places(self):
        """The nodes of the pods that are ready and are not being deleted."""
        return [
            pod["spec"]["nodeName"]
            for pod in self.pods()
            if conditions(pod).get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
        ]


@pytest.fixture(scope="module")
def plane(shared):
    with ControlPlane(shared, *OPTIONS) as running:
        yield running


@pytest.fixture
def space(plane):
    return Namespace(plane)


def template(annotations=None, app="web", **spec):
    ours = {f"conclave/{name}": text for name, text in (annotations or {}).items()}
    return {
        "metadata": {"labels": {"app": app}, "annotations": ours},
        "spec": {"containers": [{"name": "web", "image": "none"}], **spec},
    }


def workload(app, **spec):
    return {"template": template(app=app), "selector": {"matchLabels": {"app": app}}, **spec}


def conditions(thing):
    return {each["type"]: each["status"] for each in thing["status"].get("conditions", ())}


@pytest.mark.long
def test_same_command_again_changes_nothing(plane):
    again = plane.run("up", *OPTIONS)

    assert [each["ms"] for each in again["services"].values()] == [0.0] * 4


@pytest.mark.long
def test_pod_that_needs_a_declared_feature_is_scheduled_and_restarts_as_a_whole(space):
    if int(space.client.get("/version")["minor"]) < 36:
        pytest.skip("RestartAllContainers needs Kubernetes 1.36")
    rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [7]}}
    web = {"name": "web", "image": "none", "restartPolicy": "Never", "restartPolicyRules": [rule]}
    setup = {"name": "setup", "image": "none"}

    space.add_pod(
        "a", {"exit-after": "1s", "exit-code": "7"}, initContainers=[setup], containers=[web]
    )

    space.until(lambda: space.container("a").get("restartCount"))
    assert space.status("a")["initContainerStatuses"][0]["restartCount"] >= 1
    space.client.delete(f"{space.core}/pods/a")


def test_workloads_settle_while_the_leader_dies_and_are_deleted(space, cluster):
    client, leader = space.client, cluster.leader
    job = {"template": template(restartPolicy="Never"), "completions": 3, "parallelism": 3}
    kinds = {
        f"{space.apps}/deployments": (workload("a", replicas=3), "availableReplicas"),
        f"{space.apps}/statefulsets": (workload("b", replicas=3), "availableReplicas"),
        f"{space.apps}/daemonsets": (workload("c"), "numberAvailable"),
        f"{space.batch}/jobs": (job, "succeeded"),
    }

    for path, (spec, _) in kinds.items():
        client.create(path, "work", spec=spec)
    cluster.client.kill(["leader"])
    cluster.new_leader(leader)

    def well():
        return [client.get(f"{p}/work")["status"].get(field) for p, (_, field) in kinds.items()]

    space.until(lambda: well() == [3] * 4)
    space.until(lambda: len(space.pods()) == 12)
    pods = space.pods()
    assert len({pod["status"]["podIP"] for pod in pods}) == 12
    assert {pod["spec"]["nodeName"] for pod in pods} == {"fake-1", "fake-2", "fake-3"}
    for path in kinds:
        client.delete(f"{path}/work")
    space.until(lambda: space.pods() == [])


def test_pods_of_a_killed_node_appear_elsewhere(space, cluster):
    client, forever = space.client, [{"operator": "Exists"}]
    liked = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["fake-2"]}]}
    preferred = [{"weight": 100, "preference": liked}]
    spec = workload("web", replicas=2)
    spec["template"]["spec"]["affinity"] = {
        "nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}
    }
    client.create(f"{space.apps}/deployments", "web", spec=spec)
    space.add_pod("stays", app="other", nodeName="fake-2", tolerations=forever)
    space.until(lambda: len(space.places()) == 3 and space.places().count("fake-2") > 1)

    cluster.client.kill(["fake-2"])

    space.until(lambda: len(space.places()) == 2 and "fake-2" not in space.places())
    assert conditions(client.get(f"{NODES}/fake-2"))["Ready"] == "Unknown"
    cluster.client.start(["fake-2"])
    space.until(lambda: len(space.pods()) == len(space.places()) == 3)
    space.until(lambda: not client.get(f"{NODES}/fake-2")["spec"].get("taints"))
    assert "stays" in client.names(f"{space.core}/pods")


@needs("helm")
def test_chart_installs_passes_its_test_and_leaves_no_volume(space, tmp_path):
    def helm(*words):
        ran = subprocess.run(
            ["helm", "--namespace", space.name, *words],
            env=space.plane.environment(tmp_path),
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
        )
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    helm("install", "shop", str(Path(__file__).with_name("kube_chart")), "--wait")

    claims = space.client.get(f"{space.core}/persistentvolumeclaims")["items"]
    assert [each["status"]["phase"] for each in claims] == ["Bound", "Bound"]
    assert len(space.places()) == 2
    assert space.client.get(f"{space.batch}/jobs/migrate")["status"]["succeeded"] == 1
    assert "POD LOGS: connects" in helm("test", "shop", "--logs")
    helm("uninstall", "shop")
    space.until(lambda: space.client.names("/api/v1/persistentvolumes") == [])


def test_pods_follow_their_spec(space):
    sidecar = {"name": "side", "image": "none", "restartPolicy": "Always"}
    needy = {"name": "web", "image": "none", "envFrom": [{"secretRef": {"name": "later"}}]}
    space.add_pod("side", restartPolicy="Never", initContainers=[sidecar])
    space.add_pod("late", activeDeadlineSeconds=1)
    space.add_pod("needs", containers=[needy])
    space.add_pod("host", app="host", hostNetwork=True)
    space.add_pod("typo", {"exit-afer": "1s"})
    space.add_pod("image", containers=[{"name": "web", "image": "web:"}])
    outside = {"name": "outside", "annotations": {"conclave/ready": "false"}}
    spec = workload("outside", replicas=0)
    space.client.create(f"{space.apps}/deployments", "outside", metadata=outside, spec=spec)
    service = {"selector": {"app": "host"}, "ports": [{"port": 80}]}
    space.client.create(f"{space.core}/services", "host", spec=service)

    assert (
        "terminated" in space.await_phase("side", "Succeeded")["initContainerStatuses"][0]["state"]
    )
    assert space.await_phase("late", "Failed")["reason"] == "DeadlineExceeded"
    space.await_warning("typo", "did you mean conclave/exit-after?")
    space.await_warning("outside", "move it to the pod template's annotations")
    space.await_warning("image", "is not a valid image name")
    space.await_warning("needs", 'secret "later" not found')
    space.until(lambda: "waiting" in space.container("needs")["state"])
    assert space.status("needs")["phase"] == "Pending"
    space.client.create(f"{space.core}/secrets", "later")
    space.await_phase("needs", "Running")
    host = space.await_phase("host", "Running")
    assert host["podIP"] == host["hostIP"]
    assert ip_address(host["podIP"]) in NODE_POOL
    slices = f"/apis/discovery.k8s.io/v1/namespaces/{space.name}/endpointslices"
    space.until(lambda: host["podIP"] in space.client.text(slices)[1])


@pytest.mark.long
def test_job_fails_by_its_exit_code_and_replaces_a_deleted_pod(space):
    jobs = f"{space.batch}/jobs"
    bad = template({"exit-after": "0", "exit-code": "3"}, restartPolicy="Never")
    long = template({"exit-after": "1h"}, app="long", restartPolicy="Never")
    space.client.create(jobs, "bad", spec={"template": bad, "backoffLimit": 0})
    space.client.create(jobs, "long", spec={"template": long})
    space.until(lambda: conditions(space.client.get(f"{jobs}/bad")).get("Failed") == "True")
    space.until(lambda: space.places())
    running = f"{space.core}/pods?labelSelector=app=long"
    (first,) = space.client.names(running)

    space.client.delete(f"{space.core}/pods/{first}")

    space.until(lambda: space.client.names(running) not in ([], [first]))
    space.until(lambda: space.client.get(f"{jobs}/long")["status"].get("failed"))
    status = space.client.get(f"{jobs}/long")["status"]
    assert (status["failed"], status.get("succeeded", 0)) == (1, 0)


@pytest.mark.long
def test_status_that_is_set_by_hand_stays_and_ends_no_node(space, cluster):
    client, crashing = space.client, {"waiting": {"reason": "CrashLoopBackOff"}}
    for name in ("crashes", "unready"):
        space.add_pod(name, nodeName="fake-1")
        space.await_phase(name, "Running")
    container = space.container("crashes") | {"state": crashing, "ready": False, "started": False}

    client.patch(f"{space.core}/pods/unready/status", status={"conditions": [NOT_READY]})
    client.patch(f"{space.core}/pods/crashes/status", status={"containerStatuses": [container]})
    client.patch(f"{NODES}/fake-1/status", status={"conditions": [NOT_READY | {"status": "True"}]})

    space.await_warning("crashes", "stays in CrashLoopBackOff")
    space.until(lambda: len(conditions(client.get(f"{NODES}/fake-1"))) == 4)
    assert space.container("crashes")["state"] == crashing
    assert conditions({"status": space.status("unready")}) == {"Ready": "False"}
    client.delete(f"{space.core}/pods/crashes")
    space.until(lambda: len(space.pods()) == 1)
    assert [each["restarts"] for each in cluster.status()["services"]] == [0] * 4


@pytest.mark.long
def test_crash_loop_readiness_and_eviction_by_command(space):
    def order(*options):
        space.plane.run("pod", "-n", space.name, "one", *options)

    space.add_pod("one")
    space.await_phase("one", "Running")

    order("--fail")
    space.until(lambda: space.container("one")["restartCount"] == 1)
    order("--not-ready")
    space.until(lambda: space.container("one")["ready"] is False)
    order("--heal", "--crash-loop")
    space.await_warning("one", "Back-off restarting")
    order("--heal")
    space.until(lambda: space.container("one")["ready"])
    order("--evict")
    assert space.await_phase("one", "Failed")["reason"] == "Evicted"


def test_requests_to_pods_are_answered_by_conclave(space):
    pods = f"{space.core}/pods"
    space.add_pod("talks", {"logs": "one\ntwo"})
    space.add_pod("silent")
    space.until(lambda: len(space.places()) == 2)

    assert space.client.text(f"{pods}/talks/log?tailLines=1") == (200, "two\n")
    assert space.client.text(f"{pods}/silent/log") == (200, "")
    status, text = space.client.text(f"{pods}/silent:80/proxy/")
    assert status >= 400
    assert "fake nodes run no containers" in text
    assert "198.18." not in text


def test_services_have_more_than_one_block_of_addresses(space):
    spec = {"clusterIP": "10.0.255.254", "ports": [{"port": 80}]}

    made = space.client.create(f"{space.core}/services", "last", spec=spec)

    assert made["spec"]["clusterIPs"] == ["10.0.255.254"]


def test_claim_with_the_old_annotation_binds_and_expands(space):
    claims, old = f"{space.core}/persistentvolumeclaims", "volume.beta.kubernetes.io/storage-class"
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    metadata = {"name": "data", "annotations": {old: "standard"}}
    space.client.create(claims, "data", metadata=metadata, spec=spec)
    space.until(lambda: space.client.get(f"{claims}/data")["status"]["phase"] == "Bound")

    claim = space.client.patch(
        f"{claims}/data", spec={"resources": {"requests": {"storage": "2Gi"}}}
    )

    larger = {"storage": "2Gi"}
    space.until(lambda: space.client.get(f"{claims}/data")["status"]["capacity"] == larger)
    volume = space.client.get(f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")
    assert volume["spec"]["capacity"] == larger


@pytest.mark.long
def test_aggregated_api_of_a_fake_pod_is_named_and_blocks_no_namespace(space):
    client, name = space.client, "v1.gauges.example.com"
    apis, events = (
        "/apis/apiregistration.k8s.io/v1/apiservices",
        "/api/v1/namespaces/default/events",
    )
    space.add_pod("web")
    ports = [{"port": 443}]
    client.create(
        f"{space.core}/services", "web", spec={"selector": {"app": "web"}, "ports": ports}
    )
    spec = {"group": "gauges.example.com", "version": "v1", "insecureSkipTLSVerify": True}
    spec |= {"service": {"namespace": space.name, "name": "web"}}
    client.create(apis, name, spec=spec | {"groupPriorityMinimum": 1, "versionPriority": 1})
    try:
        space.until(lambda: any(name in each["message"] for each in client.get(events)["items"]))
        client.create("/api/v1/namespaces", "short")
        client.create("/api/v1/namespaces/short/configmaps", "within")

        client.delete("/api/v1/namespaces/short")

        space.until(lambda: "short" not in client.names("/api/v1/namespaces"))
    finally:
        client.delete(f"{apis}/{name}")
    assert client.names("/api/v1/namespaces/short/configmaps") == []


class AggregatedApi(BaseHTTPRequestHandler):
    """Tells the user and the name in the client's certificate."""

    def do_GET(self):
        ((subject,),) = self.connection.getpeercert()["subject"]
        seen = {"user": self.headers["X-Remote-User"], "proxy": subject[1]}
        self.send_response(200 if self.path.startswith("/apis/example.com/") else 404)
        self.end_headers()
        self.wfile.write(json.dumps({"kind": "APIResourceList", "resources": [], **seen}).encode())

    def log_message(self, *_):
        pass


@pytest.mark.long
def test_aggregated_api_can_trust_the_api_server(space):
    client, folder = space.client, space.plane.folder
    told = client.get(
        "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication"
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "server.crt", folder / "server.key")
    tls.load_verify_locations(cadata=told["data"]["requestheader-client-ca-file"])
    tls.verify_mode = ssl.CERT_REQUIRED
    apis, path = "/apis/apiregistration.k8s.io/v1/apiservices", "/apis/example.com/v1/things"
    with ThreadingHTTPServer(("127.0.0.1", 0), AggregatedApi) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        here = {"type": "ExternalName", "externalName": "localhost"}
        client.create(f"{space.core}/services", "api", spec=here)
        service = {"namespace": space.name, "name": "api", "port": server.server_port}
        spec = {"group": "example.com", "version": "v1", "service": service}
        spec |= {"insecureSkipTLSVerify": True, "groupPriorityMinimum": 1, "versionPriority": 1}
        client.create(apis, "v1.example.com", spec=spec)
        try:
            space.until(lambda: client.text(path)[0] == 200)
            seen = client.get(path)
        finally:
            client.delete(f"{apis}/v1.example.com")
            server.shutdown()

    assert seen["user"] == "admin"
    assert [seen["proxy"]] == json.loads(told["data"]["requestheader-allowed-names"])

"""A local program stands in for an image: it decides its pod's status, and has the pods' network.

All commands run without root.
"""

import os
import subprocess
import sys
from itertools import count
from pathlib import Path

import psutil
import pytest
import yaml

from conclave.tools.kube.stand_in.namespaces import refusal
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH
from tests.support.polling import until

pytestmark = [NEEDS_ALL, pytest.mark.skipif(bool(refusal()), reason="needs user namespaces")]

AS_USER = ("unshare", "--map-user=1000", "--map-group=1000")
APP = Path(__file__).parents[2] / "support" / "pod_program.py"
IMAGE = f"--image=app={sys.executable} {APP}"
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
WEB = {"name": "web", "containerPort": 8080}
FUNCTIONS = """
set -e
get() { curl -sS --max-time 20 "$@" 2>&1 || true; echo; }
await() { timeout 120 sh -c "until $1; do sleep .2; done" >&2; }
field() { kubectl get pod $1 -o jsonpath="{$2}"; }
"""
NUMBERS = count()


def pod(name, *words, image="app:1", restart="Always", **container):
    spec = {"name": "main", "image": image, "args": list(words), **container}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"containers": [spec], "restartPolicy": restart},
    }


def stateful_set(name, replicas=1, **container):
    mounts = [{"name": "data", "mountPath": "/var/lib/app"}]
    template = pod(name, volumeMounts=mounts, ports=[WEB], **container)
    spec = {
        "replicas": replicas,
        "serviceName": name,
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": template["spec"]},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": CLAIM}],
    }
    return template | {"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": spec}


def service(name, app, **spec):
    ports = [{"name": "web", "port": 80, "targetPort": "web"}]
    spec = {"selector": {"app": app}, "ports": ports, **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def programs():
    found = psutil.process_iter(["cmdline"])
    return [it for it in found if str(APP) in (it.info["cmdline"] or ())[1:2]]


@pytest.fixture(scope="module")
def home(clusters, tmp_path_factory):
    found = ConclaveHome(tmp_path_factory.mktemp("home"))
    found.environment |= {"PATH": SEARCH_PATH, "HOME": str(found.directory)}
    try:
        for words in (("up", "1"), ("kube", "up", "--fake-nodes", "1")):
            subprocess.run([*AS_USER, *found.command(*words)], env=found.environment, check=True)
        yield found
    finally:
        found.close()


@pytest.fixture
def run(home, tmp_path):
    """Runs a script beside these objects, in the pods' network, and returns its lines."""

    def run(script, *objects, options=(IMAGE,)):
        (tmp_path / "m.yaml").write_text(yaml.safe_dump_all(objects))
        words = "run", "-c", "default", "--install=m.yaml", *options, "sh", "-c", FUNCTIONS + script
        result = subprocess.run(
            [*AS_USER, *home.command(*words)],
            env=home.environment,
            cwd=tmp_path,
            capture_output=True,
            text=True,
        )
        assert result.returncode == 0, result.stdout + result.stderr
        return [line for line in result.stdout.splitlines() if line]

    yield run
    home.done("kube", "kubectl", "delete", "statefulsets,pods", "--all", "--force", "--wait=false")
    assert not programs()


def test_pods_and_the_command_reach_each_other_by_every_kind_of_address(run):
    objects = (
        stateful_set("db", 2),
        service("db", "db", clusterIP="None"),
        service("front", "db"),
        pod("fake", image="other", ports=[WEB]),
        service("none", "fake"),
    )
    script = """
    kubectl wait --for=jsonpath='{.status.readyReplicas}'=2 statefulset/db --timeout=2m >&2
    get $(field db-1 .status.podIP):8080/name
    get db-1.db:8080/name
    get db-0.db.default.svc.cluster.local:8080/name
    get front/name
    get $(kubectl get service front -o jsonpath='{.spec.clusterIP}')/name
    get front/get/db-1.db:8080/name
    get front/get/front/name
    get front/big | wc -c
    kubectl get --raw /api/v1/namespaces/default/pods/db-1:8080/proxy/name; echo
    getent hosts db | wc -l
    getent hosts $(field db-1 .status.podIP) | grep -o 'db-1[.].*'
    for address in none front:81 db-0.db:81 $(field fake .status.podIP) missing; do
        curl -s --max-time 20 $address || echo $?
    done
    """

    lines = run(script, *objects)

    assert lines[:7] == ["db-1", "db-1", "db-0", "db-0", "db-0", "db-1", "db-0"]
    assert lines[7:10] == ["5000001", "db-1", "2"]
    assert lines[10].startswith("db-1.")
    assert lines[11:] == ["7", "7", "7", "7", "6"]  # cannot connect, and cannot resolve


def test_program_cannot_reach_the_ports_of_this_machine(run):
    script = """
    kubectl wait --for=condition=Ready pod/alone --timeout=2m >&2
    get $(field alone .status.podIP):8080/get/${ETCDCTL_ENDPOINTS%%,*}/version
    get $(field alone .status.podIP):8080/variable/ETCDCTL_ENDPOINTS
    """

    refused, variable = run(script, pod("alone", ports=[WEB]))

    assert "Connection refused" in refused
    assert variable == "None"


def test_program_writes_only_to_its_own_files(run, tmp_path, home):
    name = f"conclave-test-{next(NUMBERS)}"
    private = [f"/var/lib/{name}", f"/tmp/{name}", f"/{name}", f"/etc/{name}", name]
    real = [f"{APP.parent}/{name}", f"{sys.prefix}/{name}"]
    script = f"""
    kubectl wait --for=condition=Ready pod/writer --timeout=2m >&2
    for path in {" ".join(private + real)}; do
        get $(field writer .status.podIP):8080/append/$path
    done
    """

    lines = run(script, pod("writer", ports=[WEB]))

    assert lines[: len(private)] == len(private) * ["1"]
    assert ["Read-only" in each for each in lines[len(private) :]] == [True, True]
    assert not [each for each in private + real if (tmp_path / each).exists()]


@pytest.mark.long
def test_script_runs_as_in_a_container(run, tmp_path):
    (tmp_path / "start.sh").write_text(
        "echo first; echo second > /dev/stderr; echo hidden > /dev/null\n"
        "stat -c %a /dev\n"
        f"kill -0 {os.getpid()} 2>/dev/null || echo alone\n"
    )
    script = """
    kubectl wait --for=jsonpath='{.status.phase}'=Succeeded pod/started --timeout=2m >&2
    kubectl logs started
    """

    lines = run(script, pod("started", restart="Never"), options=["--image=app=sh start.sh"])

    assert lines == ["first", "second", "755", "alone"]


@pytest.mark.long
def test_claim_outlives_the_pod_and_other_files_do_not(run):
    script = """
    for round in 1 2; do
        await 'curl -s kept-0.kept:8080/name'
        get kept-0.kept:8080/append//var/lib/app/file
        get kept-0.kept:8080/append//var/lib/other
        kubectl delete pod kept-0 >&2
    done
    """

    lines = run(script, stateful_set("kept"), service("kept", "kept", clusterIP="None"))

    assert lines == ["1", "1", "2", "1"]


@pytest.mark.long
def test_exits_decide_the_status_and_the_manifests_command_never_runs(run):
    objects = (
        pod("fails", "exit", "3", restart="Never"),
        pod("succeeds", "exit", "$(CODE)", restart="Never", env=[{"name": "CODE", "value": "0"}]),
        pod("script", command=["sh", "-c", "exit 9"], restart="Never", ports=[WEB]),
        pod("loops", "exit", "4"),
    )
    script = """
    await 'kubectl get pod loops | grep CrashLoopBackOff'
    for name in fails succeeds script; do
        field $name '.status.phase} {.status.containerStatuses[0].state.terminated.exitCode'; echo
    done
    kubectl logs --previous loops | grep -v conclave:
    """

    lines = run(script, *objects)

    assert lines == ["Failed 3", "Succeeded 0", "Running ", "started with ['exit', '4']"]


@pytest.mark.long
def test_probes_decide_readiness_and_restarts(run):
    often = {"periodSeconds": 1, "failureThreshold": 1}
    probes = {
        "readinessProbe": {"httpGet": {"port": "web", "path": "/unless/unready"}, **often},
        "livenessProbe": {"httpGet": {"port": "web", "path": "/unless/dead"}, **often},
        "startupProbe": {"tcpSocket": {"port": "web"}},
    }
    script = """
    kubectl wait --for=condition=Ready pod/probed --timeout=2m >&2
    address=$(field probed .status.podIP):8080
    get $address/append/unready >&2
    kubectl wait --for=condition=Ready=false pod/probed --timeout=2m >&2
    await '! curl -s probed/name'
    get $address/append/dead >&2
    kubectl wait --for=condition=Ready pod/probed --timeout=2m >&2
    field probed '.status.containerStatuses[0].restartCount'; echo
    kubectl logs --previous probed | grep probe
    """

    lines = run(script, pod("probed", ports=[WEB], **probes), service("probed", "probed"))

    assert lines == [
        "1",
        "conclave: the readiness probe gets status 500",
        "conclave: the liveness probe gets status 500, so the program is stopped",
    ]


@pytest.mark.long
@pytest.mark.parametrize(("word", "code"), [("graceful", "5"), ("stubborn", "137")])
def test_deletion_sends_sigterm_and_then_sigkill(run, word, code):
    held = pod(word, word, ports=[WEB])
    held["metadata"]["finalizers"] = ["example.com/test"]
    script = f"""
    kubectl wait --for=condition=Ready pod/{word} --timeout=2m >&2
    kubectl logs --follow {word} > log &
    await 'grep started log'
    kubectl delete pod {word} --grace-period=2 --wait=false >&2
    kubectl wait --for=jsonpath='{{.status.phase}}'=Failed pod/{word} --timeout=2m >&2
    field {word} '.status.containerStatuses[0].state.terminated.exitCode'; echo
    wait; tail -1 log
    kubectl patch pod {word} -p '{{"metadata":{{"finalizers":null}}}}' --type merge >&2
    """

    assert run(script, held) == [code, "SIGTERM"]


@pytest.mark.long
def test_members_of_conclave_etcd_form_a_cluster(run):
    members = ",".join(f"etcd-{each}=http://etcd-{each}.etcd:2380" for each in range(2))
    words = [
        *("--name=$(NAME)", "--data-dir=/var/lib/app/data", f"--initial-cluster={members}"),
        *("--listen-peer-urls=http://0.0.0.0:2380", "--listen-client-urls=http://0.0.0.0:2379"),
        "--initial-advertise-peer-urls=http://$(NAME).etcd:2380",
        "--advertise-client-urls=http://$(NAME).etcd:2379",
    ]
    name = {"name": "NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
    objects = (
        stateful_set("etcd", 2, image="quay.io/coreos/etcd:v3.6.0", args=words, env=[name]),
        service("etcd", "etcd", clusterIP="None", publishNotReadyAddresses=True),
    )
    script = """
    echo '{"key":"YQ=="}' > key
    await 'curl -sf etcd-0.etcd:2379/v3/kv/put -d @key'
    get etcd-1.etcd:2379/v3/kv/range -d @key
    """

    (response,) = run(script, *objects, options=["--image=*/etcd:*=conclave-etcd"])

    assert '"count":"1"' in response


@pytest.mark.long
def test_drill_pauses_and_kills_a_program_with_its_node(home, tmp_path):
    (tmp_path / "m.yaml").write_text(yaml.safe_dump(pod("drilled", ports=[WEB])))
    name = "kubectl get --raw /api/v1/namespaces/default/pods/drilled:8080/proxy/name"
    restarts = "kubectl get pod drilled -o jsonpath='{.status.containerStatuses[0].restartCount}'"
    steps = [
        {"expect": {"command": f"{name} | grep drilled", "timeout": "2m"}},
        {"pause": "fake-1"},
        {"exec": f"! timeout 1 {name}"},
        {"resume": "fake-1"},
        {"expect": f"{name} && {restarts} | grep 0"},
        {"kill": "fake-1"},
        {"start": "fake-1"},
        {"expect": {"command": f"{restarts} | grep 1 && {name}", "timeout": "2m"}},
        {"exec": "kubectl delete pod drilled"},
    ]
    plane = {"install": ["m.yaml"], "images": {"*/app:*": f"{sys.executable} {APP}"}}
    (tmp_path / "d.yaml").write_text(yaml.safe_dump({"kubernetes": plane, "steps": steps}))

    words = home.command("drill", "run", "d.yaml")
    result = subprocess.run(
        [*AS_USER, *words], env=home.environment, cwd=tmp_path, capture_output=True, text=True
    )

    assert result.returncode == 0, result.stdout + result.stderr
    assert not programs()


def test_programs_do_not_outlive_a_killed_command(home, run, tmp_path):
    (tmp_path / "m.yaml").write_text(yaml.safe_dump(pod("orphan", ports=[WEB])))
    words = "run", "-c", "default", "--install=m.yaml", IMAGE, "sleep", "600"
    with subprocess.Popen(
        [*AS_USER, *home.command(*words)], env=home.environment, cwd=tmp_path
    ) as it:
        try:
            until(programs, "the program")
        finally:
            it.kill()

    until(lambda: not programs(), "the end of the program")


@pytest.mark.long
def test_missing_program_is_named_before_anything_starts(home):
    result = home("run", "--image", "app=no-such-program", "true")

    assert result.returncode == 2
    assert "image app: command not found: 'no-such-program'" in result.stderr

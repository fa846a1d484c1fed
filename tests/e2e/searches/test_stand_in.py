"""An operator runs from its own manifests: in `conclave run`, in a drill, and in a search."""

import json
import shutil
import subprocess
from pathlib import Path

import psutil
import pytest
import yaml

from conclave.tools.kube.stand_in.namespaces import refusal
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH
from tests.support.guide import IN_OWN_NETWORK

pytestmark = [
    NEEDS_ALL,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(refusal()), reason="needs user namespaces"),
]

SHOP = Path(__file__).parents[2] / "support" / "explored" / "shop"
OPERATOR = {"run": "bin/manager", "deployment": "shop-controller-manager"}
CREATE = "kubectl apply -f config/samples/shelf.yaml"
IS_CONVERTED = "kubectl get shelves.v1beta1.shop.example.com -o yaml | grep 'boards: 1'"
IS_REFUSED = (
    """kubectl patch shelf mine --type merge -p '{"spec":{"size":2}}' 2>&1 | grep 'be odd'"""
)
CRASH = "crash at operator create secrets/default/mine"
AS_USER = ("unshare", "--map-user=1000", "--map-group=1000")
NO_NAMESPACES = (
    *IN_OWN_NETWORK,
    *("sh", "-c"),
    *('echo 0 > /proc/sys/user/max_user_namespaces && exec "$@"', "sh"),
)
BROKEN_WEBHOOK = """
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: broken}
webhooks:
  - name: broken.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Ignore
    clientConfig: {service: {namespace: default, name: missing}}
    rules: [{apiGroups: ["*"], apiVersions: [v1], resources: [shelves], operations: [CREATE]}]
"""
AGGREGATED_API = """
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.stock.example.com}
spec:
  group: stock.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {namespace: shop-system, name: shop-webhook}
"""
POD = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: look, namespace: mine}
spec:
  selector: {matchLabels: {app: look}}
  template:
    metadata: {labels: {app: look}}
    spec:
      initContainers: [{name: first, image: a, command: [touch, HOME/shop/ran]}]
      containers:
        - name: main
          image: a
          args: [--password=$(PASSWORD), "; touch ran"]
          resources: {limits: {memory: 1Gi}}
          envFrom: [{prefix: MY_, configMapRef: {name: settings}}]
          env:
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1Mi}}}
            - {name: PATH, value: /app}
          volumeMounts:
            - {name: settings, mountPath: /etc/look}
            - {name: settings, mountPath: /look.txt, subPath: color}
            - {name: late, mountPath: /etc/look/late}
            - {name: host, mountPath: HOME/host}
            - {name: scratch, mountPath: /tmp}
      volumes:
        - {name: settings, configMap: {name: settings}}
        - {name: late, secret: {secretName: late, optional: true}}
        - {name: host, hostPath: {path: HOME/host}}
        - {name: scratch, emptyDir: {}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings, namespace: mine}, data: {color: red}}
---
{apiVersion: v1, kind: Secret, metadata: {name: login, namespace: mine}, stringData: {password: pw}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: look, namespace: mine}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: mine}]
"""
NO_TOKEN = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: bare}
spec:
  selector: {matchLabels: {app: bare}}
  template:
    metadata: {labels: {app: bare}}
    spec: {automountServiceAccountToken: false, containers: [{name: main, image: a}]}
"""
LOOK = """
echo "$1|$2|$MY_color|$POD|$MEMORY|$(cat /etc/look/color)"
touch ../host/written
touch /etc/look/new && echo writable
kubectl patch configmap settings -p '{"data":{"color":"blue"}}' >&2
kubectl create secret generic late --from-literal key=new >&2
(cd /etc/look; timeout 60 sh -c 'until grep -q blue color && [ -e late/key ]; do sleep .1; done')
echo $(cat /etc/look/color) $(cat /look.txt) $(cat /etc/look/late/key)
kubectl get nodes
exit 7
"""


@pytest.fixture(scope="module")
def home(clusters, tmp_path_factory):
    found = ConclaveHome(tmp_path_factory.mktemp("home"))
    found.environment |= {"PATH": SEARCH_PATH, "HOME": str(found.directory)}
    shutil.copytree(SHOP, found.directory / "shop")
    yield found
    found.close()


@pytest.fixture(scope="module")
def plane(home):
    assert run(home, "up", "1").returncode == 0
    assert run(home, "kube", "up", "--fake-nodes", "1").returncode == 0


@pytest.fixture(scope="module")
def scenario(home):
    result = run(home, "kube", "scenario")
    assert "assumed: Shelf mine changes spec.size to 3" in result.stdout, result.stderr
    assert "end with their stand-in" not in result.stdout
    return yaml.safe_load((home.directory / "shop" / "scenario.yaml").read_text())


def run(home, *arguments, within=(), file=None):
    if file is not None:
        (home.directory / "shop" / "file.yaml").write_text(yaml.safe_dump(file))
    return subprocess.run(
        [*within, *home.command(*arguments)],
        env=home.environment,
        cwd=home.directory / "shop",
        capture_output=True,
        text=True,
    )


def test_written_scenario_has_a_change_that_the_webhook_allows(scenario):
    assert scenario["services"] == {"operator": OPERATOR}
    assert [each["exec"] for each in scenario["steps"]] == [
        CREATE,
        """kubectl patch -f config/samples/shelf.yaml --type merge -p '{"spec":{"size":3}}'""",
        "kubectl delete -f config/samples/shelf.yaml --ignore-not-found",
        CREATE,
    ]


def test_scenario_is_never_overwritten(home, scenario):
    result = run(home, "kube", "scenario")

    assert result.returncode == 2
    assert "scenario.yaml already exists" in result.stderr


@pytest.mark.long
def test_search_finds_the_permission_that_only_a_recovery_needs(home, scenario):
    (home.directory / "shop" / "broken.yaml").write_text(BROKEN_WEBHOOK)
    plane = {"install": ["config/default", "broken.yaml"]}
    file = scenario | {"kubernetes": plane, "steps": scenario["steps"][:1], "recovery": "2s"}

    result = run(home, "explore", "file.yaml", "-v", "--only", CRASH, file=file)

    assert result.returncode == 11, result.stdout + result.stderr
    assert (
        '\n  ServiceAccount shop-system/shop lacks the rule {apiGroups: [""], resources: [secrets],'
        " verbs: [get]} in namespace default"
    ) in result.stdout
    assert "ServiceMonitor shop is skipped" in result.stdout
    assert "the webhook broken.example.com fails without a fault" in result.stdout


@pytest.mark.long
def test_search_passes_with_that_permission_in_two_jobs(home, scenario):
    fixed = {"install": ["config/default", "permission.yaml"]}
    file = scenario | {"kubernetes": fixed, "steps": scenario["steps"][:2], "jobs": 2}
    own_pod = "reject at operator get pods/shop-system/shop-controller-manager-local-1"
    race = "race at operator event shelves/default/mine"
    only = [f"--only={each}" for each in (CRASH, own_pod, race, "down at operator step 2")]

    result = run(home, "explore", "file.yaml", "--json", *only, file=file)

    report = json.loads(result.stdout)
    assert [each["outcome"] for each in report["runs"]] == 4 * ["passed"], report
    assert "refused a step until its webhook was back" in str(report["notes"])
    assert "also if the controller is down during both steps" in str(report["notes"])
    assert not [each for each in report["notes"] if "one job" in each]


def test_program_gets_its_pod_without_root_and_without_touching_the_machine(home, plane):
    here = home.directory / "shop"
    (here / "pod.yaml").write_text(POD.replace("HOME", str(home.directory)))
    (home.directory / "host").mkdir()
    options = "-c", "default", "--trace", "--install", "pod.yaml", "--deployment", "look"

    result = run(home, "run", *options, "--", "sh", "-c", LOOK, "sh", within=AS_USER)

    assert result.stdout.splitlines() == [
        "--password=pw|; touch ran|red|look-local-1|1024|red",
        "blue red new",
    ], result.stderr
    assert result.returncode == 7
    assert "resources: [nodes], verbs: [list]} in a ClusterRole" in result.stderr
    traces = here / "ran", home.directory / "host/written", Path("/etc/look"), Path("/look.txt")
    assert not [each for each in traces if each.exists()]


@pytest.fixture
def in_bare_pod(home, plane):
    file = home.directory / "bare.yaml"
    file.write_text(NO_TOKEN)
    return "run", "-c", "default", "--install", str(file), "--deployment", "bare", "--", "sh", "-c"


def test_pod_that_mounts_no_token_cannot_authenticate(home, in_bare_pod):
    script = "ls /var/run/secrets/kubernetes.io/serviceaccount; kubectl get --raw /api"

    result = run(home, *in_bare_pod, script)

    assert (result.returncode, result.stdout) == (1, "")
    assert "automountServiceAccountToken is false" in result.stderr
    assert "You must be logged in" in result.stderr


def test_program_does_not_outlive_a_killed_conclave_run(home, in_bare_pod):
    command = home.command(*in_bare_pod, "sleep 120 & echo $!; wait")
    with subprocess.Popen(command, env=home.environment, stdout=subprocess.PIPE) as process:
        child = psutil.Process(int(process.stdout.readline()))

        process.kill()

    assert psutil.wait_procs([child], 30) == ([child], [])


def drill_with(service, *steps):
    return {
        "kubernetes": {"install": ["config/default"]},
        "workload": {"rate": "20/s", "timeout": "30s"},
        "steady": {"for": "200ms", "operations_min": "1/s", "patience": "120s"},
        "services": {"operator": OPERATOR | service},
        "steps": list(steps),
    }


@pytest.mark.long
def test_second_replica_takes_the_webhooks_over_in_a_drill(home, plane):
    probe = {"http": "http://127.0.0.1:{port}/readyz", "timeout": "10s"}
    steps = {"exec": CREATE}, {"kill": "operator-1"}, {"exec": IS_REFUSED}, {"exec": IS_CONVERTED}
    file = drill_with({"replicas": 2, "probe": probe}, *steps)

    result = run(home, "drill", "run", "file.yaml", file=file)

    assert result.returncode == 0, result.stdout + result.stderr
    assert home.done("kube", "kubectl", "get", "validatingwebhookconfigurations") == ""


@pytest.mark.long
def test_webhooks_and_aggregated_apis_work_without_user_namespaces(home):
    (home.directory / "shop" / "api.yaml").write_text(AGGREGATED_API)
    service = {"run": "bin/manager --only-webhooks"}
    steps = "kubectl get --raw /apis/stock.example.com/v1", CREATE, IS_REFUSED
    file = drill_with(service, *({"exec": each} for each in steps)) | {"cluster": {"nodes": 1}}
    file["steps"].insert(0, {"pause": {"nodes": "n1", "for": "100ms"}})
    file["kubernetes"]["install"].append("api.yaml")

    result = run(home, "drill", "run", "file.yaml", file=file, within=NO_NAMESPACES)

    assert result.returncode == 0, result.stdout + result.stderr
    assert "user namespaces are not allowed here (a limit in /proc/sys/user" in result.stderr


def test_doctor_says_whether_user_namespaces_are_allowed(home):
    assert "user namespaces are allowed" in run(home, "doctor").stdout
    assert "user namespaces are not allowed" in run(home, "doctor", within=NO_NAMESPACES).stdout

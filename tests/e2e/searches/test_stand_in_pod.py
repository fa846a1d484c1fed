"""A stand-in does what its pod would do, or says what it does not. It never harms the machine."""

import http.server
import signal
import subprocess
import sys
import tempfile
import threading
from itertools import count
from pathlib import Path

import pytest
import yaml

from conclave.tools.kube.stand_in.namespaces import refusal
from tests.support.conclave_process import ConclaveHome
from tests.support.control_plane import NEEDS_ALL, SEARCH_PATH

pytestmark = [NEEDS_ALL, pytest.mark.skipif(bool(refusal()), reason="needs user namespaces")]

AS_USER = ("unshare", "--map-user=1000", "--map-group=1000")
NO_NAMESPACES = (
    *("unshare", "--map-root-user", "sh", "-c"),
    *('echo 0 > /proc/sys/user/max_user_namespaces && exec "$@"', "sh"),
)
ADMIN = {
    "apiVersion": "rbac.authorization.k8s.io/v1",
    "kind": "RoleBinding",
    "metadata": {"name": "admin"},
    "roleRef": {
        "apiGroup": "rbac.authorization.k8s.io",
        "kind": "ClusterRole",
        "name": "cluster-admin",
    },
    "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": "default"}],
}
SETTINGS = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "settings"},
    "data": {"color": "red", "size": "3"},
}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
EMPTY = {"emptyDir": {}}
FILES = {"configMap": {"name": "settings"}}
NUMBERS = count()


def workload(volumes=None, kind="Deployment", pod=None, **container):
    """Return a workload with a new name. `volumes` has each path with its source."""
    name, paths = f"op{next(NUMBERS)}", dict(enumerate(volumes or {}))
    mounts = [{"name": f"v{number}", "mountPath": str(path)} for number, path in paths.items()]
    spec = {
        "containers": [{"name": "main", "image": "op", "volumeMounts": mounts, **container}],
        "volumes": [{"name": f"v{number}", **volumes[path]} for number, path in paths.items()],
    }
    template = {"metadata": {"labels": {"app": name}}, "spec": spec | (pod or {})}
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": {"app": name}}, "template": template},
    }


class Project:
    """A directory below /tmp, with the user's file `cache/keep`."""

    def __init__(self, home, directory):
        self.home, self.directory = home, directory
        self.kept = directory / "cache" / "keep"
        self.kept.parent.mkdir(parents=True)
        self.kept.write_text("mine")

    def write(self, name, *documents):
        (self.directory / name).write_text(yaml.safe_dump_all(documents))

    def conclave(self, *arguments, within=AS_USER, env=None):
        return subprocess.run(
            [*within, *self.home.command(*arguments)],
            env=self.home.environment | (env or {}),
            cwd=self.directory,
            capture_output=True,
            text=True,
        )

    def run(self, owner, script, *options, objects=(), **how):
        """Run a shell script in the place of a workload's container."""
        self.write("m.yaml", owner, ADMIN, SETTINGS, *objects)
        (self.directory / "op.sh").write_text(script)
        pod = "--install", "m.yaml", "--deployment", owner["metadata"]["name"]
        return self.conclave("run", "-c", "default", *pod, *options, "--", "sh", "op.sh", **how)


@pytest.fixture(scope="module")
def home(clusters, tmp_path_factory):
    found = ConclaveHome(tmp_path_factory.mktemp("home"))
    found.environment |= {"PATH": SEARCH_PATH, "HOME": str(found.directory)}
    try:
        found.done("up", "1")
        found.done("kube", "up", "--fake-nodes", "2")
        yield found
    finally:
        found.close()


@pytest.fixture
def project(home):
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        yield Project(home, Path(directory, "project"))


@pytest.mark.first_in_ci
@pytest.mark.parametrize("others", [{}, {"/tmp": EMPTY}])
def test_volume_in_the_project_hides_the_users_files(project, others):
    cache = project.kept.parent
    owner = workload({cache: {"hostPath": {"path": "/var/cache/op"}}, **others})

    result = project.run(owner, f"rm -f {cache}/* cache/*; touch cache/new; ls {cache}")

    assert result.stdout == "new\n", result.stderr
    assert list(cache.iterdir()) == [project.kept]
    assert f"an empty directory replaces the hostPath volume at {cache}" in result.stderr


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "source", "within", "reason"),
    [
        (".", EMPTY, AS_USER, "it would hide the working directory"),
        ("cache", FILES, AS_USER, "its files would replace those of your project"),
        ("cache", EMPTY, NO_NAMESPACES, "that needs user namespaces"),
    ],
)
def test_volume_that_cannot_be_mounted_prevents_the_start(project, path, source, within, reason):
    path = (project.directory / path).resolve()

    result = project.run(workload({path: source}), "rm cache/keep", within=within)

    assert result.returncode == 2
    assert f"the volume v0 cannot be mounted at {path}: {reason}" in result.stderr
    assert "--unmounted" in result.stderr
    assert "replaces the" not in result.stderr
    assert project.kept.exists()


def test_user_can_choose_the_real_directory(project):
    owner = workload({project.directory: EMPTY})

    result = project.run(owner, "cat cache/keep", "--unmounted", str(project.directory))

    assert result.stdout == "mine"
    assert f"the volume at {project.directory} is not mounted" in result.stderr


def test_volume_at_tmp_is_not_the_machines(project):
    with tempfile.NamedTemporaryFile(dir="/tmp") as other:
        script = f"ls {other.name}; rm {project.kept}; touch /tmp/new written && kubectl get cm >&2"

        result = project.run(workload({"/tmp": EMPTY}), script)

    assert (result.returncode, result.stdout) == (0, ""), result.stderr
    assert project.kept.exists()
    assert (project.directory / "written").exists()


@pytest.mark.first_in_ci
@pytest.mark.parametrize("within", [AS_USER, NO_NAMESPACES])
@pytest.mark.parametrize("is_project", [False, True])
def test_home_of_the_manifest_is_not_a_real_directory(project, within, is_project):
    path = project.directory if is_project else Path("/home/op")
    variables = {"HOME": str(path), "CACHE": "$(HOME)/cache"}
    env = [{"name": name, "value": value} for name, value in variables.items()]
    script = 'rm -rf "$HOME/cache" "$CACHE" "${XDG_CACHE_HOME:-none}"; cat ~/.config/op/color'
    shell = {"HOME": str(project.directory), "XDG_CACHE_HOME": str(project.kept.parent)}
    owner = workload({path / ".config/op": FILES}, env=env)

    result = project.run(owner, script, within=within, env=shell)

    assert result.stdout == "red", result.stderr
    assert project.kept.exists()


@pytest.mark.long
def test_proxy_of_the_shell_is_out_of_reach(project):
    requests = []

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            requests.append(self.path)
            self.send_error(502)

    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{proxy.server_port}"
        get = f"{sys.executable} -c 'import urllib.request as r; r.urlopen(\"{url}\")'"
        try:
            result = project.run(workload(), f"echo $http_proxy; {get}", env={"http_proxy": url})
        finally:
            proxy.shutdown()

    assert (result.stdout, requests) == ("\n", [])
    assert "Connection refused" in result.stderr


@pytest.mark.long
def test_program_listens_on_443_and_reaches_the_api_server_there(project):
    (project.directory / "op.py").write_text(
        "import socket, subprocess\n"
        "own = socket.create_server(('', 443))\n"
        "command = 'kubectl -s https://kubernetes.default.svc get cm settings -o name'\n"
        "subprocess.run(command.split())"
    )

    result = project.run(workload(), f"{sys.executable} op.py")

    assert result.stdout == "configmap/settings\n", result.stderr


def test_fields_of_the_pod_act_or_get_a_note(project):
    items = [{"key": "color", "path": "color"}, {"key": "size", "path": "size", "mode": 0o755}]
    files = {"configMap": {"name": "settings", "defaultMode": 0o400, "items": items}}
    pod = {"hostAliases": [{"ip": "127.0.0.9", "hostnames": ["db"]}], "hostPID": True}
    owner = workload({"/app/files": files}, pod=pod, workingDir="/app", tty=True)
    owner["spec"]["template"]["metadata"]["name"] = "other"
    owner["spec"]["template"]["spec"]["containers"][0]["args"] = ["$(MY_DB_SERVICE_PORT_SQL)"]
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "my-db"},
        "spec": {"clusterIP": "10.0.7.7", "ports": [{"name": "sql", "port": 5432}]},
    }
    script = (
        "echo $(pwd -P) $(stat -L -c %a files/*) $1 $MY_DB_PORT $(uname -n) $(getent hosts db)\n"
        "rm -rf cache"
    )

    result = project.run(owner, script, objects=[service])

    name = owner["metadata"]["name"]
    assert result.stdout == (
        f"/app 400 755 5432 tcp://10.0.7.7:5432 {name}-local-1 127.0.0.9 db\n"
    ), result.stderr
    assert "these fields are not imitated: hostPID, tty\n" in result.stderr
    assert project.kept.exists()


@pytest.mark.long
@pytest.mark.parametrize("within", [AS_USER, NO_NAMESPACES])
def test_working_directory_may_be_a_volume(project, within):
    result = project.run(workload({"/data": FILES}, workingDir="/data"), "ls", within=within)

    assert result.stdout == "color\nsize\n", result.stderr


@pytest.mark.parametrize(
    ("path", "within", "seen"),
    [("/app", AS_USER, "mine"), ("/tmp", AS_USER, "mine"), ("/app", NO_NAMESPACES, "")],
)
def test_working_directory_cannot_change_the_project(project, path, within, seen):
    volumes = {"/app/cache/own": EMPTY}
    owner = workload(volumes, workingDir=path, env=[{"name": "HOME", "value": path}])
    script = "cat cache/keep; rm -f cache/keep ~/cache/keep; echo > m.yaml; touch new"

    result = project.run(owner, script, within=within)

    assert (result.returncode, result.stdout) == (0, seen), result.stderr
    assert project.kept.exists()
    assert "kind" in (project.directory / "m.yaml").read_text()


def test_error_of_a_start_has_no_secret(project):
    secret = SETTINGS | {"kind": "Secret", "data": {}, "stringData": {"key": "Zx81kQw7Lm42"}}
    owner = workload({"/login": {"secret": {"secretName": "settings"}}})
    project.write("m.yaml", owner, secret)
    service = {"run": "cat /login/key; false", "deployment": owner["metadata"]["name"]}
    service["ready"] = {"command": "false"}
    steps = [{"sleep": "1s"}]
    drill = {"kubernetes": {"install": ["m.yaml"]}, "services": {"op": service}, "steps": steps}
    project.write("d.yaml", drill)

    result = project.conclave("drill", "run", "d.yaml", within=())

    assert "(hidden)" in result.stderr
    assert "Zx81kQw7" not in result.stdout + result.stderr
    assert "CONCLAVE_ENDPOINTS" not in result.stderr


@pytest.mark.long
@pytest.mark.parametrize(("kind", "suffix"), [("StatefulSet", "0"), ("DaemonSet", "local-1")])
def test_other_workloads_have_their_pods(project, kind, suffix):
    node = {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}
    owner = workload(kind=kind, env=[node])
    if kind == "StatefulSet":
        owner["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": CLAIM}]
        container = owner["spec"]["template"]["spec"]["containers"][0]
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    script = (
        'kubectl get pods --field-selector "metadata.name=$HOSTNAME,spec.nodeName=$NODE" -o name'
    )

    result = project.run(owner, script)

    assert result.stdout == f"pod/{owner['metadata']['name']}-{suffix}\n", result.stderr


@pytest.fixture
def with_init_container():
    mounts = [{"name": "v0", "mountPath": "/out"}]
    pod = {"initContainers": [{"name": "packages", "image": "a", "volumeMounts": mounts}]}
    return workload({"/packages": EMPTY}, pod=pod, readinessProbe={"tcpSocket": {"port": 81}})


@pytest.mark.long
def test_error_names_the_init_container_and_its_volume(project, with_init_container):
    project.write("m.yaml", with_init_container)
    project.write("sample.yaml", SETTINGS)
    options = "--install", "m.yaml", "--run", "cat /packages/keep", "--sample", "sample.yaml"

    result = project.conclave("kube", "scenario", *options, within=())

    assert result.returncode != 0
    assert "init container packages does not fill the volume v0" in result.stderr.split("hint")[-1]


@pytest.mark.long
def test_user_supplies_the_files_of_an_init_container(project, with_init_container):
    files = "--file", "/packages=cache", "--file", "/etc/op.conf=cache/keep"
    script = "cat /packages/keep /etc/op.conf; rm /packages/keep; echo other > /etc/op.conf"

    result = project.run(with_init_container, script, *files)

    assert (result.returncode, result.stdout) == (0, "minemine"), result.stderr
    assert "does not fill" not in result.stderr
    assert project.kept.read_text() == "mine"


@pytest.mark.long
def test_ignored_hangup_is_inherited(project):
    result = project.run(workload(), "grep SigIgn /proc/$$/status", within=("nohup",))

    assert int(result.stdout.split()[1], 16) & 1 << signal.SIGHUP - 1

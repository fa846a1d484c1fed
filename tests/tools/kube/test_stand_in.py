"""A stand-in gets its container's arguments, but never runs the manifest's commands."""

from pathlib import Path

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.tools.kube.stand_in.container import Container, find_container
from conclave.tools.kube.stand_in.environment import expand, service_variables
from conclave.tools.kube.stand_in.files.mounts import Mount, obstacle, relocate
from conclave.tools.kube.stand_in.files.storage import Storage
from conclave.tools.kube.stand_in.files.working_directory import with_whole_paths
from conclave.tools.kube.stand_in.pod import Pod
from conclave.tools.kube.stand_in.pod_network.ports import named_ports
from conclave.tools.settings.service_declaration import declare


@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        ("", ["-v"]),
        ("/manager controller", ["controller", "-v"]),
        ("python3 -u -m shop --all", ["--all", "-v"]),
        ("/sbin/tini -- java -cp lib Main", ["-v"]),
        ("/bin/sh -ec", None),
        ("bash --norc start.sh", ["-v"]),
    ],
)
def test_arguments_follow_the_images_program(command, arguments):
    assert Container({}, {"command": command.split(), "args": ["-v"]}).arguments == arguments


@pytest.mark.parametrize(
    ("command", "args", "arguments"),
    [
        ("", "app -v", "-v"),
        ("docker-entrypoint.sh", "app -v", "-v"),
        ("tini -- entry.sh app", "-v", "-v"),
        ("entry.sh", "/usr/bin/app -v", "-v"),
        ("entry.sh", "/etc/app", "/etc/app"),
        ("/bin/app", "app -v", "app -v"),
        ("sh -c", "app", ""),
    ],
)
def test_name_of_the_program_is_dropped_once(command, args, arguments):
    container = Container({}, {"command": command.split(), "args": args.split()})

    assert container.arguments_for("./app") == arguments.split()


@pytest.mark.parametrize("run", ["./manager;", "./manager &\n", "./manager | tee log", "./m # a"])
def test_command_that_cannot_take_arguments_is_refused(run):
    with pytest.raises(BadRequest, match="cannot append"):
        declare("operator", {"run": run, "deployment": "shop"})


def test_references_are_expanded_as_by_a_kubelet():
    assert expand("$(A) $$(A) $(B) $A", {"A": "$(A)1"}) == "$(A)1 $(A) $(B) $A"


@pytest.mark.parametrize(
    "path", ["/", "/etc", "/etc/ld.so.preload", "/usr/bin/sh", "/proc", "/tmp"]
)
def test_volume_cannot_replace_the_system(path):
    assert obstacle(Mount(Path(path), Path("source"), has_files=True), {})


def test_only_whole_paths_are_relocated():
    places = {Path("/certs"): Path("/new")}

    assert relocate("--a=/certs/a,/certs2,/b/certs", places) == "--a=/new/a,/certs2,/b/certs"


@pytest.mark.parametrize("path", ["/dev/shm", "/lib/modules", "/sys/fs/bpf", "/var/lib/shop"])
def test_empty_volume_may_be_within_a_directory_of_the_system(path):
    assert obstacle(Mount(Path(path), Path("source")), {}) is None


def workload(kind, namespace="shop"):
    template = {"metadata": {}, "spec": {"containers": [{"name": "main"}]}}
    metadata = {"name": "op", "namespace": namespace}
    return {"kind": kind, "metadata": metadata, "spec": {"template": template}}


@pytest.mark.parametrize(
    ("reference", "kind"),
    [("op", "Deployment"), ("daemonset/op", "DaemonSet"), ("other/op:main", "StatefulSet")],
)
def test_name_means_a_deployment_before_other_workloads(reference, kind):
    workloads = workload("DaemonSet"), workload("StatefulSet", "other"), workload("Deployment")

    assert find_container(reference, workloads).workload["kind"] == kind


@pytest.mark.parametrize(
    ("pod_uid", "claim_uid", "kept"),
    [("1", "1", [True, True]), ("2", "1", [False, True]), ("1", "2", [True, False])],
)
def test_volume_lasts_as_long_as_its_pod_or_claim(tmp_path, pod_uid, claim_uid, kept):
    def files(pod_uid, claim_uid):
        objects = {"persistentvolumeclaims/data": {"metadata": {"uid": claim_uid}}}
        pod = Pod(Container(workload("Deployment"), {}), {"uid": pod_uid}, "", objects)
        storage = Storage(pod, tmp_path / "shared", tmp_path / "own")
        volumes = {"emptyDir": {}}, {"persistentVolumeClaim": {"claimName": "data"}}
        return [storage.place_of({"name": "a", **each}) / "file" for each in volumes]

    for file in files("1", "1"):
        file.touch()

    assert [each.exists() for each in files(pod_uid, claim_uid)] == kept


def test_services_are_announced_as_by_a_kubelet():
    ports = [{"name": "my-dns", "port": 53, "protocol": "UDP"}]
    services = [
        {"metadata": {"name": "a-b"}, "spec": {"clusterIP": "10.0.0.9", "ports": ports}},
        {"metadata": {"name": "headless"}, "spec": {"clusterIP": "None", "ports": ports}},
    ]

    assert service_variables(services) == {
        "A_B_SERVICE_HOST": "10.0.0.9",
        "A_B_SERVICE_PORT": "53",
        "A_B_SERVICE_PORT_MY_DNS": "53",
        "A_B_PORT": "udp://10.0.0.9:53",
        "A_B_PORT_53_UDP": "udp://10.0.0.9:53",
        "A_B_PORT_53_UDP_PROTO": "udp",
        "A_B_PORT_53_UDP_PORT": "53",
        "A_B_PORT_53_UDP_ADDR": "10.0.0.9",
    }


@pytest.mark.parametrize(
    ("environment", "own", "ports"),
    [
        ({"DB": "postgres://localhost:1"}, [], [1]),
        ({"HTTPS_PROXY": "localhost:1", "COPY": "localhost:1"}, [], []),
        ({"GOPROXY": "http://127.0.0.1:1", "OPTIONS": "--proxy=localhost:2"}, [], []),
        ({"DB": "localhost:1", "no_proxy": "localhost:1"}, [], [1]),
        ({"http_proxy": "localhost:1"}, ["http_proxy"], [1]),
    ],
)
def test_only_the_services_own_words_open_the_port_of_a_proxy(environment, own, ports):
    assert list(named_ports(["manager"], environment, own)) == ports


def test_command_finds_the_project_from_another_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("op.py", "run"):
        Path(name).touch()
    command = "/bin/sh", "-c", "python op.py run other.py"

    *_, text = with_whole_paths(command, Path("/my project"), (), has_project=False)

    assert text == "python '/my project'/op.py run other.py"


def test_files_need_a_deployment():
    with pytest.raises(BadRequest, match="no 'deployment'"):
        declare("operator", {"run": "./manager", "files": {"/a": "a"}})

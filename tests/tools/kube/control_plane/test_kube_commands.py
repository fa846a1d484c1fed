"""`conclave kube` on real clusters, with a program that stands for kube-apiserver."""

import os
import socket
import sys
from pathlib import Path

import pytest
import yaml

from conclave.cluster.resources.ports import PortClaims
from conclave.tools.cli.framework.exit import Exit
from tests.support.conclave_process import ConclaveHome

pytestmark = pytest.mark.e2e

API_SERVER = Path(__file__).with_name("api_server.py")


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """A home whose KUBEBUILDER_ASSETS has an API server and nothing else."""
    home = ConclaveHome(tmp_path_factory.mktemp("kube"))
    assets = home.directory / "assets"
    assets.mkdir()
    program = assets / "kube-apiserver"
    program.write_text(f'#!/bin/sh\nexec {sys.executable} {API_SERVER} "$@"\n')
    program.chmod(0o755)
    home.environment |= {"KUBEBUILDER_ASSETS": str(assets), "PATH": os.defpath, "HOME": str(assets)}
    yield home
    home.close()


@pytest.fixture
def cluster(home):
    home.done("up", "-n", "1", "--ports", "auto")
    yield home
    home("kube", "down")


def test_control_plane_starts_once_and_keeps_its_port(cluster):
    first = cluster.document("kube", "up")
    again = cluster.document("kube", "up")
    shown = cluster.done("kube", "env")
    (service,) = cluster.document("status")["services"]
    cluster.done("kube", "down")
    later = cluster.document("kube", "up")

    assert first["version"] == "v1.31.0"
    assert first["server"] == f"https://127.0.0.1:{service['port']}"
    assert again["version"] is None
    assert again["services"] == {"apiserver": {"port": service["port"], "ms": 0.0}}
    assert shown == f"export KUBECONFIG={first['kubeconfig']}\n"
    assert service["state"] == "running"
    assert later["server"] == first["server"]
    kubeconfig = yaml.safe_load(Path(first["kubeconfig"]).read_text())
    assert kubeconfig["clusters"][0]["cluster"]["server"] == first["server"]


def test_same_options_again_are_no_error_but_other_flags_are(cluster):
    options = ("kube", "up", "--node-timeout", "5s", "--fake-nodes", "0", "--")
    cluster.done(*options, "--v=1")

    again, other = cluster(*options, "--v=1"), cluster(*options, "--v=2")

    assert again.stdout.startswith("Already up")
    assert other.returncode == Exit.CONFLICT
    assert "--v=1" in other.stderr


def test_last_port_is_given_up_if_a_service_of_another_cluster_has_claimed_it(cluster):
    port = cluster.document("kube", "up")["services"]["apiserver"]["port"]
    cluster.done("kube", "down")
    other = PortClaims()
    other.take(port)  # its program does not listen yet

    later = cluster("kube", "up")
    other.release(port)

    assert later.returncode == Exit.DONE, later.stderr


def test_parts_are_added_from_the_folder_of_the_running_api_server(cluster, monkeypatch):
    assets = cluster.environment["KUBEBUILDER_ASSETS"]
    monkeypatch.delitem(cluster.environment, "KUBEBUILDER_ASSETS")
    cluster.done("kube", "up", "--bin", assets)

    again = cluster.document("kube", "up", "--fake-nodes", "1")

    assert set(again["services"]) == {"apiserver", "fake-nodes"}


def test_without_a_control_plane_the_next_command_is_named(cluster):
    refused = cluster("kube", "down")

    assert refused.returncode == Exit.NOT_RUNNING
    assert "conclave kube up" in refused.stderr


def test_taken_port_is_refused(cluster):
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        refused = cluster("kube", "up", "--port", str(port))

    assert refused.returncode == Exit.CONFLICT
    assert f"port {port}" in refused.stderr
    assert cluster.document("status")["services"] == []


def test_service_of_the_user_is_left_alone(cluster):
    cluster.done("service", "add", "scheduler", "--run", "sleep 1000")

    refused = cluster("kube", "up")
    ended = cluster("kube", "down")
    left = cluster.document("service", "rm", "scheduler")

    assert refused.returncode == Exit.CONFLICT
    assert "service scheduler" in refused.stderr
    assert ended.returncode == Exit.NOT_RUNNING
    assert left["name"] == "scheduler"


def test_api_server_that_dies_leaves_nothing_but_its_last_words(cluster):
    refused = cluster("kube", "up", "--", "--fail")

    assert refused.returncode == Exit.FAILED
    assert 'E1222 run.go:72] "command failed" err="no luck"' in refused.stderr
    assert cluster.document("status")["services"] == []


def test_cluster_that_was_started_for_it_goes_with_it(home):
    refused = home("-c", "new", "kube", "up", "--", "--fail")

    assert refused.returncode == Exit.FAILED
    assert "new" not in {row["name"] for row in home.document("ls")["clusters"]}


def test_programs_reach_the_control_plane_whatever_the_user_has_chosen(cluster):
    told = cluster.document("kube", "up")
    chosen = yaml.safe_load(Path(told["kubeconfig"]).read_text())
    chosen["clusters"].append({"name": "production", "cluster": {"server": "https://127.0.0.1:1"}})
    chosen["contexts"].append({"name": "production", "context": {"cluster": "production"}})
    chosen["current-context"] = "production"
    Path(told["kubeconfig"]).write_text(yaml.safe_dump(chosen))
    cluster.environment["KUBECONFIG"] = told["kubeconfig"]
    copy = "sh -c 'cp $KUBECONFIG {}; sleep 1000'"

    cluster.done("service", "add", "operator", "--run", copy.format("from-a-service"))
    cluster.done("service", "add", "mine", "--run", copy.format("own"), "--env", "KUBECONFIG=own")
    cluster.done("-c", "default", "run", "-c", "default", "sh", "-c", "cp $KUBECONFIG from-run")
    evaluated = 'eval "$(python -m conclave.tools.cli kube env)"; cp $KUBECONFIG'
    cluster.shell(f"{evaluated} {cluster.directory}/shell")

    for name in ("from-a-service", "from-run", "shell"):
        found = yaml.safe_load((cluster.directory / name).read_text())
        assert found["current-context"] == "conclave-default", name
        assert found["clusters"][0]["cluster"]["server"] == told["server"], name
    assert not (cluster.directory / "own").exists()
    assert yaml.safe_load(Path(told["kubeconfig"]).read_text()) == chosen
    cluster.done("service", "rm", "operator")
    cluster.done("service", "rm", "mine")

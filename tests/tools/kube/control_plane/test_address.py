"""conclave's own clients of Kubernetes, and the programs that it starts, reach its own server."""

import ssl

import pytest
import yaml

from conclave.tools.kube.client.kubeconfig import load_kubeconfig
from conclave.tools.kube.control_plane.address import kubeconfig_here, own_server, publish
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.errors import NoControlPlane


@pytest.fixture
def files(tmp_path):
    found = PlaneFiles(tmp_path)
    found.prepare("default")
    publish(found, "default", 8100)
    return found


def choose_production(path):
    """As `kubectl config use-context production`."""
    document = yaml.safe_load(path.read_text())
    document["clusters"].append({"name": "prod", "cluster": {"server": "https://127.0.0.1:1"}})
    document["contexts"].append({"name": "production", "context": {"cluster": "prod"}})
    document["current-context"] = "production"
    path.write_text(yaml.safe_dump(document))


def test_own_requests_go_to_the_own_server_by_address_and_certificate(files):
    for path in files.folder.glob("*kubeconfig"):
        choose_production(path)

    server = own_server(files, "default")

    assert (server.host, server.port) == ("127.0.0.1", 8100)
    assert server.tls.verify_mode == ssl.CERT_REQUIRED
    assert len(server.tls.get_ca_certs()) == 1  # its own, and none of this machine


def test_kubeconfig_of_programs_leads_to_the_own_server_after_each_start(files):
    choose_production(files.programs_kubeconfig)

    publish(files, "default", 8200)

    assert load_kubeconfig(files.programs_kubeconfig).port == 8200


def test_shell_gets_the_kubeconfig_of_the_user_while_it_leads_here(files):
    before = kubeconfig_here(files, "default")
    choose_production(files.kubeconfig)
    after = kubeconfig_here(files, "default")

    assert (before, after) == (files.kubeconfig, files.programs_kubeconfig)


def test_cluster_without_a_control_plane_has_no_address(tmp_path):
    with pytest.raises(NoControlPlane, match="'mine' has no control plane"):
        own_server(PlaneFiles(tmp_path), "mine")

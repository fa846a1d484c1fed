"""The files of a control plane: certificates, tokens, kubeconfigs and arguments."""

import stat

import pytest
import yaml

from conclave.cluster.model.errors import Conflict
from conclave.tools.kube.control_plane.arguments import arguments_of
from conclave.tools.kube.control_plane.files import ADMIN, PlaneFiles
from conclave.tools.kube.control_plane.kubeconfig_file import write_kubeconfig
from conclave.tools.kube.control_plane.part import APISERVER, CONTROLLER_MANAGER, PARTS
from conclave.transport.tls import ClientFiles, ServerFiles
from conclave.transport.tls.check import check_handshake

ENDPOINTS = ["127.0.0.1:2379", "127.0.0.1:22379"]


@pytest.fixture
def files(tmp_path):
    found = PlaneFiles(tmp_path)
    found.prepare("default")
    return found


def test_files_are_private_and_made_once(files):
    before = {path.name: path.read_bytes() for path in files.folder.iterdir()}
    files.prepare("default")

    assert before == {path.name: path.read_bytes() for path in files.folder.iterdir()}
    assert stat.S_IMODE(files.folder.stat().st_mode) == 0o700
    assert {stat.S_IMODE(path.stat().st_mode) for path in files.folder.iterdir()} == {0o600}


def test_directory_without_a_front_proxy_gets_one_and_keeps_the_rest(files):
    for path in files.folder.glob("front-proxy*"):
        path.unlink()
    before = {path: path.read_bytes() for path in files.folder.iterdir()}

    files.prepare("default")

    assert before == {path: path.read_bytes() for path in before}
    assert len([*files.folder.glob("front-proxy*")]) == 3


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "kubernetes.default.svc", "10.0.0.1"])
def test_clients_accept_the_certificate(files, host):
    server = ServerFiles(cert_file=files.path("server.crt"), key_file=files.path("server.key"))

    check_handshake(server, ClientFiles(cacert=files.path("ca.crt")), host)


def test_each_user_has_a_token_of_its_own(files):
    users = [ADMIN, "system:kube-controller-manager", "system:kube-scheduler"]

    assert len({files.token(user) for user in users}) == 3


def test_only_the_address_changes_in_a_kubeconfig_of_the_user(files):
    path = files.kubeconfig
    write_kubeconfig(path, "conclave-default", 8100, b"ca", "token")
    mine = yaml.safe_load(path.read_text())
    mine["contexts"].append({"name": "other", "context": {"cluster": "c", "namespace": "n"}})
    mine["current-context"] = "other"
    path.write_text(yaml.safe_dump(mine))

    write_kubeconfig(path, "conclave-default", 8200, b"new", "new")

    mine["clusters"][0]["cluster"]["server"] = "https://127.0.0.1:8200"
    assert yaml.safe_load(path.read_text()) == mine


@pytest.mark.parametrize("content", ["", "notes", "a: [", "clusters: []", "clusters: 1", "\0"])
def test_file_that_is_no_kubeconfig_of_ours_is_kept(tmp_path, content):
    path = tmp_path / "kubeconfig"
    path.write_text(content)

    with pytest.raises(Conflict, match="refusing to overwrite it"):
        write_kubeconfig(path, "conclave-default", 8100, b"ca", "token")

    assert path.read_text() == content


def test_api_server_reaches_etcd_by_the_files_of_its_clients(files):
    tls = {"cacert": "/ca", "cert": None, "key": None, "client_cert_auth": False, "not_after": ""}

    plain = arguments_of(APISERVER, files, 8100, ENDPOINTS, None)
    secured = arguments_of(APISERVER, files, 8100, ENDPOINTS, tls)
    strict = arguments_of(APISERVER, files, 8100, ENDPOINTS, tls | {"cert": "/crt", "key": "/key"})

    assert "--etcd-servers=http://127.0.0.1:2379,http://127.0.0.1:22379" in plain
    assert not [argument for argument in plain if argument.startswith("--etcd-cafile")]
    assert "--etcd-servers=https://127.0.0.1:2379,https://127.0.0.1:22379" in secured
    assert "--etcd-cafile=/ca" in secured
    assert {"--etcd-certfile=/crt", "--etcd-keyfile=/key"} <= {*strict} - {*secured}


@pytest.mark.parametrize("name", PARTS)
def test_every_part_listens_on_loopback_only(files, name):
    arguments = arguments_of(PARTS[name], files, 8100, ENDPOINTS, None)

    assert [text for text in arguments if "bind" in text] == ["--bind-address=127.0.0.1"]
    assert "--secure-port=8100" in arguments


def test_controller_manager_signs_with_the_key_that_the_api_server_checks(files):
    server = arguments_of(APISERVER, files, 8100, ENDPOINTS, None)
    manager = arguments_of(CONTROLLER_MANAGER, files, 8101, ENDPOINTS, None)

    key = files.path("accounts.key")
    assert f"--service-account-signing-key-file={key}" in server
    assert f"--service-account-private-key-file={key}" in manager

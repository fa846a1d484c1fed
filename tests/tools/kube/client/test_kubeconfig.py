"""Kubeconfigs with credentials in files and in themselves, and with mistakes."""

from base64 import b64encode

import pytest
import yaml

from conclave.tools.kube.client.kubeconfig import load_kubeconfig
from conclave.tools.kube.errors import BadKubeconfig
from tests.support.certificates import ServerCertificates


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return ServerCertificates(tmp_path_factory.mktemp("home") / "certificates")


def write(folder, cluster, user, **more):
    path = folder / "config"
    content = {
        "current-context": "it",
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": user}],
        "contexts": [{"name": "it", "context": {"cluster": "c", "user": "u"}}],
        **more,
    }
    path.write_text(yaml.safe_dump(content))
    return path


def test_token_and_authority_in_files(certificates, tmp_path):
    (tmp_path / "token").write_text("secret\n")
    (tmp_path / "ca.crt").write_bytes(certificates.ca.read_bytes())
    cluster = {"server": "https://127.0.0.1:6443", "certificate-authority": "ca.crt"}

    server = load_kubeconfig(write(tmp_path, cluster, {"tokenFile": "token"}))

    assert (server.host, server.port, server.token) == ("127.0.0.1", 6443, "secret")
    assert server.tls is not None
    assert len(server.tls.get_ca_certs()) > 0


def test_certificates_in_the_kubeconfig(certificates, tmp_path):
    ca, cert, key = (
        b64encode(path.read_bytes()).decode()
        for path in (certificates.ca, certificates.cert, certificates.key)
    )
    cluster = {"server": "https://localhost", "certificate-authority-data": ca}
    user = {"client-certificate-data": cert, "client-key-data": key}

    assert load_kubeconfig(write(tmp_path, cluster, user)).port == 443


@pytest.mark.parametrize(
    ("server", "change", "message"),
    [
        ("https://h:1", {"current-context": "other"}, "context 'other' not found"),
        ("https://h:1", {"clusters": []}, "cluster 'c' not found"),
        ("https://h:1", {"clusters": 7}, "clusters"),
        ("h:1", {}, "https://HOST:PORT"),
        ("https://h:x", {}, "Port"),
    ],
)
def test_mistake_is_named(tmp_path, server, change, message):
    path = write(tmp_path, {"server": server}, {}, **change)

    with pytest.raises(BadKubeconfig, match=message) as caught:
        load_kubeconfig(path)

    assert str(path) in str(caught.value)


def test_missing_files_are_named(tmp_path):
    with pytest.raises(BadKubeconfig, match="No such file"):
        load_kubeconfig(tmp_path / "none")
    path = write(tmp_path, {"server": "https://h:1", "certificate-authority": "none.crt"}, {})
    with pytest.raises(BadKubeconfig, match=r"config.*No such file"):
        load_kubeconfig(path)


def test_text_that_is_no_yaml_is_refused(tmp_path):
    (tmp_path / "config").write_text("a: [")
    with pytest.raises(BadKubeconfig, match="is not valid YAML"):
        load_kubeconfig(tmp_path / "config")

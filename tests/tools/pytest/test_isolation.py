"""A run of pytest that uses conclave's fixtures does not reach the user's own clusters."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from textwrap import dedent

import pytest

from conclave.tools.pytest import isolation
from conclave.tools.pytest.clusters import new_cluster
from conclave.transport.readable import readable
from tests.support.conclave_process import DEADLINE_S, ConclaveHome
from tests.support.etcd_choice import packaged
from tests.support.home import at_home
from tests.support.ports import free_block

CONFTEST = """
    import atexit, os, socket, pytest

    EARLY = dict(os.environ)  # like a client that is created before the tests are known

    def reach(variables=os.environ):
        "Connect as a client of Kubernetes and one of etcd would."
        ports = [variables.get("ETCDCTL_ENDPOINTS", ":0").rpartition(":")[2]]
        ports.append(variables.get("KUBERNETES_SERVICE_PORT", "0"))
        with open(variables.get("KUBECONFIG", os.path.expanduser("~/.kube/config"))) as file:
            ports.append(file.read().partition("//127.0.0.1:")[2].partition('"')[0])
        for port in ports:
            with socket.socket() as client:
                client.connect_ex(("127.0.0.1", int(port)))  # unguarded, like a child process

    @pytest.fixture(scope="session")
    def _conclave_kube():
        pytest.skip("isolation needs no control plane")

    @pytest.fixture(scope="session", autouse=True)
    def wide():
        reach()
        yield
        reach()
        atexit.register(reach)
"""
SUITE = """
    import socket, pytest
    from conftest import EARLY, reach

    reach()

    def test_first():
        reach()
        with pytest.raises(ConnectionRefusedError, match="your own"):
            socket.create_connection(("localhost", int(EARLY["KUBERNETES_SERVICE_PORT"])))

    def test_second(conclave_kube):
        pass
"""


@pytest.fixture
def own() -> Iterator[socket.socket]:
    """The user's own clusters. A connection stays in the queue."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener


@pytest.fixture
def home(own: socket.socket, tmp_path: Path) -> Iterator[ConclaveHome]:
    """A shell whose variables and ~/.kube/config lead to `own`."""
    port = own.getsockname()[1]
    write_kubeconfig(tmp_path / ".kube/config", f"https://127.0.0.1:{port}")
    with closing(ConclaveHome(tmp_path)) as home:
        kept = home.environment.items()
        home.environment = {k: v for k, v in kept if not k.startswith(("PYTEST", "KUBE"))} | {
            "HOME": str(tmp_path),
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": str(port),
            "ETCDCTL_ENDPOINTS": f"127.0.0.1:{port}",
            "ETCDCTL_USER": "root:secret",
            "CONCLAVE_CLUSTER": "mine",
        }
        yield home


def write_kubeconfig(path: Path, server: str) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps({"clusters": [{"name": "mine", "cluster": {"server": server}}]}))


def run_pytest(home: ConclaveHome, tests: str, *options: str, conftest: str = "") -> str:
    (home.directory / "conftest.py").write_text(dedent(conftest))
    (home.directory / "test_it.py").write_text(dedent(tests))
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-q", *options],
        cwd=home.directory,
        env=home.environment,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S * 5,
    ).stdout


@pytest.mark.e2e
@pytest.mark.parametrize("options", [(), pytest.param(("-n", "2"), marks=pytest.mark.long)])
def test_no_part_of_a_run_reaches_the_users_clusters(
    home: ConclaveHome, own: socket.socket, options: tuple[str, ...]
) -> None:
    output = run_pytest(home, SUITE, *options, conftest=CONFTEST)

    assert "1 passed, 1 skipped" in output
    assert not readable(own.fileno(), timeout_s=0)


@pytest.mark.e2e
@pytest.mark.long
def test_fixture_that_a_test_requests_later_counts(home: ConclaveHome, own: socket.socket) -> None:
    tests = "def test_it(request): request.getfixturevalue('conclave_kube')"

    assert "1 skipped" in run_pytest(home, tests, conftest=CONFTEST)
    assert not readable(own.fileno(), timeout_s=0)


@pytest.mark.e2e
def test_variables_name_the_cluster_of_the_test(home: ConclaveHome) -> None:
    tests = """
        import os, pytest

        @pytest.mark.conclave(nodes=1)
        def test_it(conclave_cluster):
            assert conclave_cluster.env().items() <= os.environ.items()
            assert "ETCDCTL_USER" not in os.environ
            assert "KUBERNETES_SERVICE_HOST" in os.environ
    """

    assert "1 passed" in run_pytest(home, tests)


@pytest.mark.e2e
def test_run_that_selects_no_fixture_keeps_its_environment(home: ConclaveHome) -> None:
    tests = """
        import os, socket
        from conftest import EARLY

        def test_plain():
            assert EARLY.items() <= os.environ.items() and "KUBECONFIG" not in os.environ
            socket.create_connection(("127.0.0.1", int(EARLY["KUBERNETES_SERVICE_PORT"]))).close()

        def test_other(conclave_kube):
            pass
    """

    assert "1 passed" in run_pytest(home, tests, "-k", "plain", conftest=CONFTEST)


def test_endpoints_stay_unset_for_the_flag_of_etcdctl(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ETCDCTL_ENDPOINTS", raising=False)
    monkeypatch.setenv("CONCLAVE_CLUSTER", "mine")

    isolation.name_etcd(monkeypatch, isolation.NO_ETCD)

    assert "ETCDCTL_ENDPOINTS" not in os.environ
    assert os.environ["CONCLAVE_CLUSTER"] != "mine"


def test_etcdctl_without_endpoints_spares_the_etcd_at_its_usual_port(monkeypatch) -> None:
    monkeypatch.delenv("ETCDCTL_ENDPOINTS", raising=False)
    monkeypatch.setenv("PATH", str(packaged("etcdctl").parent), prepend=":")

    def reaches(server: socket.socket, *options: str) -> bool:
        command = ["etcdctl", *options, "--command-timeout=300ms", "put", "k", "v"]
        subprocess.run(command, capture_output=True, timeout=DEADLINE_S)
        return bool(readable(server.fileno(), timeout_s=0))

    with (
        socket.create_server(("127.0.0.1", 0)) as own,
        socket.create_server(("127.0.0.1", 0)) as it,
    ):
        monkeypatch.setattr(isolation, "USUAL_PORT", own.getsockname()[1])
        isolation.isolate(monkeypatch, kubernetes=False)
        monkeypatch.setenv("CONCLAVE_ENDPOINT_URLS", f"http://127.0.0.1:{it.getsockname()[1]}")

        with pytest.raises(ConnectionRefusedError, match="your own cluster"):
            socket.create_connection(own.getsockname())
        assert reaches(it)
        assert reaches(own, f"--endpoints=127.0.0.1:{own.getsockname()[1]}")


def test_cluster_of_conclave_run_stays_in_reach(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONCLAVE_CLUSTER", "run-4242")
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "127.0.0.1:1")

    isolation.name_etcd(monkeypatch, isolation.NO_ETCD)

    assert os.environ["ETCDCTL_ENDPOINTS"] == "127.0.0.1:1"
    assert isolation.own_etcd() == []


def test_servers_of_all_kubeconfigs_count(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    write_kubeconfig(tmp_path / ".kube/config", "https://a.example")
    write_kubeconfig(tmp_path / "b", "https://b.example:6443")
    (tmp_path / "broken").write_text("[")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", f"{tmp_path}/missing:{tmp_path}/broken::{tmp_path}/b")

    assert {"https://a.example", "https://b.example:6443"} <= {*isolation.own_kubernetes()}


def test_name_of_an_own_server_is_not_looked_up(monkeypatch: pytest.MonkeyPatch) -> None:
    isolation.refuse_connections(monkeypatch, ["https://Own.invalid"])

    with pytest.raises(ConnectionRefusedError, match="your own"):
        socket.getaddrinfo("own.invalid", 443)


@pytest.mark.e2e
def test_port_that_a_temporary_cluster_takes_over_may_be_used(monkeypatch, tmp_path) -> None:
    with socket.create_server(("127.0.0.1", port := free_block(1))):
        isolation.refuse_connections(monkeypatch, [f"localhost:{port}"])

    with at_home(tmp_path), new_cluster({"nodes": 1, "port_base": port}) as cluster:
        assert cluster.endpoints == [f"127.0.0.1:{port}"]
        socket.create_connection(("localhost", port)).close()


def test_free_port_of_a_stopped_cluster_may_be_used(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.socket() as later:
        later.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        later.bind(("127.0.0.1", 0))
        isolation.refuse_connections(monkeypatch, [f"localhost:{later.getsockname()[1]}"])
        later.listen()

        with socket.create_connection(later.getsockname()) as client:
            assert client.getpeername() == later.getsockname()

"""Clients in containers and on other machines."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.conclave_process import ConclaveHome
from tests.support.etcdctl import BINARY, Etcdctl
from tests.support.home import at_home
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network

pytestmark = [pytest.mark.e2e, ONLY_ROOT]


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConclaveHome]:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    with own_network(), at_home(tmp_path) as home:
        yield home
        home("down", "--all", "--wipe", "--yes")


def elsewhere(home: ConclaveHome) -> list[str]:
    """What clients elsewhere connect to."""
    found = home.document("status")["reach"]["endpoints"]
    assert isinstance(found, list)
    return found


def etcdctl(host: OtherHost, endpoint: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    return host.run(
        str(BINARY), f"--endpoints={endpoint}", "--dial-timeout=2s", "--command-timeout=4s",
        *arguments,
    )  # fmt: skip


def test_container_finds_the_members_and_writes_to_them(home: ConclaveHome) -> None:
    with OtherHost("guest") as container:
        home.done("up", "--ports", "auto", "--listen", "containers")
        endpoints = elsewhere(home)
        listed = etcdctl(container, endpoints[0], "member", "list", "-w", "json")
        written = etcdctl(container, endpoints[1], "put", "greeting", "hello")

    urls = [url for member in json.loads(listed.stdout)["members"] for url in member["clientURLs"]]
    assert set(urls) == {f"http://{endpoint}" for endpoint in endpoints}
    assert written.stdout == "OK\n", written.stderr
    assert "hello" in home.done("kv", "get", "greeting")


def test_other_machine_is_refused_until_there_are_users(home: ConclaveHome) -> None:
    with OtherHost("machine") as colleague:
        home.done("up", "1", "--ports", "auto", "--listen", colleague.gateway)
        endpoint = elsewhere(home)[0]
        before = etcdctl(colleague, endpoint, "get", "greeting")
        here = Etcdctl(home.document("status")["endpoints"])
        here.done("user", "add", "root:secret")
        here.done("auth", "enable")
        with_user = etcdctl(colleague, endpoint, "--user=root:secret", "put", "greeting", "hello")

    assert before.returncode != 0
    assert with_user.stdout == "OK\n", with_user.stderr
    assert "another machine" in "".join(home.done("logs", "n1"))


def test_certificate_names_an_address_that_was_added_later(home: ConclaveHome) -> None:
    home.done("up", "1", "--ports", "auto", "--tls")
    home.done("down")
    with OtherHost("machine") as colleague:
        home.done("up", "1", "--ports", "auto", "--listen", colleague.gateway, "--open-to-network")
        document = home.document("status")
        authority = document["tls"]["cacert"]
        written = etcdctl(
            colleague, document["reach"]["endpoints"][0], f"--cacert={authority}", "put", "a", "b"
        )

    assert written.stdout == "OK\n", written.stderr


def test_member_starts_again_while_the_containers_network_is_gone(home: ConclaveHome) -> None:
    with OtherHost("guest"):
        home.done("up", "--ports", "auto", "--listen", "containers")

    home.done("restart", "n2")

    assert home.document("status")["state"] == "READY"


def offered(home: ConclaveHome) -> str:
    return str(home.document("env", "--for", "container")["variables"]["ETCDCTL_ENDPOINTS"])


def test_containers_are_served_while_bridges_come_and_go(home: ConclaveHome) -> None:
    home.done("up", "1", "--listen", "containers")
    assert offered(home) == "host.containers.internal:2379"

    for _ in range(2):
        with OtherHost("guest") as container:
            assert offered(home) == f"{container.gateway}:2379"
            assert etcdctl(container, offered(home), "put", "a", "b").stdout == "OK\n"


def test_port_for_containers_is_closed_to_other_machines_in_any_case(home: ConclaveHome) -> None:
    home.done("up", "1", "--listen", "containers", "--open-to-network")

    with OtherHost("machine") as other:
        assert other.run("curl", "-sS", f"{other.gateway}:2379/version").returncode != 0
    assert "only accepts connections from containers" in home.done("logs", "n1")


def test_real_etcd_listens_where_it_announces(home: ConclaveHome) -> None:
    with OtherHost("guest") as container:
        home.done("up", "1", "--engine", "etcd", "--listen", "containers")
        checked = etcdctl(container, offered(home), "endpoint", "health", "--cluster")

    assert checked.returncode == 0, checked.stderr
    assert "no longer exist" in home("env", "--for", "container").stderr
    home.done("restart", "n1")


def test_variables_of_the_process_need_a_user_from_elsewhere(home: ConclaveHome) -> None:
    with OtherHost("machine") as other:
        home.done("up", "1", "--listen", other.gateway)
        here = Etcdctl(["127.0.0.1:2379"])
        here.done("user", "add", "root:secret")
        here.done("auth", "enable")
        curl, url = ("curl", "-sS", "--fail"), f"{other.gateway}:2379"
        login = other.run(
            *curl, f"{url}/v3/auth/authenticate", "-d", '{"name":"root","password":"secret"}'
        )

        def page(token: str) -> subprocess.CompletedProcess[str]:
            return other.run(*curl, f"{url}/debug/vars", "-H", f"Authorization: {token}")

        assert "401" in page("").stderr
        assert "401" in page("guessed.1").stderr
        assert "cmdline" in page(json.loads(login.stdout)["token"]).stdout

"""`conclave-etcd` with ports chosen by the system, and with unix sockets."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.dropin import Fixture, Started
from tests.support.etcdctl import Etcdctl

pytestmark = pytest.mark.e2e

INSECURE = "serving client traffic insecurely; this is strongly discouraged!"
ANY = "http://127.0.0.1:0"


@pytest.fixture
def fixture(tmp_path: Path) -> Iterator[Fixture]:
    fixture = Fixture(tmp_path)
    yield fixture
    fixture.close()


def start(fixture: Fixture, client_url: str, *flags: str) -> Started:
    urls = [f"--listen-client-urls={client_url}", f"--advertise-client-urls={client_url}"]
    return fixture.start(*urls, f"--listen-peer-urls={ANY}", "--data-dir=data", *flags).ready()


def test_log_and_member_list_name_the_chosen_ports(fixture: Fixture) -> None:
    started = start(fixture, ANY)
    client = started.line(INSECURE)["address"]
    peer = started.line("serving peer traffic")["address"]

    [member] = json.loads(Etcdctl([client]).done("member", "list", "-w", "json"))["members"]

    assert member["clientURLs"] == [f"http://{client}"]
    assert member["peerURLs"] == [f"http://{peer}"]
    assert f"{member['ID']:x}" == "8e9e05c52164694d"  # etcd's for these flags
    started.terminate()
    again = start(fixture, ANY)
    assert again.line("serving peer traffic")["address"] == peer


def test_member_joins_another_at_its_chosen_port(fixture: Fixture) -> None:
    started = start(fixture, ANY)
    etcdctl = Etcdctl([started.line(INSECURE)["address"]])
    other = start(fixture, ANY, "--data-dir=other", "--name=spare")
    free = "http://" + other.line("serving peer traffic")["address"]
    other.terminate()

    printed = etcdctl.done("member", "add", "second", f"--peer-urls={free}")
    told = dict(line.split("=", 1) for line in printed.splitlines() if line.startswith("ETCD_"))
    environment = {name: value.strip('"') for name, value in told.items()}
    urls = [f"--listen-client-urls={ANY}", f"--advertise-client-urls={ANY}"]
    fixture.start(*urls, f"--listen-peer-urls={free}", **environment).ready()

    assert etcdctl.done("put", "a", "1") == "OK\n"


@pytest.mark.parametrize("scheme", ["unix", "unixs"])
def test_client_is_served_at_a_unix_socket(fixture: Fixture, scheme: str) -> None:
    path = fixture.directory / "etcd.sock"
    url = f"{scheme}://{path}"
    started = start(fixture, url, "--auto-tls")
    etcdctl = Etcdctl([url])
    # The certificate names hosts, and a path is none.
    flags = ["--insecure-transport=false", "--insecure-skip-tls-verify"] * (scheme == "unixs")

    assert etcdctl.done(*flags, "put", "a", "1") == "OK\n"
    assert url in etcdctl.done(*flags, "member", "list")
    assert started.terminate() == -signal.SIGTERM
    assert not path.exists()

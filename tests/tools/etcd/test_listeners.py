"""Sockets of a member: ports that the system chooses, and unix sockets."""

from __future__ import annotations

import socket
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.node.flags.flag import read
from conclave.node.flags.flag_table import FLAGS
from conclave.node.flags.url import read_url, texts
from conclave.tools.etcd.listeners import Listeners, bind
from conclave.tools.etcd.settings import build_settings
from tests.support.etcd_cluster import free_ports

ANY = "http://127.0.0.1:0"


@pytest.fixture
def opened() -> Iterator[list[Listeners]]:
    listeners: list[Listeners] = []
    yield listeners
    for each in listeners:
        each.close()


def listeners_of(opened: list[Listeners], *arguments: str, former: int = 0) -> Listeners:
    parsed = read(["--listen-peer-urls=http://127.0.0.1:0", *arguments], {}, FLAGS)
    opened.append(Listeners(build_settings(parsed), former))
    return opened[-1]


def client_flags(listened: str, advertised: str) -> list[str]:
    return [f"--listen-client-urls={listened}", f"--advertise-client-urls={advertised}"]


def test_settings_name_the_ports_that_were_chosen(opened: list[Listeners]) -> None:
    listeners = listeners_of(opened, *client_flags(ANY, "http://localhost:0"))

    settings = listeners.settings
    [client] = listeners.clients
    port = client.socket.getsockname()[1]
    assert texts(settings.client_urls) == (f"http://127.0.0.1:{port}",)
    assert texts(settings.advertised_urls) == (f"http://localhost:{port}",)
    [peer] = settings.peer_listen_urls
    assert peer.host == "127.0.0.1"
    assert peer.port not in (0, port)


def test_ports_that_were_named_stay(opened: list[Listeners]) -> None:
    arguments = client_flags(ANY, "http://127.0.0.1:7")

    assert texts(listeners_of(opened, *arguments).settings.advertised_urls) == (
        "http://127.0.0.1:7",
    )


@pytest.mark.parametrize("schemes", [("unix", "unixs"), ("unixs", "unix")])
def test_urls_with_and_without_tls_share_a_socket(
    opened: list[Listeners],
    schemes: tuple[str, str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(tmp_path)
    urls = tuple(f"{scheme}://localhost:1" for scheme in schemes)

    listeners = listeners_of(opened, *client_flags(",".join(urls), urls[0]), "--auto-tls")
    opened.pop().close()

    [client] = listeners.clients
    assert (client.url.secure, client.tls_optional) == (False, True)
    assert set(texts(listeners.settings.client_urls)) == set(urls)


def test_chosen_peer_port_is_the_former_one_if_that_is_free(opened: list[Listeners]) -> None:
    first = listeners_of(opened, *client_flags(ANY, ANY))
    former = first.settings.peer_listen_urls[0].port
    first.close()

    again = listeners_of(opened, *client_flags(ANY, ANY), former=former)
    with socket.create_server(("127.0.0.1", 0)) as server:
        taken = server.getsockname()[1]
        other = listeners_of(opened, *client_flags(ANY, ANY), former=taken)

    assert again.settings.peer_listen_urls == first.settings.peer_listen_urls
    assert other.settings.peer_listen_urls[0].port != taken


def test_unix_socket_is_a_file_as_long_as_it_is_served(
    opened: list[Listeners], tmp_path: Path
) -> None:
    path = tmp_path / "etcd.sock"

    listeners = listeners_of(opened, *client_flags(f"unix://{path}", f"unix://{path}"))

    assert stat.S_ISSOCK(path.stat().st_mode)
    listeners.close()
    assert not path.exists()


def test_socket_of_an_ended_process_is_replaced_and_all_else_is_not(tmp_path: Path) -> None:
    path = tmp_path / "etcd.sock"
    url = read_url(f"unix://{path}")
    bind(url).close()  # its file stays, as after SIGKILL

    taken = r"listen unix .*etcd.sock: bind: address already in use"
    with bind(url), pytest.raises(OSError, match=taken):
        bind(url)
    path.unlink()
    path.write_text("notes")
    with pytest.raises(OSError, match="address already in use"):
        bind(url)

    assert path.read_text() == "notes"


def test_path_that_is_too_long_is_named(tmp_path: Path) -> None:
    with pytest.raises(OSError, match=r"listen unix /.*x: bind: af_unix path too long"):
        bind(read_url(f"unix://{tmp_path}/{'x' * 120}"))


@pytest.mark.parametrize(
    ("listened", "advertised", "hosts"),
    [
        ("http://0.0.0.0", "http://localhost", ["127.0.0.1"]),
        ("http://[::]", "http://203.0.113.1", ["127.0.0.1"]),
        ("http://0.0.0.0", "http://127.0.0.2", ["127.0.0.1", "127.0.0.2"]),
        ("https://0.0.0.0", "https://localhost", ["0.0.0.0"]),
    ],
)
def test_wildcard_without_tls_means_loopback_and_the_advertised_address(
    opened: list[Listeners], listened: str, advertised: str, hosts: list[str]
) -> None:
    [port] = free_ports(1)
    urls = (
        f"--listen-peer-urls={listened}:{port}",
        f"--initial-advertise-peer-urls={advertised}:{port}",
    )

    listeners = listeners_of(opened, *client_flags(ANY, ANY), *urls, "--peer-auto-tls")

    assert [bound.getsockname()[0] for bound, _ in listeners.peers] == hosts

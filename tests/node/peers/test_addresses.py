"""The order of the sources of an address, and the introduction for joining members."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from conclave.node.config import MemberSpec
from conclave.node.metrics.status import MemberRecord
from conclave.node.peers.addresses import (
    AddressBook,
    Introduced,
    Introduction,
    address_of,
    socket_url,
)

CONFIGURED = MemberSpec(
    id=1, name="n1", client_host="", client_port=0, peer_urls=("http://127.0.0.1:1001",)
)


@pytest.fixture
def book() -> AddressBook:
    return AddressBook(77, [CONFIGURED])


def record(member: int, *peer_urls: str, name: str = "") -> MemberRecord:
    return MemberRecord(member, name, peer_urls, ())


def test_roster_overrides_the_configured_address(book: AddressBook) -> None:
    configured = book.address(1)
    book.members = lambda: [record(1, "http://127.0.0.1:2001")]

    assert (configured, book.address(1)) == ("127.0.0.1:1001", "127.0.0.1:2001")


@pytest.mark.parametrize("urls", [(), ("unix://n1",), ("http://10.0.0.1:2380",)])
def test_configured_address_is_used_without_one_in_the_roster(
    book: AddressBook, urls: tuple[str, ...]
) -> None:
    book.members = lambda: [record(1, *urls)]

    assert book.address(1) == "127.0.0.1:1001"


def test_leader_address_of_a_peer_is_used_last(book: AddressBook) -> None:
    unknown = book.address(9)
    book.set_leader_address(9, "127.0.0.1:9009")
    book.set_leader_address(1, "127.0.0.1:9001")
    book.set_leader_address(9, "127.0.0.1:9010")
    hinted = book.address(9)
    book.members = lambda: [record(9, "http://127.0.0.1:2009")]

    assert (unknown, hinted) == ("", "127.0.0.1:9010")
    assert book.address(1) == "127.0.0.1:1001"
    assert book.address(9) == "127.0.0.1:2009"


@pytest.mark.parametrize(
    "address",
    [
        "",
        ":",
        "203.0.113.1:80",
        "tls:a@203.0.113.1:80",
        "localhost:80",
        "127.0.0.1:0",
        "127.0.0.1:x",
        "x" * 99,
    ],
)
def test_leader_address_outside_this_host_is_ignored(book: AddressBook, address: str) -> None:
    book.set_leader_address(9, address)

    assert book.address(9) == ""


def test_introduction_names_started_members(book: AddressBook) -> None:
    """A joining member may start with another name than planned."""
    come = record(2, "http://127.0.0.1:2002", name="n2")
    book.members = lambda: [
        record(1, "http://127.0.0.1:1001", name="n1"),
        replace(come, client_urls=("http://127.0.0.1:3002",)),
    ]

    introduction = msgspec.json.decode(book.introduction(), type=Introduction)

    assert introduction == Introduction(
        origin=0,
        cluster_id=77,
        members=(
            Introduced(id=1, name="", peer_urls=("http://127.0.0.1:1001",)),
            Introduced(id=2, name="n2", peer_urls=("http://127.0.0.1:2002",)),
        ),
    )


@pytest.mark.parametrize(
    ("urls", "address"),
    [
        ([], ""),
        (["http://localhost:2380"], "127.0.0.1:2380"),
        (["http://10.1.1.1:2380", "http://[::1]:2380"], "[::1]:2380"),
        (["http://0.0.0.0:2380"], "127.0.0.1:2380"),
        (["https://localhost:2380"], "tls:localhost@127.0.0.1:2380"),
        (["https://[::1]:2380"], "tls:::1@[::1]:2380"),
        (["unix://localhost:20001"], "unix:localhost:20001"),
        (["unix:///run/peer.sock"], "unix:/run/peer.sock"),
        (["unixs://localhost:1"], "tls:localhost@unix:localhost:1"),
        (["unixs:///run/peer.sock"], "tls:@unix:/run/peer.sock"),
        (["unix:///run/a%20b/000000000000001f"], "/run/a b/000000000000001f"),
        (["ftp://127.0.0.1:1"], ""),
        (["http://127.0.0.1"], ""),
        (["http://127.0.0.1:99999", "http://[::1:1"], ""),
    ],
)
def test_address_of(urls: list[str], address: str) -> None:
    assert address_of(urls) == address


def test_socket_url_names_the_sockets_of_a_member() -> None:
    url = socket_url("/run/a b,$c", 31)

    assert url == "unix:///run/a%20b%2C%24c/000000000000001f"
    assert address_of([url]) == "/run/a b,$c/000000000000001f"

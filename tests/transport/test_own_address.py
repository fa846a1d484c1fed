"""Which addresses belong to this machine, in a network of the test's own."""

from __future__ import annotations

import resource
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.transport.guest_network import is_own_address
from tests.support.other_host import ONLY_ROOT, own_network

OWN = ("198.18.0.1/24", "198.18.0.2/24", "2001:db8::1/64", "2001:db8::2/64", "fe80::1/64")


@pytest.fixture(params=["0", "1"], ids=["usual", "ip_nonlocal_bind"])
def network(request: pytest.FixtureRequest) -> Iterator[None]:
    with own_network():
        commands = ["link add near type veth peer name far", "link set near up", "link set far up"]
        commands += [f"addr add {each} dev near {'nodad' * (':' in each)}" for each in OWN]
        subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
        for version in ("ipv4", "ipv6"):
            Path(f"/proc/sys/net/{version}/ip_nonlocal_bind").write_text(request.param)
        yield


@ONLY_ROOT
def test_each_address_of_an_interface_is_own(network: None) -> None:
    own = ["198.18.0.1", "198.18.0.2", "::ffff:198.18.0.2", "127.0.0.2", "::1"]
    own += ["2001:db8::1", "2001:db8::2", "fe80::1%near"]

    assert [host for host in own if not is_own_address(host)] == []


@ONLY_ROOT
def test_no_other_address_is_own(network: None) -> None:
    neighbours = ["198.18.0.3", "::ffff:198.18.0.3", "2001:db8::3", "fe80::3%near"]
    unreachable = ["198.19.0.1", "2001:db8:1::1"]
    special = ["198.18.0.255", "224.0.0.1", "0.0.0.0", "::", "localhost", ""]

    assert list(filter(is_own_address, [*neighbours, *unreachable, *special])) == []


@ONLY_ROOT
def test_caller_decides_only_if_the_kernel_cannot_be_asked(network: None) -> None:
    assert not is_own_address("198.19.0.1", if_unknown=True)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        found = [is_own_address("198.18.0.3", if_unknown=each) for each in (False, True)]
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)

    assert found == [False, True]

"""Which clients count as guests, with real interfaces in a network of the test's own."""

import subprocess

import pytest

from conclave.transport.guest_network import guest_bridges, is_on_this_machine
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network

pytestmark = ONLY_ROOT


@pytest.fixture
def guest():
    with own_network(), OtherHost("guest") as guest:
        yield guest


def test_client_behind_a_bridge_of_containers_is_a_guest(guest):
    assert guest_bridges() == [guest.name]
    assert is_on_this_machine(guest.address, guest.gateway)
    assert is_on_this_machine(f"::ffff:{guest.address}", guest.gateway)


@pytest.mark.parametrize(
    "command", ["tuntap add port mode tap", "link add port type veth peer name near"]
)
def test_bridge_with_any_other_port_may_lead_to_another_machine(guest, command):
    subprocess.run(["ip", *command.split()], check=True)
    subprocess.run(["ip", "link", "set", "port", "master", guest.name], check=True)

    assert not is_on_this_machine(guest.address, guest.gateway)

"""Which clients a port admits, with real sockets."""

import asyncio
import os
import socket
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from conclave.node.access.audience import OTHER_ACCOUNT, UNKNOWN_ACCOUNT, Audience
from conclave.transport.local_socket import why_accounts_are_unknown
from tests.support.other_account import AS_OTHER, NEEDS_OTHER_ACCOUNT, UID, socket_of
from tests.support.other_host import ONLY_ROOT, OtherHost, own_network

PRIVATE = Audience(accounts=False, machines="none")


def cause(client, *, listen="127.0.0.1", to="127.0.0.1", then=None, audience=PRIVATE):
    """Connect, let the client act, and return why it is refused; "" = it is admitted."""
    family = socket.AF_INET6 if ":" in listen else socket.AF_INET
    with ExitStack() as stack:
        server = socket.create_server((listen, 0), family=family, dualstack_ipv6=listen == "::")
        stack.enter_context(server)
        stack.enter_context(client).connect((to, server.getsockname()[1]))
        accepted = stack.enter_context(server.accept()[0])
        names = {"peername": accepted.getpeername(), "sockname": accepted.getsockname()}
        if then and (kept := then(client)):
            stack.enter_context(kept)
        objection = audience.objection(asyncio.BaseTransport(names))
    return objection.cause if objection else ""


def reset(client):
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()


ADDRESSES = pytest.mark.parametrize(
    ("family", "listen", "to"),
    [
        (socket.AF_INET, "127.0.0.1", "127.0.0.1"),
        (socket.AF_INET, "::", "127.0.0.2"),
        (socket.AF_INET6, "127.0.0.1", "::ffff:127.0.0.1"),
        (socket.AF_INET6, "::1", "::1"),
    ],
)


@ADDRESSES
def test_owner_is_admitted(family, listen, to):
    assert cause(socket.socket(family), listen=listen, to=to) == ""


@NEEDS_OTHER_ACCOUNT
@ADDRESSES
def test_other_account_is_refused(family, listen, to):
    assert cause(socket_of(UID, family), listen=listen, to=to) == OTHER_ACCOUNT


@NEEDS_OTHER_ACCOUNT
def test_other_account_is_admitted_if_the_port_is_shared():
    assert cause(socket_of(UID), audience=Audience(machines="none")) == ""


def test_owner_that_has_finished_sending_is_admitted():
    assert cause(socket.socket(), then=lambda client: client.shutdown(socket.SHUT_WR)) == ""


def test_owner_that_is_bound_to_the_loopback_interface_is_admitted():
    client = socket.socket()
    client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")

    assert cause(client) == ""


@pytest.mark.parametrize("end", [socket.socket.close, reset])
def test_client_that_has_gone_is_not_taken_for_root(end):
    assert cause(socket.socket(), then=end) == UNKNOWN_ACCOUNT


def test_listener_at_the_address_of_a_reset_client_does_not_admit_it():
    def replace_by_listener(client):
        address = client.getsockname()
        reset(client)
        return socket.create_server(address)

    client = socket.socket()
    client.bind(("127.0.0.1", 0))  # `connect` may choose a port that other connections have too

    assert cause(client, then=replace_by_listener) == UNKNOWN_ACCOUNT


def test_connection_that_was_reset_before_it_was_accepted_is_refused():
    objection = Audience(machines="with-users").objection(asyncio.BaseTransport({}))

    assert objection.cause == UNKNOWN_ACCOUNT


@ONLY_ROOT
@pytest.mark.parametrize(("then", "expected"), [(None, OTHER_ACCOUNT), (reset, UNKNOWN_ACCOUNT)])
def test_local_account_with_the_address_of_a_bridge_is_no_container(then, expected):
    def connect():
        with own_network(), OtherHost("guest") as container:
            subprocess.run(["ip", "address", "add", "192.0.2.7/32", "dev", "lo"], check=True)
            client = socket_of(UID)
            client.bind((container.gateway, 0))
            return cause(client, listen="0.0.0.0", to="192.0.2.7", then=then)

    with ThreadPoolExecutor(1) as thread:  # a thread's lookups stay in one network namespace
        assert thread.submit(connect).result() == expected


@NEEDS_OTHER_ACCOUNT
def test_account_of_a_service_is_admitted_while_it_runs():
    audience = Audience(accounts=False, supervisor=os.getpid())
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*AS_OTHER, "sh", "-c", "echo; cat"], **pipes) as service:
        service.stdout.readline()

        assert cause(socket_of(UID), audience=audience) == ""
        assert cause(socket_of(UID + 1), audience=audience) == OTHER_ACCOUNT
    assert cause(socket_of(UID), audience=audience) == OTHER_ACCOUNT


@pytest.mark.e2e
def test_user_namespace_without_a_mapping_cannot_tell_accounts_apart():
    if subprocess.run(["unshare", "--user", "true"]).returncode:
        pytest.skip("this machine allows no user namespaces")
    code = "from conclave.transport.local_socket import *; print(why_accounts_are_unknown())"

    said = subprocess.check_output(["unshare", "--user", sys.executable, "-c", code], text=True)

    assert "same ID" in said
    assert why_accounts_are_unknown() == ""

"""The callers of a member: its page /debug/callers, and the groups that are made of it."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import psutil
import pytest

from conclave.cluster.diagnosis.sample import Caller
from conclave.cluster.measurement.callers import callers_at, group_callers
from conclave.node.api.callers import ASKERS_MAX, PATH
from conclave.node.api.work_sample import Origin, Work
from conclave.node.client.async_connection import parse_endpoints
from conclave.node.client.http import http_get
from conclave.node.proto import rpc
from tests.support.api_client import ApiClient
from tests.support.api_member import ApiMember, ServedMember
from tests.support.auth_client import authenticate, enable, log_in, make_users
from tests.support.gateway_client import GatewayClient

THIS_PROGRAM = f"{psutil.Process().name()} (pid {os.getpid()})"
LOADS_MIN = 5


@pytest.fixture
def served() -> Iterator[ServedMember]:
    with ServedMember(ApiMember()) as served:
        yield served


@pytest.fixture
def client(served: ServedMember) -> Iterator[ApiClient]:
    with ApiClient(served.address) as client:
        yield client


def callers_during(
    served: ServedMember, load: Callable[[], object], token: str = ""
) -> list[Caller]:
    """Repeat `load` while the member takes a sample. A busy machine gets a longer one."""
    (endpoint,) = parse_endpoints([served.address], token=token)
    with ThreadPoolExecutor(1) as pool:
        for seconds in (0.3, 2, 10):
            asking = pool.submit(asyncio.run, callers_at(endpoint, seconds, None))
            sampled_loads = 0
            while not asking.done():
                load()
                sampled_loads += served.call(lambda: is_metered(served))
            if sampled_loads >= LOADS_MIN:
                break
    return asking.result()


def status_of(served: ServedMember, seconds: str, token: str = "") -> int:
    headers = {"Authorization": token} if token else None
    return http_get(served.address, f"{PATH}?seconds={seconds}", None, 10, headers=headers)[0]


def is_metered(served: ServedMember) -> bool:
    return any(method.meter for method in served.client_port.services.methods())


def test_large_range_outweighs_more_puts(served: ServedMember, client: ApiClient) -> None:
    for number in range(30):
        client.put(b"/large/%d" % number, bytes(100_000))

    def load() -> None:
        client.range(rpc.RangeRequest(key=b"/large/", range_end=b"/large0"))
        client.raw("/etcdserverpb.Maintenance/Status", b"")
        for number in range(3):
            client.put(b"/small/%d" % number)

    callers = callers_during(served, load)

    found = [(each.client, each.request, each.prefix) for each in callers]
    assert found == [(THIS_PROGRAM, "Range", "/large/"), (THIS_PROGRAM, "Put", "/small/")]
    assert not served.call(lambda: is_metered(served))


@pytest.mark.parametrize("kind", [ApiClient, GatewayClient])
def test_events_count_for_a_watch_that_was_open_before(
    served: ServedMember, client: ApiClient, kind: type[ApiClient]
) -> None:
    create = rpc.WatchRequest(create_request={"key": b"/pods/", "range_end": b"/pods0"})
    txn = rpc.TxnRequest(success=[{"request_put": {"key": b"/pods/a", "value": b"v"}}])
    with kind(served.address) as watcher:
        events = watcher.stream("/etcdserverpb.Watch/Watch", [create.SerializeToString()])
        next(events)

        callers = callers_during(served, lambda: (client.txn(txn), next(events)))

        events.cancel()
    assert {(each.request, each.prefix) for each in callers} == {
        ("Txn", "/pods/"),
        ("Watch", "/pods/"),
    }


def test_only_root_sees_callers_and_their_users(served: ServedMember, client: ApiClient) -> None:
    make_users(client)
    enable(client)
    root, alice = log_in(client, "root"), log_in(client, "alice")

    def load() -> None:
        alice.put(b"a/1")
        authenticate(client, "bob", "coffee")

    callers = callers_during(served, load, root.token)

    assert {(each.client, each.request, each.prefix) for each in callers} == {
        (f"{THIS_PROGRAM}, user alice", "Put", "a/"),
        (THIS_PROGRAM, "Authenticate", ""),
    }
    assert [status_of(served, "1", token) for token in ("", "wrong", alice.token)] == [403] * 3
    assert callers_during(served, load, alice.token) == []


@pytest.mark.parametrize("seconds", ["0", "-1", "61", "nan", "soon"])
def test_invalid_duration_is_refused(served: ServedMember, seconds: str) -> None:
    assert status_of(served, seconds) == 400


def test_askers_are_limited_until_they_disconnect(served: ServedMember) -> None:
    with ExitStack() as stack:
        for _ in range(ASKERS_MAX):
            asker = stack.enter_context(socket.create_connection(("127.0.0.1", served.port)))
            asker.sendall(f"GET {PATH}?seconds=60 HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())

        assert 429 in (status_of(served, "0.01") for _ in range(500))

    served.wait(lambda: not is_metered(served))
    assert status_of(served, "0.01") == 200


def test_connections_of_an_unknown_program_are_grouped_by_host() -> None:
    server = ("192.0.2.1", 2379)
    work = [
        Work(Origin(("192.0.2.7", port), server, "", "/etcdserverpb.KV/Put", b"\n/%d" % port), 1.0)
        for port in range(3)
    ]
    work.append(Work(Origin(("192.0.2.8", 1), server, "", "/etcdserverpb.KV/Range", b"\0"), 1.0))

    assert group_callers(work, {}) == [
        Caller(client="192.0.2.7", request="Put", prefix=r"\n/", share=0.75),
        Caller(client="192.0.2.8", request="Range", prefix="", share=0.25),
    ]

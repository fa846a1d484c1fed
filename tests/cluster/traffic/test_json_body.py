"""JSON requests whose body stays open, or is very large."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.cluster.traffic.test_connection import by_hand, wait_until
from tests.support.proxy import DEADLINE_S

KEEP_ALIVE = "/v3/lease/keepalive"
CHUNKED = {"Transfer-Encoding": "chunked"}


def chunk(data):
    return b"%x\r\n%b\r\n" % (len(data), data)


def response_of(address, path, body, headers=()):
    with closing(HTTPConnection(address, timeout=DEADLINE_S)) as http:
        http.request("POST", path, body, dict(headers))
        response = http.getresponse()
        return response.status, response.read()


@pytest.fixture
def http(proxy):
    with closing(HTTPConnection(proxy.endpoint, timeout=DEADLINE_S)) as made:
        yield made


def test_each_message_is_passed_on_and_recorded_when_it_is_complete(proxy, client, http):
    client.lease_grant(600, 7)

    http.request("POST", KEEP_ALIVE, chunk(b'{"ID": 7}{"I'), CHUNKED)
    responses = http.getresponse()
    assert json.loads(responses.readline())["result"]["TTL"] == "600"
    assert proxy.until("keep-alive", "ok").lease == "7"
    http.send(chunk(b'D": 8}\n'))
    assert json.loads(responses.readline())["result"]["ID"] == "8"
    assert proxy.until("keep-alive", "error").lease == "8"

    http.send(chunk(b""))
    assert responses.read() == b""
    http.request("GET", "/version")
    assert http.getresponse().status == 200


def test_trap_holds_only_its_message_and_the_later_ones(proxy, http):
    proxy.set_trap("delay", "watch", "b")
    body = b'{"create_request": {"key": "YQ=="}}{"create_request": {"key": "Yg=="}}\n'

    http.request("POST", "/v3/watch", body)
    responses = http.getresponse()
    assert b"created" in responses.readline()
    wait_until(lambda: proxy.reports)
    assert [(each.key, each.outcome) for each in proxy.records()] == [("a", "ok"), ("b", "pending")]

    proxy.release_trap()
    assert b"created" in responses.readline()


def test_member_refuses_a_malformed_message_while_the_body_is_open(member, proxy):
    request = KEEP_ALIVE, chunk(b'{"ID": {]'), CHUNKED

    assert response_of(proxy.endpoint, *request) == response_of(member.address, *request)
    assert proxy.until("keep-alive", "error").request == "(not decoded)"


def test_stream_without_a_message_names_no_lease(proxy):
    assert response_of(proxy.endpoint, KEEP_ALIVE, b"")[0] == 200

    assert proxy.records() == []


@pytest.mark.parametrize("operations", [10_000, 200_000, 2_500_000])
def test_huge_request_gets_the_error_of_the_member_and_is_not_decoded(member, proxy, operations):
    body = b'{"success":[%b{}]}' % (b'{"request_put":{"key":"YQ=="}},' * operations)

    direct, traced = (
        response_of(to, "/v3/kv/txn", body) for to in (member.address, proxy.endpoint)
    )

    assert traced == direct
    record = proxy.until("txn", "error")
    assert record.response == json.loads(direct[1])["message"]
    assert record.request in ("(not decoded)", f"({len(body)} bytes, not decoded)")


def test_body_pauses_while_the_member_does_not_read(tmp_path):
    def send_all():
        for _ in range(200):
            service.sendall(bytes(1_000_000))

    with by_hand(tmp_path) as (_, _, service):
        service.sendall(b"POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 200000000\r\n\r\n")
        service.settimeout(0.5)

        with pytest.raises(TimeoutError):
            send_all()

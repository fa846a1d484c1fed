"""JSON requests are read by the rules of protojson, as etcd 3.6 reads them."""

from __future__ import annotations

import http.client
import json
from typing import Any

import pytest
from google.protobuf.message import Message

from conclave.node.api.json_message import BadRequest, documents, fill
from conclave.node.options.settings import SETTINGS
from conclave.node.proto import rpc
from tests.support.api_member import ServedMember

KEY = "a2V5"


def read(message: Message, text: str) -> Any:
    """Fill a message from JSON text."""
    (document,) = documents(text.encode())
    fill(message, document)
    return message


@pytest.mark.parametrize(
    ("written", "meant"),
    [
        ("60", 60),
        ("60.0", 60),
        ("6e1", 60),
        ("6E+1", 60),
        ("600e-1", 60),
        ("1.5e1", 15),
        ('"60"', 60),
        ('"60.0"', 60),
        ('"6e1"', 60),
        ("-0", 0),
        ("-0.0", 0),
        ("0e5", 0),
        ('"-6e1"', -60),
        ("9223372036854775807", (1 << 63) - 1),
        ("9223372036854775807.0", (1 << 63) - 1),
        ("9.223372036854775807e18", (1 << 63) - 1),
        ('"-9223372036854775808"', -(1 << 63)),
    ],
)
def test_integer_is_read_in_any_notation(written: str, meant: int) -> None:
    assert meant == read(rpc.LeaseGrantRequest(), f'{{"TTL": {written}}}').TTL


@pytest.mark.parametrize(
    "written",
    [
        "1.5",
        "15e-1",
        "1e-400",
        "9223372036854775808",
        "9.3e18",
        "1e999999999",
        "1e99999999999999999999",
        '"1e999999999"',
        '" 60"',
        '"60 "',
        '"060"',
        '"+60"',
        '"0x3c"',
        '"6_0"',
        '"٦٠"',
        '""',
        '"NaN"',
        "NaN",
        "Infinity",
        "true",
        "[60]",
        "{}",
    ],
)
def test_invalid_integer_is_refused(written: str) -> None:
    with pytest.raises(BadRequest):
        read(rpc.LeaseGrantRequest(), f'{{"TTL": {written}}}')


def test_unknown_name_of_an_enum_is_ignored() -> None:
    request = read(rpc.RangeRequest(), f'{{"key": "{KEY}", "sort_order": "UP", "sort_target": 3}}')
    assert (request.key, request.sort_order, request.sort_target) == (b"key", 0, 3)

    create = read(rpc.WatchCreateRequest(), '{"filters": ["NOTHING", "NODELETE", 0.0]}')
    assert list(create.filters) == [1, 0]


@pytest.mark.parametrize(
    ("message", "text"),
    [
        (rpc.RequestOp, '{"request_put": {"key": "a2V5"}, "request_range": {"key": "a2V5"}}'),
        (rpc.RequestOp, '{"requestRange": {}, "requestPut": {}}'),
        (rpc.Compare, '{"version": 0, "value": ""}'),
        (rpc.PutRequest, '{"key": "a2V5", "key": "a2V5"}'),
        (rpc.PutRequest, '{"prev_kv": true, "prevKv": true}'),
        (rpc.PutRequest, '{"prev_kv": null, "prevKv": true}'),
        (rpc.TxnRequest, '{"success": [], "success": []}'),
        (rpc.TxnRequest, '{"success": [null]}'),
        (rpc.WatchCreateRequest, '{"filters": [null]}'),
        (rpc.TxnRequest, "null"),
    ],
)
def test_request_of_which_a_part_would_be_dropped_is_refused(
    message: type[Message], text: str
) -> None:
    with pytest.raises(BadRequest):
        read(message(), text)


def test_null_member_of_a_oneof_and_unknown_names_are_ignored() -> None:
    text = '{"request_put": null, "request_range": {"key": "a2V5"}, "x": 1, "x": 2, "é": 1.5e999}'

    assert read(rpc.RequestOp(), text).request_range.key == b"key"


def test_field_is_found_by_its_proto_and_json_name_only() -> None:
    request = read(rpc.LeaseGrantRequest(), '{"iD": 5, "tTL": 60, "ID": 6}')

    assert (request.ID, request.TTL) == (6, 0)


def test_txn_may_have_as_many_operations_as_can_be_allowed() -> None:
    most = SETTINGS["max_txn_ops"].bounds[1]

    request = read(rpc.TxnRequest(), json.dumps({"success": [{}] * most}))

    assert len(request.success) == most


def test_many_names_are_compared_in_one_pass() -> None:
    names = ", ".join(f'"{number}": 0' for number in range(200_000))

    request = read(rpc.PutRequest(), f'{{"x": 0, "x": 0, {names}, "key": "{KEY}"}}')

    assert request == rpc.PutRequest(key=b"key")


def post(served: ServedMember, path: str, body: str, method: str = "POST") -> Any:
    """Status, Location, and what came."""
    connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=30)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.getheader("location"), response.read()
    finally:
        connection.close()


def test_txn_with_two_requests_in_one_operation_writes_nothing(served: ServedMember) -> None:
    operation = {"request_put": {"key": KEY, "value": KEY}, "request_range": {"key": KEY}}

    status, _, body = post(served, "/v3/kv/txn", json.dumps({"success": [operation]}))

    assert (status, json.loads(body)["code"]) == (400, 3)
    assert b"only one of these fields may be set: request_range, request_put" in body
    assert served.call(lambda: served.member.machine.revision) == 1


def test_body_of_null_is_refused_and_none_is_an_empty_message(served: ServedMember) -> None:
    assert post(served, "/v3/lease/leases", "null")[0] == 400
    assert post(served, "/v3/lease/leases", "")[0] == 200


@pytest.mark.parametrize(
    ("target", "location"),
    [
        ("//v3/kv/range", "/v3/kv/range"),
        ("/v3//kv/range", "/v3/kv/range"),
        ("/v3/kv/./range?a=%2F&b", "/v3/kv/range?a=%2F&b"),
        ("/x/../v3/kv/range", "/v3/kv/range"),
        ("///evil.example/%2f..", "/evil.example/%2f.."),
        ("//health", "/health"),
        ("/v3", "/v3/"),
    ],
)
@pytest.mark.parametrize("method", ["GET", "POST", "HEAD"])
def test_path_that_is_not_clean_is_redirected(
    served: ServedMember, target: str, location: str, method: str
) -> None:
    status, found, body = post(served, target, "{}", method)

    assert (status, found) == (307, location)
    assert (b"Temporary Redirect" in body) is (method == "GET")

"""The JSON gateway, compared with a real etcd's."""

from __future__ import annotations

import gc
import hashlib
import http.client
import json
import time
from base64 import b64decode, b64encode
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import pytest

from conclave.node.api.gateway import GatewayConnection
from conclave.node.api.json_message import DEPTH_MAX, BadRequest, document_of, documents, fill
from conclave.node.api.route import ROUTES
from conclave.node.api.service import messages_of
from conclave.node.machine.answer import Answer
from conclave.node.proto import rpc
from tests.support.api_member import ServedMember
from tests.support.etcd_choice import is_before
from tests.support.etcd_process import EtcdProcess

Told = tuple[int, Any]


def b64(text: str) -> str:
    return b64encode(text.encode()).decode()


def ask(address: str, path: str, body: str, method: str = "POST", timeout: str = "") -> Told:
    """Status, and the JSON that came; a list of lines if it was streamed."""
    connection = http.client.HTTPConnection(address, timeout=10)
    try:
        headers = {"Grpc-Timeout": timeout} if timeout else {}
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        text = response.read().decode()
        streamed = response.getheader("transfer-encoding") == "chunked"
    finally:
        connection.close()
    found = [json.loads(line) for line in text.splitlines()] if streamed else json.loads(text)
    return response.status, without_ids(found)


def without_ids(found: Any) -> Any:
    """Blank the values that may differ between two correct servers."""
    if isinstance(found, list):
        return [without_ids(each) for each in found]
    if not isinstance(found, dict):
        return found
    blank = {"cluster_id": "", "member_id": "", "raft_term": ""}
    return {key: blank.get(key, without_ids(value)) for key, value in found.items()}


A, B, Z = b64("a"), b64("b"), b64("z")
TXN = {
    "compare": [{"key": A, "result": "GREATER", "target": "VERSION", "version": "0"}],
    "success": [
        {"requestPut": {"key": B, "value": b64("by txn"), "prevKv": True}},
        {"request_range": {"key": A, "range_end": Z}},
        {"request_txn": {"failure": [], "success": [{"request_delete_range": {"key": A}}]}},
    ],
}
SCRIPT: list[tuple[str, Any]] = [
    ("kv/put", {"key": A, "value": b64("1")}),
    ("kv/put", {"key": A, "value": b64("2"), "prev_kv": True}),
    ("kv/put", {"key": A, "value": "/+8=", "prevKv": True}),
    ("kv/range", {"key": A}),
    ("kv/range", {"key": A, "revision": "2", "keys_only": True}),
    ("kv/range", {"key": A, "rangeEnd": Z, "sort_order": "DESCEND", "sort_target": 2, "limit": 1}),
    ("kv/range", {"key": A, "unknown": {"to": ["everybody"]}, "limit": None}),
    ("kv/range", {"key": B, "serializable": True}),
    ("kv/range", {}),
    ("kv/range", {"key": A, "revision": 99}),
    ("kv/txn", TXN),
    ("kv/txn", {}),
    ("lease/grant", {"TTL": 100, "ID": "77"}),
    ("lease/grant", {"TTL": "100", "ID": 77}),
    ("kv/put", {"key": A, "lease": "77"}),
    ("lease/keepalive", {"ID": 77}),
    ("lease/leases", {}),
    ("kv/lease/leases", {}),
    ("lock/lock", {"name": b64("lock"), "lease": "77"}),
    ("lock/unlock", {"key": b64("lock/4d")}),
    ("lock/lock", {"name": b64("lock"), "lease": "78"}),
    ("election/campaign", {"name": b64("vote"), "lease": 77, "value": B}),
    ("election/leader", {"name": b64("vote")}),
    ("election/leader", {"name": b64("nobody")}),
    ("election/proclaim", {"leader": {"name": b64("vote"), "key": b64("vote/4d"), "rev": 1}}),
    ("election/proclaim", {"value": A}),
    ("election/resign", {"leader": {"name": b64("vote"), "key": b64("vote/4d"), "rev": 1}}),
    ("lease/timetolive", {"ID": 79, "keys": True}),
    ("lease/revoke", {"ID": 77}),
    ("kv/lease/revoke", {"ID": 77}),
    ("kv/deleterange", {"key": B, "prev_kv": True}),
    ("kv/compaction", {"revision": 3}),
    ("kv/compaction", {"revision": 3}),
    ("maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"}),
    ("maintenance/alarm", {"action": "GET"}),
    ("maintenance/alarm", {"action": "DEACTIVATE", "alarm": 1}),
    ("maintenance/transfer-leadership", {"targetID": "5"}),
]


def ask_both(served: ServedMember, etcd: EtcdProcess, path: str, body: str) -> tuple[Told, Told]:
    """conclave's errors keep the key `error`, which etcd has dropped in 3.6."""
    ours, theirs = (ask(address, path, body) for address in (served.address, etcd.address))
    if ours[0] != 200 and not is_before(3, 6):
        assert ours[1].pop("error") == ours[1]["message"]
    return ours, theirs


def test_answers_equal_etcds(served: ServedMember, etcd: EtcdProcess) -> None:
    for path, document in SCRIPT:
        ours, theirs = ask_both(served, etcd, f"/v3/{path}", json.dumps(document))
        assert ours == theirs, (path, document)


def test_prefix_of_old_clients_is_served(served: ServedMember) -> None:
    assert ask(served.address, "/v3beta/kv/put", json.dumps({"key": A}))[0] == 200


@pytest.mark.parametrize(
    "body",
    [
        '{"key":',
        "[]",
        '"key"',
        "\xff",
        '{"key": "!!"}',
        '{"key": "abcde"}',
        '{"key": 1}',
        '{"limit": "many"}',
        '{"limit": 1.5}',
        '{"limit": true}',
        '{"limit": "9223372036854775808"}',
        '{"keys_only": "true"}',
    ],
)
def test_body_that_is_no_message_is_refused_as_by_etcd(
    served: ServedMember, etcd: EtcdProcess, body: str
) -> None:
    ours, theirs = ask_both(served, etcd, "/v3/kv/range", body)

    assert ours[0] == theirs[0] == 400
    assert ours[1]["code"] == theirs[1]["code"] == 3
    assert ours[1].keys() == theirs[1].keys()


def test_unknown_path_is_not_found(served: ServedMember) -> None:
    missing = {"error": "Not Found", "code": 5, "message": "Not Found"}
    assert ask(served.address, "/v3/nobody/knows", "{}") == (404, missing)


def mapped() -> dict[str, str]:
    """etcd's own mapping: path to service and method."""
    lines = (Path(__file__).parent / "testdata" / "gateway.txt").read_text().splitlines()
    rows = (line.split("|") for line in lines if not line.startswith("#"))
    return {path.strip(): method.strip() for path, method in rows}


def test_routes_are_those_of_etcd() -> None:
    ours = {f"/v3/{path}": f"{service}/{name}" for path, (service, name) in ROUTES.items()}

    assert ours == mapped()
    for service, name in ROUTES.values():
        assert all(messages_of(service, name))


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
def test_only_post_is_mapped(served: ServedMember, method: str) -> None:
    refusal = {"error": "Method Not Allowed", "code": 12, "message": "Method Not Allowed"}

    for path in mapped():
        assert ask(served.address, path, "", method) == (501, refusal), path


def test_request_without_a_leader_fails(served: ServedMember) -> None:
    served.call(served.member.lose_leader)
    connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=10)
    connection.request("POST", "/v3/kv/put", "{}", {"Grpc-Metadata-hasleader": "true"})
    response = connection.getresponse()

    assert response.status == 503
    assert json.loads(response.read())["message"] == "etcdserver: no leader"
    connection.close()


def test_failed_stream_says_why(served: ServedMember) -> None:
    served.call(served.member.lose_leader)

    status, lines = ask(served.address, "/v3/lease/keepalive", '{"ID": 1}')

    assert status == 503
    assert [line["error"]["code"] for line in lines] == [14]


def test_stream_with_one_request_needs_no_body(served: ServedMember, etcd: EtcdProcess) -> None:
    shapes = []
    for address in (served.address, etcd.address):
        status, lines = ask(address, "/v3/maintenance/snapshot", "")
        results = [line["result"] for line in lines]
        blobs = [b64decode(result["blob"]) for result in results]
        whole, digest = b"".join(blobs[:-1]), blobs[-1]
        assert hashlib.sha256(whole).digest() == digest
        assert len(whole) % 512 == 0
        left = [int(result.get("remaining_bytes", 0)) for result in results]
        shapes.append((status, left == sorted(left, reverse=True), left[-2:]))

    assert shapes[0] == shapes[1] == (200, True, [0, 0])


def test_leaders_are_observed_as_they_come(served: ServedMember) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=10)
    connection.request("POST", "/v3/election/observe", json.dumps({"name": b64("vote")}))
    ask(served.address, "/v3/lease/grant", '{"TTL": 100, "ID": 5}')
    ask(
        served.address,
        "/v3/election/campaign",
        json.dumps({"name": b64("vote"), "lease": 5, "value": A}),
    )

    line = json.loads(connection.getresponse().readline())

    assert line["result"]["kv"]["value"] == A
    connection.close()


def test_long_answer_is_like_a_short_one(served: ServedMember) -> None:
    """It is written in pieces."""
    value = b64("v" * 3_000)
    for number in range(30):
        ask(served.address, "/v3/kv/put", json.dumps({"key": b64(f"k{number:02}"), "value": value}))
    everything = {"key": b64("k"), "range_end": b64("l")}

    status, (found,) = ask(served.address, "/v3/kv/range", json.dumps(everything))

    assert (status, found["count"]) == (200, "30")
    assert [kv["value"] for kv in found["kvs"]] == [value] * 30


def test_long_answer_is_freed_without_the_garbage_collector(served: ServedMember) -> None:
    """The garbage collector runs rarely in a member."""
    ask(served.address, "/v3/kv/put", json.dumps({"key": b64("k"), "value": b64("v" * 100_000)}))
    gc.collect()
    of_other_tests = {each for each in gc.get_objects() if isinstance(each, Future)}
    gc.disable()
    try:
        for _ in range(5):
            ask(served.address, "/v3/kv/range", json.dumps({"key": b64("k")}))
        left = [each for each in gc.get_objects() if isinstance(each, Future | GatewayConnection)]
    finally:
        gc.enable()

    assert len({*left} - of_other_tests) <= 1  # the last one's thread may still use it


@pytest.mark.parametrize("path", ["lock/lock", "election/campaign"])
def test_client_that_disconnects_while_waiting_leaves_the_queue(
    served: ServedMember, path: str
) -> None:
    """`curl -m 1` disconnects like this. It must not get the lock afterwards."""
    for lease in (1, 2):
        ask(served.address, "/v3/lease/grant", json.dumps({"TTL": 100, "ID": lease}))
    ask(served.address, "/v3/lock/lock", json.dumps({"name": b64("q"), "lease": 1}))
    connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=10)
    connection.request("POST", f"/v3/{path}", json.dumps({"name": b64("q"), "lease": 2}))
    served.wait(lambda: len(waiting_in(served, "q/")) == 2)

    connection.close()

    served.wait(lambda: len(waiting_in(served, "q/")) == 1)


def waiting_in(served: ServedMember, prefix: str) -> list[bytes]:
    """The keys of a queue."""
    found = served.member.machine.range(
        rpc.RangeRequest(key=prefix.encode(), range_end=prefix[:-1].encode() + b"0")
    )
    assert isinstance(found, Answer)
    return [each.key for each in rpc.RangeResponse.FromString(found.body).kvs]


@pytest.mark.parametrize(
    ("path", "body"),
    [("election/observe", {"name": b64("nobody")}), ("watch", {})],
    ids=["observe", "watch"],
)
def test_silent_stream_ends_when_its_client_disconnects(
    served: ServedMember, path: str, body: dict[str, Any]
) -> None:
    """The connection, its descriptor and its watcher are released."""
    connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=10)
    connection.request("POST", f"/v3/{path}", json.dumps(body))
    served.wait(lambda: served.client_port.connections == 1)

    connection.close()

    served.wait(lambda: served.client_port.connections == 0)
    served.wait(lambda: served.member.open_watches == 0)


@pytest.mark.parametrize("path", ["kv/range", "kv/put", "kv/txn"])
def test_request_may_have_a_deadline(served: ServedMember, path: str) -> None:
    served.call(served.member.lose_leader)  # nothing is committed or confirmed
    writes = {"success": [{"request_put": {"key": A}}]}
    body = json.dumps(writes if path == "kv/txn" else {"key": A})

    status, found = ask(served.address, f"/v3/{path}", body, timeout="50m")

    assert (status, found["code"]) == (504, 4)
    assert found["message"] == "context deadline exceeded"


def test_stream_may_have_a_deadline(served: ServedMember) -> None:
    body = json.dumps({"create_request": {"key": A}})

    status, (created, end) = ask(served.address, "/v3/watch", body, timeout="300m")

    assert status == 200
    assert created["result"]["created"]
    assert end["error"]["code"] == 4


def test_malformed_timeout_is_refused(served: ServedMember) -> None:
    for text in ("soon", "5", "1234567890S", "-1S"):
        status, found = ask(served.address, "/v3/kv/range", "{}", timeout=text)

        assert status == 400
        assert found["message"] == f"invalid grpc-timeout: {text}"


# Watching.


class Following:
    """One watch by way of the gateway."""

    def __init__(self, served: ServedMember, **create: Any) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", served.port, timeout=10)
        self.connection.request("POST", "/v3/watch", json.dumps({"create_request": create}))
        self.response = self.connection.getresponse()

    def line(self) -> Any:
        return json.loads(self.response.readline())["result"]


def test_watch_goes_on_until_the_client_leaves(served: ServedMember) -> None:
    ask(served.address, "/v3/kv/put", json.dumps({"key": A, "value": B}))
    following = Following(served, key=A, start_revision="1", prev_kv=True)
    assert following.line()["created"] is True
    (event,) = following.line()["events"]
    assert event["kv"]["mod_revision"] == "2"

    ask(served.address, "/v3/kv/deleterange", json.dumps({"key": A}))
    (event,) = following.line()["events"]
    assert event["type"] == "DELETE"
    assert event["prev_kv"]["value"] == B
    assert served.call(lambda: served.member.open_watches) == 1

    following.connection.close()
    following.response.close()
    served.wait(lambda: served.member.open_watches == 0)


def test_watch_outlives_the_silence_of_its_client(served: ServedMember) -> None:
    following = Following(served, key=A)
    following.line()
    served.call(lambda: served.member.jump(1_000.0))
    time.sleep(0.3)  # several sweeps

    ask(served.address, "/v3/kv/put", json.dumps({"key": A}))

    assert following.line()["events"]
    following.connection.close()


def test_watch_of_a_client_that_does_not_read_is_paused(served: ServedMember) -> None:
    following = Following(served, key=A)
    following.line()
    large = json.dumps({"key": A, "value": b64("x" * 500_000)})
    # The watch is resumed a few times, until the kernel's buffers are full too.
    paused = []
    while paused[-3:] != [True] * 3:
        assert len(paused) < 100, paused
        ask(served.address, "/v3/kv/put", large)
        paused.append(served.call(lambda: bool(served.member.paused)))

    revision = following.line()["events"][0]["kv"]["mod_revision"]

    served.wait(lambda: not served.member.paused or bool(following.line()))
    assert revision == "2"
    following.connection.close()


# The dialect itself.


def test_body_may_contain_several_json_documents() -> None:
    assert list(documents(b' {"a":1}{"b":2}\n[3] ')) == [{"a": 1}, {"b": 2}, [3]]
    assert list(documents(b"")) == []


def test_either_alphabet_of_base64_is_read_padded_or_not_in_one_line_or_many() -> None:
    for text in ("/+8=", "/+8", "_-8=", "_-8", "/+\n8=\r\n", "_-\n8"):
        message = rpc.PutRequest()
        fill(message, {"key": text})
        assert message.key == b"\xff\xef"


def test_zero_is_left_out_and_set_messages_are_not() -> None:
    message = rpc.TxnResponse(responses=[rpc.ResponseOp(response_put=rpc.PutResponse())])

    assert document_of(message) == {"responses": [{"response_put": {}}]}


def test_nesting_depth_is_limited() -> None:
    document: Any = {}
    for _ in range(DEPTH_MAX):
        document = {"success": [{"request_txn": document}]}

    with pytest.raises(BadRequest, match="deep"):
        fill(rpc.TxnRequest(), document)
    with pytest.raises(BadRequest, match="invalid"):
        list(documents(b"[" * 100_000))

"""JSON that is read in steps means the same as JSON that is parsed at once, however it is cut."""

from __future__ import annotations

import json
from random import Random

import pytest
from google.protobuf.message import Message

from conclave.node.api.json_message import BadRequest, documents, fill
from conclave.node.api.json_reader import JsonReader
from conclave.node.api.json_request import read_message
from conclave.node.proto import rpc
from tests.node.api.test_gateway import TXN

SAMPLES = [
    (rpc.TxnRequest, json.dumps(TXN)),
    (rpc.TxnRequest, '{"compare": [{"value": "", "range_end": "YQ"}, {}, {} ], "failure": null}'),
    (rpc.PutRequest, r'{"key": "YWJj\nZGVm\/_8=", "x": [1, {"a": [[], "\""]}], "lease": 1.5e1}'),
    (rpc.MemberAddRequest, r'{"peerURLs": ["é\ud83d\ude00😀\\u\\", ""], "is\u004cearner": true}'),
    (rpc.WatchRequest, '{"create_request": {"filters": [0, "NODELETE", "x", 1], "watchId": "12"}}'),
    (rpc.PutRequest, '{"key": "YQ==", "key": "YQ=="}'),
    (rpc.RequestOp, '{"request_put": {}, "request_range": {"key": "YQ==YWJjYWJj"}}'),
]


def at_once(kind: type[Message], body: bytes) -> Message | None:
    message = kind()
    try:
        fill(message, next(documents(body)))
    except BadRequest:
        return None
    return message


def in_pieces(kind: type[Message], body: bytes, size: int) -> Message | None:
    reader = JsonReader()
    steps = read_message(reader, kind)
    try:
        while True:
            next(steps)
            if reader.starved and body:
                reader.add(body[:size])
                body = body[size:]
            elif reader.starved:
                reader.end()
    except StopIteration as end:
        return kind.FromString(end.value)
    except BadRequest:
        return None


@pytest.mark.parametrize(("kind", "text"), SAMPLES, ids=range(len(SAMPLES)))
def test_result_does_not_depend_on_the_pieces(kind: type[Message], text: str) -> None:
    rng = Random(1)
    damaged = [
        text[:at] + rng.choice(["", *'{}[]",:\\0 ']) + text[at + rng.randrange(2) :]
        for at in range(len(text))
    ]

    for body in map(str.encode, (text, *damaged)):
        for size in (1, 5, rng.randrange(6, 60)):
            assert in_pieces(kind, body, size) == at_once(kind, body), (body, size)

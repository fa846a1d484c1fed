"""Watchers with the same events share their JSON, and each gets its own head."""

from __future__ import annotations

import pytest

from conclave.node.api.json_events import KEPT_MAX, JsonEvents
from conclave.node.api.json_message import encode
from conclave.node.proto import kv, rpc


def response(watch_id: int, events: int, **more: object) -> rpc.WatchResponse:
    return rpc.WatchResponse(
        header=rpc.ResponseHeader(revision=90),
        watch_id=watch_id,
        events=[kv.Event(kv=kv.KeyValue(key=b"k%d" % number)) for number in range(events)],
        **more,
    )


@pytest.mark.parametrize(
    "message",
    [
        response(0, 1),
        response(90, 2_000, fragment=True),
        response(-1, 0, canceled=True, cancel_reason="Z"),
        rpc.WatchResponse(events=[kv.Event()]),
    ],
)
def test_pieces_join_to_the_json_of_the_message(message: rpc.WatchResponse) -> None:
    assert b"".join(JsonEvents().pieces(message.SerializeToString())) == encode(message)


def test_watchers_that_take_turns_share_the_pieces_of_their_events() -> None:
    events = JsonEvents()
    readers = [events.pieces(response(n, 2_000).SerializeToString()) for n in (1, 1_000)]

    heads, *rest = zip(*readers, strict=True)

    assert heads[0] != heads[1]
    assert len(rest) > 2
    assert all(first is second for first, second in rest)


def test_old_events_are_forgotten_but_their_readers_finish() -> None:
    events, message = JsonEvents(), response(1, 2_000)
    early = events.pieces(message.SerializeToString())
    for count in range(1, KEPT_MAX + 1):
        events.pieces(response(1, count).SerializeToString())

    before, after = list(early), list(events.pieces(message.SerializeToString()))

    assert before == after
    assert before[1] is not after[1]

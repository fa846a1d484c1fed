"""A response is divided into the same fragments as in etcd."""

from __future__ import annotations

import pytest

from conclave.node.proto import kv, rpc
from conclave.node.watch.response import fragments

EVENT = rpc.WatchResponse(events=[kv.Event(kv=kv.KeyValue(key=b"four"))]).SerializeToString()
"""Ten bytes. The flag of a fragment takes two."""


@pytest.mark.parametrize("pieces", [[EVENT] * 6, [EVENT, EVENT * 5], [EVENT * 6]])
@pytest.mark.parametrize(
    ("bytes_max", "events"),
    [(61, [6]), (60, [5, 1]), (33, [3, 3]), (32, [2, 2, 2]), (5, [1] * 6)],
)
def test_fragment_has_the_events_that_fit(
    pieces: list[bytes], bytes_max: int, events: list[int]
) -> None:
    parts = [rpc.WatchResponse.FromString(part) for part in fragments(b"", 0, pieces, bytes_max)]

    assert [len(part.events) for part in parts] == events
    assert all(part.fragment for part in parts[:-1])
    assert not parts[-1].fragment

"""The delays that TCP shows for loss and latency."""

from __future__ import annotations

import pytest

from conclave.transport.impaired_stream import (
    RETRANSMIT_S,
    SEGMENT_BYTES,
    ImpairedStream,
    StreamFaults,
    combine_impairments,
    transit_time_s,
)
from conclave.transport.mesh.fault import Impairment


@pytest.mark.parametrize(
    ("luck", "size", "repeats"),
    [(0.0, 1, 0), (0.49, 1, 0), (0.5, 1, 1), (0.75, 1, 3), (0.49, 2 * SEGMENT_BYTES, 1)],
)
def test_lost_segment_waits_longer_each_time(luck: float, size: int, repeats: int) -> None:
    """In units of the first time-out: 1, then 1 + 2."""
    assert transit_time_s(Impairment(loss=0.5), size, lambda: luck) == repeats * RETRANSMIT_S


def test_time_out_includes_the_round_trip() -> None:
    slow = Impairment(delay_ms=100.0, loss=0.5)

    assert transit_time_s(slow, 1, lambda: 0.5) == pytest.approx(0.1 + 0.2 + RETRANSMIT_S)


def test_faults_of_one_link_add_up() -> None:
    found = combine_impairments(
        [Impairment(delay_ms=5, loss=0.5, rate_bytes=9), Impairment(delay_ms=2, loss=0.5)]
    )

    assert found == Impairment(delay_ms=7, loss=0.75, rate_bytes=9)
    assert combine_impairments([Impairment(loss=1.0)]).blocked


def test_receiver_that_pauses_and_resumes_gets_one_piece_at_a_time() -> None:
    seen: list[str] = []

    def receive(data: bytes) -> None:
        seen.append(f"begin {data.decode()}")
        stream.accept(False)
        stream.accept(True)
        seen.append(f"end {data.decode()}")

    stream = ImpairedStream(receive, lambda _: None)
    stream.impair(StreamFaults(Impairment(blocked=True), (), lambda _: None))
    stream.pass_on(b"a")
    stream.pass_on(b"b")
    stream.impair(None)

    assert seen == ["begin a", "end a", "begin b", "end b"]

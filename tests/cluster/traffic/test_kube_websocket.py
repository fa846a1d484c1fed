"""Frames that kube-apiserver does not send, but an aggregated API may."""

from conclave.cluster.traffic.kubernetes.websocket import CLOSE, ServerFrames

PING = b"\x89\x01p"


def test_fragments_become_one_event_and_a_ping_passes_between_them():
    frames, wire = ServerFrames(), b"\x01\x02a\xc3" + PING + b"\x80\x01\xa4" + CLOSE

    found = [each[:2] for byte in wire for each in frames.feed(bytes([byte]))]

    assert found == [("control", PING), ("event", b"\x81\x03a\xc3\xa4"), ("close", CLOSE)]


def test_large_message_passes_in_pieces():
    wires = [b"\x02\x03abc", b"\x80\x01d", b"\x82\x01e"]

    found = list(ServerFrames(bytes_max=2).feed(b"".join(wires)))

    assert [each.kind for each in found] == ["piece", "piece", "event"]
    assert [each.wire for each in found] == wires


def test_malformed_frame_closes_the_socket():
    assert [each.kind for each in ServerFrames().feed(b"\xc1\x01a")] == ["failure"]

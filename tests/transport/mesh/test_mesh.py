"""The mesh between real processes: kill -9, SIGSTOP, unknown peers, invalid bytes, and rings."""

from __future__ import annotations

import errno
import os
import random
import resource
import select
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import msgspec
import psutil
import pytest

from conclave.transport.claim import Claimed
from conclave.transport.mesh.frame import Frame, Identity, Rejection
from conclave.transport.mesh.mesh import Channel, Mesh, MeshConfig, Received, Unsent
from conclave.transport.mesh.rings import WRITERS_MAX, OutgoingRing
from conclave.transport.mesh.traffic import Via
from conclave.transport.mesh.zeromq import Dialer, PathTooLong, Sockets
from tests.support.mesh_frame import encode
from tests.support.mesh_member import (
    DEADLINE_S,
    ECHO_BYTES,
    REPORT,
    child,
    receive_until,
    send_when_possible,
)

CLUSTER = 7
ME, PEER = 1, 2


def config(directory: Path, member: int, incarnation: int, **changes: object) -> MeshConfig:
    plain = MeshConfig(
        cluster_id=CLUSTER, member_id=member, incarnation=incarnation, directory=str(directory)
    )
    return msgspec.structs.replace(plain, **changes)


@pytest.fixture
def mesh(tmp_path: Path) -> Iterator[Mesh]:
    mesh = Mesh(config(tmp_path, ME, 11))
    mesh.add_peer(PEER)
    yield mesh
    mesh.close()


def echo(mesh: Mesh, payload: bytes, channel: Channel = Channel.CONTROL) -> Received:
    """Send a payload to the child and return its echo, which is all that arrives."""
    received = send_when_possible(mesh, PEER, channel, payload)
    received += receive_until(mesh, bool) if not received else []
    assert [(r.sender, r.channel, r.payload) for r in received] == [
        (PEER, channel, payload[:ECHO_BYTES])
    ]
    return received[0]


def report(mesh: Mesh) -> dict[str, int]:
    """Ask the child why it has rejected messages."""
    received = send_when_possible(mesh, PEER, Channel.BULK, REPORT)
    received += receive_until(mesh, lambda batch: any(r.payload[:1] == b"{" for r in batch))
    answer = next(r.payload for r in received if r.payload[:1] == b"{")
    return msgspec.json.decode(answer, type=dict[str, int])


# ---------------------------------------------------------------------- lives


def test_killed_peer_is_reported_unreachable(mesh: Mesh, tmp_path: Path) -> None:
    with child(config(tmp_path, PEER, 21), mesh, ME) as peer:
        echo(mesh, b"alive")
        peer.kill()
        before = mesh.counters.unsent[Unsent.BLOCKED]

        deadline = time.monotonic() + DEADLINE_S
        while mesh.send(PEER, Channel.CONTROL, b"anybody?"):
            assert time.monotonic() < deadline
            select.select(mesh.filenos(), [], [], 0.01)
            mesh.receive(10)

    assert mesh.counters.unsent[Unsent.BLOCKED] == before + 1


def test_restarted_peer_is_reached_and_gets_nothing_of_its_predecessors(
    mesh: Mesh, tmp_path: Path
) -> None:
    """Frames pile up in the ring of a stopped process, which is then killed."""
    with child(config(tmp_path, PEER, 21), mesh, ME) as former:
        echo(mesh, b"alive", Channel.APPEND)
        former.stop()
        piled_up = sum(mesh.send(PEER, Channel.APPEND, b"old %d" % n) for n in range(200))
        former.kill()
    with child(config(tmp_path, PEER, 22), mesh, ME):
        first = echo(mesh, b"new", Channel.APPEND)
        second = echo(mesh, b"newer", Channel.APPEND)
        rejected = report(mesh)

    assert piled_up == 200
    assert (first.incarnation, second.incarnation) == (22, 22)
    assert sum(rejected.values()) == 0, "the old frames did not even reach it"


def test_peer_that_was_away_for_long_is_reached_at_its_start(mesh: Mesh, tmp_path: Path) -> None:
    """Each incarnation gets a new connection. The old one has a long reconnect interval by then."""
    for incarnation in range(21, 25):
        with child(config(tmp_path, PEER, incarnation), mesh, ME):
            assert echo(mesh, b"life %d" % incarnation).incarnation == incarnation


def test_frames_of_a_former_incarnation_are_refused_after_its_successor_was_heard(
    mesh: Mesh, tmp_path: Path
) -> None:
    """Frames of both wait in the socket. The newer incarnation counts, whichever is read first."""
    sockets = Sockets(message_bytes_max=1 << 20)
    lives = [Identity(CLUSTER, PEER, 21, 1_000), Identity(CLUSTER, PEER, 22, 2_000)]
    for life in reversed(lives):
        dial_and_send(sockets, mesh, tmp_path, life, frame_to(mesh, incarnation=life.incarnation))
    received = receive_until(mesh, lambda _: mesh.counters.rejected[Rejection.INCARNATION] == 1)
    sockets.close()

    assert [r.incarnation for r in received] == [22]


def test_connections_of_an_incarnation_have_distinct_routing_ids(
    mesh: Mesh, tmp_path: Path
) -> None:
    """With equal IDs, a link that reconnects at the wrong moment looks connected and delivers
    nothing.

    The listener had not yet looked at either connection, and took the closing one for the newer.
    """
    sockets = Sockets(message_bytes_max=1 << 20)
    listeners = [
        sockets.listen(f"{tmp_path}/{PEER:016x}.{channel}", queue_messages_max=10)
        for channel in Channel
    ]
    announced: list[bytes] = []

    def collected(count: int) -> bool:
        sockets.notice()
        for listener in listeners:
            while (message := listener.receive()) is not None:
                announced.append(message[0])
        return len(announced) >= count

    receive_until(mesh, lambda _: collected(len(Channel)))
    for incarnation in (21, 22):
        life = Identity(CLUSTER, PEER, incarnation, incarnation * 1_000)
        dial_and_send(sockets, mesh, tmp_path, life, frame_to(mesh, incarnation=incarnation))
        receive_until(mesh, bool)
    receive_until(mesh, lambda _: collected(2 * len(Channel)))
    sockets.close()

    assert len(set(announced)) == len(announced)
    assert {Identity.decode(identity).incarnation for identity in announced} == {11}


def test_frame_meant_for_our_predecessor_is_refused(mesh: Mesh, tmp_path: Path) -> None:
    refused_as(mesh, tmp_path, frame_to(mesh, to_incarnation=10), Rejection.PREDECESSOR)


def test_second_process_of_a_running_member_is_refused(mesh: Mesh, tmp_path: Path) -> None:
    with pytest.raises(Claimed):
        Mesh(config(tmp_path, ME, 12))

    with child(config(tmp_path, PEER, 21), mesh, ME):
        assert echo(mesh, b"still here").incarnation == 21


# ---------------------------------------------------------------------- pauses


def test_stopped_peer_fills_a_bounded_queue_and_answers_all_of_it_afterwards(
    tmp_path: Path,
) -> None:
    mesh = Mesh(config(tmp_path, ME, 11, queue_frames_max=64))
    mesh.add_peer(PEER)
    with child(config(tmp_path, PEER, 21, queue_frames_max=20_000), mesh, ME) as peer:
        echo(mesh, b"alive")
        peer.stop()
        taken = 0
        while mesh.send(PEER, Channel.CONTROL, b"%d" % taken + bytes(4_000)):
            taken += 1
            assert taken < 10_000, "64 frames, and what the kernel holds"
        peer.resume()
        received = receive_until(mesh, lambda batch: len(batch) >= taken)
    mesh.close()

    assert [int(r.payload.rstrip(b"\0")) for r in received] == list(range(taken))


# ---------------------------------------------------------------------- garbage


def frame_to(mesh: Mesh, **changes: object) -> bytes:
    """Return a frame that the mesh accepts as it is, or with some fields changed."""
    plain = Frame(0, CLUSTER, PEER, ME, 21, 11, 1, b"payload")
    return encode(msgspec.structs.replace(plain, **changes))


def dial_and_send(
    sockets: Sockets, mesh: Mesh, directory: Path, identity: Identity, *messages: bytes
) -> Dialer:
    """Send messages to our control socket with another identity."""
    path = f"{directory}/{ME:016x}.0"
    dialer = sockets.dial(path, identity.encode(), queue_messages_max=100)
    deadline = time.monotonic() + DEADLINE_S
    while not dialer.connected():
        assert time.monotonic() < deadline
        select.select([sockets.fileno()], [], [], 0.01)
    for message in messages:
        assert dialer.send(message)
    return dialer


def refused_as(mesh: Mesh, directory: Path, message: bytes, reason: Rejection) -> None:
    """Send something to be refused, then something to be accepted, and expect just that."""
    sockets = Sockets(message_bytes_max=1 << 20)
    identity = Identity(CLUSTER, PEER, 21, 1_000)
    good = frame_to(mesh, sequence=2**40)
    dial_and_send(sockets, mesh, directory, identity, message, good)
    received = receive_until(mesh, lambda batch: len(batch) == 1)
    sockets.close()

    assert received == [Received(PEER, 21, Channel.CONTROL, b"payload")]
    assert mesh.counters.rejected == dict.fromkeys(Rejection, 0) | {reason: 1}


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"cluster": 8}, Rejection.CLUSTER),
        ({"to": 3}, Rejection.RECIPIENT),
        ({"sender": 3}, Rejection.SENDER),
        ({"incarnation": 20}, Rejection.INCARNATION),
        ({"to_incarnation": 0}, Rejection.PREDECESSOR),
        ({"channel": 1}, Rejection.CHANNEL),
        ({"channel": 7}, Rejection.CHANNEL),
        ({"sequence": 0}, Rejection.ORDER),
    ],
)
def test_frame_that_is_not_for_us_is_refused(
    mesh: Mesh, tmp_path: Path, changes: dict[str, object], reason: Rejection
) -> None:
    refused_as(mesh, tmp_path, frame_to(mesh, **changes), reason)


def test_damaged_frame_is_refused(mesh: Mesh, tmp_path: Path) -> None:
    damaged = frame_to(mesh)[:-1] + b"?"

    refused_as(mesh, tmp_path, damaged, Rejection.CHECKSUM)


def test_message_that_is_no_frame_is_refused(mesh: Mesh, tmp_path: Path) -> None:
    refused_as(mesh, tmp_path, b"GET / HTTP/1.1\r\n\r\n", Rejection.SHORT)


def test_repeated_frame_is_refused(mesh: Mesh, tmp_path: Path) -> None:
    sockets = Sockets(message_bytes_max=1 << 20)
    once = frame_to(mesh)
    dial_and_send(sockets, mesh, tmp_path, Identity(CLUSTER, PEER, 21, 1_000), once, once)
    received = receive_until(mesh, lambda _: mesh.counters.rejected[Rejection.ORDER] == 1)
    sockets.close()

    assert len(received) == 1


@pytest.mark.parametrize("incarnation", [31, 32])
def test_connection_of_a_foreign_cluster_is_ignored(
    mesh: Mesh, tmp_path: Path, incarnation: int
) -> None:
    sockets = Sockets(message_bytes_max=1 << 20)
    reported: list[int] = []
    mesh.on_other_cluster = reported.append
    for dial in (1, 2):
        dial_and_send(sockets, mesh, tmp_path, Identity(8, PEER, incarnation, 1_000, dial))
    receive_until(mesh, lambda _: mesh.counters.rejected[Rejection.CLUSTER] == 2)
    sockets.close()

    assert reported == [PEER]
    assert not mesh.send(PEER, Channel.CONTROL, b"x")
    assert mesh.counters.unsent[Unsent.SILENT] == 1


def test_oversize_message_is_cut_off_and_others_get_through(tmp_path: Path) -> None:
    mesh = Mesh(config(tmp_path, ME, 11, frame_bytes_max=10_000))
    mesh.add_peer(PEER)
    sockets = Sockets(message_bytes_max=1 << 20)
    dial_and_send(sockets, mesh, tmp_path, Identity(CLUSTER, PEER, 21, 1_000), bytes(10_001))
    with child(config(tmp_path, PEER, 22), mesh, ME):
        answer = echo(mesh, b"after it")
    sockets.close()
    mesh.close()

    assert answer.incarnation == 22
    assert mesh.counters.received == 2, "up and the echo"


def test_raw_bytes_on_every_socket_do_no_harm(mesh: Mesh, tmp_path: Path) -> None:
    """Also the greetings of old ZeroMQ versions, which take almost anything for a message."""
    chance = random.Random(4)
    openings = [
        b"",
        b"\xff\0\0\0\0\0\0\0\1\x7f",
        b"\1\0",
        b"\xff" + bytes(8) + b"\x7f\3",
        b"\0" * 64,
    ]
    with child(config(tmp_path, PEER, 21), mesh, ME):
        echo(mesh, b"before")
        strangers = []
        for member in (ME, PEER):
            for channel in Channel:
                for opening in openings:
                    stranger = socket.socket(socket.AF_UNIX)
                    stranger.connect(f"{tmp_path}/{member:016x}.{channel}")
                    stranger.sendall(opening + chance.randbytes(chance.randrange(400)))
                    strangers.append(stranger)
        for channel in Channel:
            assert echo(mesh, b"during %d" % channel, channel).sender == PEER
        for stranger in strangers:
            stranger.close()
        answer = echo(mesh, b"after")
        rejected = report(mesh)

    assert answer.incarnation == 21
    # What surfaced as a message was refused for what it is: no frame, or no announcement.
    formless = {"short", "magic", "identity"}
    assert {reason for reason, count in rejected.items() if count} <= formless
    assert {reason for reason, count in mesh.counters.rejected.items() if count} <= formless
    assert mesh.counters.received == 7, "up, five echoes and a report"


# ---------------------------------------------------------------------- rings


def meet(one: Mesh, two: Mesh) -> None:
    """Connect two meshes of this process to each other."""
    one.add_peer(PEER)
    two.add_peer(ME)
    receive_until(one, lambda _: not two.receive(9) and one.connected(PEER) and two.connected(ME))


def open_rings() -> int:
    return Path("/proc/self/maps").read_text().count("conclave-ring")


@pytest.mark.parametrize(("mine", "theirs"), [(True, True), (True, False), (False, True)])
def test_appends_use_a_ring_if_both_ends_do_and_all_else_uses_zeromq(
    tmp_path: Path, mine: bool, theirs: bool
) -> None:
    with (
        closing(Mesh(config(tmp_path, ME, 11, shared_memory=mine))) as one,
        closing(Mesh(config(tmp_path, PEER, 21, shared_memory=theirs))) as two,
    ):
        meet(one, two)
        ways = {}
        for channel in Channel:
            before = dict(one.counters.sent_via)
            send_when_possible(one, PEER, channel, b"payload")
            assert receive_until(two, bool) == [Received(ME, 11, channel, b"payload")]
            ways[channel] = [via for via in Via if one.counters.sent_via[via] > before[via]]

    assert ways == {
        Channel.CONTROL: [Via.ZEROMQ],
        Channel.APPEND: [Via.SHARED_MEMORY if mine and theirs else Via.ZEROMQ],
        Channel.BULK: [Via.ZEROMQ],
    }


def test_stopped_peer_fills_its_ring_and_control_still_gets_through(
    mesh: Mesh, tmp_path: Path
) -> None:
    with child(config(tmp_path, PEER, 21), mesh, ME) as peer:
        echo(mesh, b"alive")
        peer.stop()
        taken = sum(
            mesh.send(PEER, Channel.APPEND, b"%016d" % n + bytes(1 << 20)) for n in range(20)
        )
        assert mesh.send(PEER, Channel.CONTROL, b"heartbeat")
        peer.resume()
        received = receive_until(mesh, lambda batch: len(batch) > taken)
        echo(mesh, bytes(1 << 20), Channel.APPEND)

    assert taken == 17, "18 MiB, with headers"
    assert [int(r.payload) for r in received if r.channel is Channel.APPEND] == list(range(17))


def test_ring_is_made_large_enough_for_the_largest_frame(tmp_path: Path) -> None:
    with (
        closing(Mesh(config(tmp_path, ME, 11, ring_bytes=4_096, frame_bytes_max=100_080))) as one,
        closing(Mesh(config(tmp_path, PEER, 21))) as two,
    ):
        meet(one, two)
        for _ in range(3):
            assert one.send(PEER, Channel.APPEND, bytes(100_000))
            assert [len(r.payload) for r in receive_until(two, bool)] == [100_000]

    assert one.counters.sent_via == {Via.ZEROMQ: 0, Via.SHARED_MEMORY: 3}


def test_damaged_frame_in_a_ring_is_refused_and_the_next_arrives(
    mesh: Mesh, tmp_path: Path
) -> None:
    with child(config(tmp_path, PEER, 21), mesh, ME):
        assert mesh.send_damaged(PEER, Channel.APPEND, b"entries", 8 * 82)
        echo(mesh, b"next", Channel.APPEND)
        rejected = report(mesh)

    assert {reason: count for reason, count in rejected.items() if count} == {"checksum": 1}
    assert mesh.counters.sent_via[Via.SHARED_MEMORY] == 2


def test_frames_of_an_ended_writer_arrive_and_then_its_rings_are_released(
    mesh: Mesh, tmp_path: Path
) -> None:
    before = open_rings()
    with closing(Mesh(config(tmp_path, PEER, 21))) as two:
        meet(mesh, two)
        assert all(two.send(ME, Channel.APPEND, b"%d" % n) for n in range(600))
    received = receive_until(mesh, lambda batch: bool(batch) and open_rings() == before)

    assert [int(r.payload) for r in received] == list(range(600))
    receive_until(mesh, lambda _: not mesh.send(PEER, Channel.APPEND, b"to the dead"))


def test_ring_that_the_system_refuses_is_reported_and_replaced_by_zeromq(tmp_path: Path) -> None:
    failed: list[OSError] = []
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)
    with (
        closing(
            Mesh(
                config(tmp_path, ME, 11, ring_bytes=2 << 30),
                ring_failed=failed.append,
            )
        ) as one,
        closing(Mesh(config(tmp_path, PEER, 21))) as two,
    ):
        resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 30, limit[1]))
        try:
            meet(one, two)
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limit)
        send_when_possible(one, PEER, Channel.APPEND, b"entries")

        assert [r.payload for r in receive_until(two, bool)] == [b"entries"]
    assert [error.errno for error in failed] == [errno.EFBIG]


def test_ring_that_its_reader_cannot_map_is_reported_and_its_writer_notices(tmp_path: Path) -> None:
    failed: list[OSError] = []
    limit = resource.getrlimit(resource.RLIMIT_AS)
    with (
        closing(Mesh(config(tmp_path, ME, 11), ring_failed=failed.append)) as mesh,
        closing(Sockets(message_bytes_max=1 << 20)) as sockets,
    ):
        greeting = Identity(CLUSTER, PEER, 21, 1_000).encode()
        ring = OutgoingRing(f"{tmp_path}/{ME:016x}.r", greeting, 3 << 30, sockets)
        room = psutil.Process().memory_info().vms + (2 << 30)
        resource.setrlimit(resource.RLIMIT_AS, (room, limit[1]))
        try:
            receive_until(mesh, lambda _: sockets.notice() or not ring.open)
        finally:
            resource.setrlimit(resource.RLIMIT_AS, limit)

    assert [error.errno for error in failed] == [errno.ENOMEM]


def test_ring_of_another_cluster_is_refused_and_its_writer_notices(
    mesh: Mesh, tmp_path: Path
) -> None:
    with closing(Sockets(message_bytes_max=1 << 20)) as sockets:
        greeting = Identity(8, PEER, 21, 1_000).encode()
        ring = OutgoingRing(f"{tmp_path}/{ME:016x}.r", greeting, 4_096, sockets)
        receive_until(mesh, lambda _: sockets.notice() or not ring.open)

    assert mesh.counters.rejected[Rejection.CLUSTER] == 1


@pytest.mark.parametrize("count", [0, 1, 3, 5])
def test_descriptors_that_are_no_ring_are_closed(mesh: Mesh, tmp_path: Path, count: int) -> None:
    reader, writer = os.pipe()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as stranger:
        stranger.connect(f"{tmp_path}/{ME:016x}.r")
        socket.send_fds(stranger, [Identity(CLUSTER, PEER, 21, 1_000).encode()], [writer] * count)
        os.close(writer)
        receive_until(mesh, lambda _: len(select.select([reader, stranger], [], [], 0)[0]) == 2)
    os.close(reader)

    assert mesh.incarnation_of(PEER) == 0


def test_connections_for_rings_are_limited(mesh: Mesh, tmp_path: Path) -> None:
    strangers = []
    for _ in range(WRITERS_MAX + 1):
        strangers.append(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        strangers[-1].connect(f"{tmp_path}/{ME:016x}.r")
        mesh.receive(1)
    closed = select.select(strangers, [], [], DEADLINE_S)[0]
    for stranger in strangers:
        stranger.close()

    assert closed == strangers[-1:]


def test_directory_with_a_long_name_is_an_error_at_start(tmp_path: Path) -> None:
    deep = tmp_path / ("d" * 100)
    deep.mkdir()

    with pytest.raises(PathTooLong):
        Mesh(config(deep, ME, 11))

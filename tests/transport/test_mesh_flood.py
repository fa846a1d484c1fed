"""A flood of messages takes some of a member's time, but not all of it."""

from __future__ import annotations

import select
import time
from contextlib import closing
from pathlib import Path

import pytest

from conclave.transport.mesh.frame import Frame, Identity
from conclave.transport.mesh.mesh import DROPS_MAX, MEMBER_LIST_QUERY, Channel, Mesh, MeshConfig
from conclave.transport.mesh.zeromq import Sockets
from tests.support.mesh_frame import encode
from tests.support.mesh_member import DEADLINE_S

CLUSTER, ME, PEER = 7, 1, 2
DIALERS = 10
EACH = 4 * DROPS_MAX // DIALERS
ASKED = 16
"""Payloads that are asked for at a time."""


def dropped(mesh: Mesh, asked: list[bytes]) -> int:
    """The number of messages that were read and rejected."""
    return len(asked) + sum(mesh.counters.rejected.values())


@pytest.mark.parametrize("message", [b"no frame", MEMBER_LIST_QUERY, b""])
def test_rejected_messages_do_not_block_a_turn(tmp_path: Path, message: bytes) -> None:
    """The flood is in the sockets before the member reads. It reads a bounded part in each turn,
    and a peer's message behind the flood arrives."""
    config = MeshConfig(cluster_id=CLUSTER, member_id=ME, incarnation=11, directory=str(tmp_path))
    asked: list[bytes] = []

    def introduce() -> bytes:
        asked.append(b"")
        return b"members"

    with (
        closing(Mesh(config, introduce=introduce)) as mesh,
        closing(Sockets(message_bytes_max=1 << 20)) as sockets,
    ):
        mesh.add_peer(PEER)
        path = f"{tmp_path}/{ME:016x}.{Channel.CONTROL.value}"
        dialers = [
            sockets.dial(
                path, Identity(CLUSTER, PEER, 21, 1_000, n).encode(), queue_messages_max=EACH + 8
            )
            for n in range(1, DIALERS + 1)
        ]
        deadline = time.monotonic() + DEADLINE_S
        while not all(dialer.connected() for dialer in dialers):
            assert time.monotonic() < deadline
            select.select([sockets.fileno()], [], [], 0.01)
        for dialer in dialers:
            assert all(dialer.send(message) for _ in range(EACH))
        frame = Frame(0, CLUSTER, PEER, ME, 21, 11, 2**40, b"payload")
        assert dialers[0].send(encode(frame))
        looks = payloads = 0
        while not payloads:
            before = dropped(mesh, asked)
            payloads += len(mesh.receive(ASKED))
            looks += 1
            assert dropped(mesh, asked) - before <= DROPS_MAX + ASKED
            assert time.monotonic() < deadline

    assert payloads == 1
    assert looks > 1

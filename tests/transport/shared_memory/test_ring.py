"""Rings: order, room, wake-ups and damage. `tests/fuzz/peer.py` mixes them at random."""

from __future__ import annotations

import os
import random
import select
import subprocess
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest

from conclave import syscalls
from conclave.transport.shared_memory.ring import (
    FRONT_BYTES,
    SLOTS,
    Descriptors,
    RingReader,
    RingWriter,
)
from tests.support.descriptors import descriptors_reused

READER = """
import select, sys
from conclave.transport.shared_memory.ring import Descriptors, RingReader
count, *descriptors = map(int, sys.argv[1:])
ring, number = RingReader(Descriptors(*descriptors)), 0
while number < count:
    assert select.select([ring.descriptors.written], [], [], 30)[0], "a wake-up was lost"
    ring.notice()
    for message in ring.take(ring.waiting):
        assert message == b"%d," % number * (1 + number % 50), number
        number += 1
"""


@contextmanager
def ring(size: int) -> Iterator[tuple[RingWriter, RingReader]]:
    with (
        closing(RingWriter(size)) as writer,
        closing(RingReader(Descriptors(*map(os.dup, writer.descriptors)))) as reader,
    ):
        yield writer, reader


def take(reader: RingReader, count: int = SLOTS) -> list[bytes]:
    reader.notice()
    return reader.take(count)


def wakes(reader: RingReader) -> bool:
    return bool(select.select([reader.descriptors.written], [], [], 0)[0])


def test_messages_of_any_size_arrive_in_order_while_the_ring_goes_round() -> None:
    chance, unread, refused = random.Random(1), deque(), 0
    with ring(1_000) as (writer, reader):
        for _ in range(5_000):
            message = chance.randbytes(chance.choice((1, 100, 250, chance.randint(1, 1_000))))
            if writer.write(message):
                unread.append(message)
            else:
                assert unread, "an empty ring takes every message"
                refused += 1
            for taken in take(reader, chance.randrange(3)):
                assert taken == unread.popleft()

        assert take(reader) == list(unread)
    assert refused > 100


@pytest.mark.parametrize(("size", "fitting"), [(1, SLOTS), (10_000, 10)])
def test_full_ring_refuses_messages_until_the_reader_takes_one(size: int, fitting: int) -> None:
    with ring(100_000) as (writer, reader):
        assert sum(writer.write(bytes(size)) for _ in range(fitting + 5)) == fitting
        take(reader, 1)

        assert [writer.write(bytes(size)) for _ in range(2)] == [True, False]


def test_message_larger_than_the_ring_is_refused() -> None:
    with ring(1_000) as (writer, reader):
        assert not writer.write(bytes(1_001))
        assert not wakes(reader)


def test_reader_that_is_awake_is_not_woken_for_what_it_has_noticed() -> None:
    with ring(1_000) as (writer, reader):
        assert writer.write(b"one")
        assert writer.write(b"two")
        assert wakes(reader)
        reader.notice()
        assert not wakes(reader)
        assert writer.write(b"after the reader has looked")

        assert reader.take(9) == [b"one", b"two"]
        assert wakes(reader)


def test_ring_allocates_little_while_its_reader_keeps_up() -> None:
    with ring(16 << 20) as (writer, reader):
        for _ in range(3_000):
            assert writer.write(bytes(400))
            take(reader)

        assert os.fstat(writer.descriptors.memory).st_blocks * 512 <= 3 * FRONT_BYTES


def test_damage_affects_only_the_messages_in_the_ring() -> None:
    with ring(1_000) as (writer, reader):
        assert writer.write(b"before")
        os.pwrite(writer.descriptors.memory, b"\xff" * (8 * SLOTS + 1_000), 0)
        assert writer.write(b"after")

        assert take(reader) == [b"", b"after"]


def test_count_beyond_the_slots_is_an_error() -> None:
    with ring(1_000) as (writer, reader):
        syscalls.eventfd_write(writer.descriptors.written, 2**40)

        with pytest.raises(OSError, match="more messages than slots"):
            reader.notice()


def test_memory_that_could_shrink_is_not_mapped() -> None:
    with closing(RingWriter(1_000)) as writer, open(syscalls.memfd_create("x"), "wb") as unsealed:
        unsealed.truncate(1 << 20)

        with pytest.raises(OSError, match="not a ring"):
            RingReader(writer.descriptors._replace(memory=unsealed.fileno()))


def test_reader_in_another_process_gets_every_message_and_every_wake_up() -> None:
    count = 10_000
    with closing(RingWriter(2_000)) as writer:
        command = [sys.executable, "-c", READER, str(count), *map(str, writer.descriptors)]
        with subprocess.Popen(command, pass_fds=writer.descriptors) as reader:
            for number in range(count):
                while not writer.write(b"%d," % number * (1 + number % 50)):
                    assert reader.poll() is None
                    select.select([writer.descriptors.taken], [], [], 0.1)

    assert reader.returncode == 0


def test_second_close_has_no_effect() -> None:
    with ring(100) as ends:
        for end in ends:
            with descriptors_reused(end.close):
                end.close()

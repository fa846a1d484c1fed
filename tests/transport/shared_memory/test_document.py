"""Readers notice a new document in shared memory, and always get a complete one."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from conclave.transport.errors import InvariantViolated
from conclave.transport.shared_memory.document import (
    DOCUMENT_BYTES_MAX,
    REGION_BYTES,
    DocumentReader,
    DocumentWriter,
    create_document,
)
from conclave.transport.shared_memory.region import RegionUnusable

POST_FOR_EVER = """
import itertools, sys
from conclave.transport.shared_memory.document import DocumentWriter
writer = DocumentWriter(sys.argv[1])
for number in itertools.count(1):
    writer.post(str(number).encode() * (number % 977))
    if number == 1:
        print("posting", flush=True)
"""


@pytest.fixture
def path(tmp_path: Path) -> str:
    path = str(tmp_path / "board")
    create_document(path)
    return path


def test_empty_region_has_no_document(path: str) -> None:
    reader = DocumentReader(path)

    assert not reader.changed()
    assert reader.read() is None


def test_document_counts_as_changed_until_it_is_read(path: str) -> None:
    writer, reader = DocumentWriter(path), DocumentReader(path)
    writer.post(b"one")
    writer.post(b"two")

    assert reader.changed()
    assert reader.read() == b"two"
    assert not reader.changed()


def test_next_writer_goes_on_where_the_last_one_ended(path: str) -> None:
    reader = DocumentReader(path)
    for document in (b"one", b"", b"three"):
        writer = DocumentWriter(path)
        writer.post(document)
        writer.close()

        assert reader.changed()
        assert reader.read() == document


def test_post_that_was_cut_short_leaves_the_document_before_it(path: str) -> None:
    writer, reader = DocumentWriter(path), DocumentReader(path)
    writer.post(b"one")
    writer.post(b"two")
    with Path(path).open("r+b") as file:  # the first bytes of a third document, not named yet
        file.seek(8 + (REGION_BYTES - 8) // 2 + 16)
        file.write(b"th")

    assert reader.read() == b"two"


def test_reader_never_sees_half_a_document(path: str) -> None:
    reader = DocumentReader(path)
    command = [sys.executable, "-c", POST_FOR_EVER, path]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as posting:
        assert posting.stdout is not None
        assert posting.stdout.readline()  # else it has ended, and nothing is ever posted
        found: set[bytes] = set()
        reads = 0
        while reads < 20_000 or len(found) <= 10:  # the writer may be waiting for a processor
            found.add(reader.read() or b"")
            reads += 1
        posting.kill()

    found.discard(b"")
    for document in found:
        number = document[: len(document) // _repeats(document)]
        assert document == number * (int(number) % 977)


def _repeats(document: bytes) -> int:
    """How often a number was repeated to make the document."""
    sizes = range(1, 12)
    return next(
        len(document) // size
        for size in sizes
        if len(document) % size == 0
        and document == document[:size] * (len(document) // size)
        and int(document[:size]) % 977 == len(document) // size
    )


def test_document_that_does_not_fit_is_refused(path: str) -> None:
    writer = DocumentWriter(path)
    writer.post(bytes(DOCUMENT_BYTES_MAX))

    with pytest.raises(InvariantViolated):
        writer.post(bytes(DOCUMENT_BYTES_MAX + 1))


def test_file_of_another_kind_is_refused(tmp_path: Path) -> None:
    (tmp_path / "short").write_bytes(b"short")

    with pytest.raises(RegionUnusable):
        DocumentReader(str(tmp_path / "short"))

"""The file of a cluster's incidents, with one JSON document per line.

An incident is written again whenever more is known, and its last line counts. At its size limit, a
new file begins and one predecessor is kept. Nothing is synced.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.diagnosis.hindsight import Hindsight
from conclave.cluster.diagnosis.incident import moment_of
from conclave.cluster.diagnosis.sample import Sample
from conclave.cluster.host.event import predecessor
from conclave.cluster.model.diagnosis import Cause, Incident

FILE_BYTES_MAX: Final = 2 << 20
NO_SAMPLES: Final = msgspec.Raw(b"[]")


class Record(msgspec.Struct, kw_only=True):
    """One line."""

    incident: Incident
    """Without its samples. Its beginning identifies it."""
    leaderships: dict[str, Cause] = {}
    """Why the previous leadership has ended, by the beginning of the next one."""
    samples: msgspec.Raw = NO_SAMPLES
    """Empty = those of an earlier line. Most readers need not parse them."""

    def parsed_samples(self) -> list[dict[str, Any]]:
        """Empty if they are corrupt, or have the fields of another release."""
        try:
            samples = msgspec.json.decode(self.samples, type=list[Sample])
        except (msgspec.MsgspecError, ValueError, RecursionError):
            return []
        return list(msgspec.to_builtins(samples))


def record_of(hindsight: Hindsight, cluster: str, *, with_samples: bool) -> Record:
    """What is known of an incident now."""
    losses = [each for each in hindsight.period.losses if each.succeeded and not each.is_intended]
    return Record(
        incident=hindsight.period.document(hindsight.causes(cluster)),
        leaderships={each.succeeded: each.cause for each in losses if each.cause is not None},
        samples=msgspec.Raw(msgspec.json.encode(hindsight.samples if with_samples else [])),
    )


def append_record(path: Path, record: Record) -> bool:
    """Add a line; False = the disk is full, or the directory is gone."""
    try:
        with suppress(FileNotFoundError):
            if path.stat().st_size >= FILE_BYTES_MAX:
                os.replace(path, predecessor(path))
        file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        try:
            size = os.fstat(file).st_size
            is_torn = size > 0 and os.pread(file, 1, size - 1) != b"\n"
            line = msgspec.json.encode(record) + b"\n"
            if is_torn:
                line = b"\n" + line
            return os.write(file, line) == len(line)
        finally:
            os.close(file)
    except OSError:
        return False


def read_records(path: Path) -> list[Record]:
    """The last record of each incident, oldest first."""
    found: dict[str, Record] = {}
    for record in _records(path):
        began = record.incident["began"]
        if record.samples == NO_SAMPLES and began in found:
            record.samples = found[began].samples
        found[began] = record
    return [found[began] for began in sorted(found)]


def _records(path: Path) -> Iterator[Record]:
    """Corrupt lines and unreadable files are skipped."""
    decoder = msgspec.json.Decoder(Record)
    for file in (predecessor(path), path):
        try:
            with open(file, "rb") as stream:
                lines = stream.read(2 * FILE_BYTES_MAX).split(b"\n")
        except OSError:
            continue
        for line in lines:
            try:
                record = decoder.decode(line)
            except (msgspec.MsgspecError, ValueError, RecursionError):
                continue
            began, ended = record.incident["began"], record.incident["ended"]
            if moment_of(began) and (ended is None or moment_of(ended)):
                yield record

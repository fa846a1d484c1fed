"""The records on disk survive damage, and the events fill their gaps."""

import time

import msgspec
import pytest

from conclave.cluster.diagnosis.incident import Period
from conclave.cluster.diagnosis.injected import NOTHING_TO_DO
from conclave.cluster.diagnosis.sample import Sample
from conclave.cluster.host.event import EventLog
from conclave.cluster.measurement.records.incident_file import (
    FILE_BYTES_MAX,
    Record,
    append_record,
    read_records,
)
from conclave.cluster.measurement.records.incidents import recorded_diagnosis
from conclave.cluster.settings.config import ClusterPaths
from tests.support.diagnosis_document import cause

SAMPLES = msgspec.Raw(msgspec.json.encode([Sample(at=1, seconds=1, members={})]))
BEGAN = 1_700_000_000


@pytest.fixture
def paths(tmp_path):
    return ClusterPaths(tmp_path, tmp_path)


def record(began=BEGAN, ended=None, summary="slow", **more):
    return Record(incident=Period(began, ended, notes=[summary]).document([]), **more)


def write_run(paths, *rows):
    """Each row is the age of an event in seconds, its type, and its fields."""
    now, age = time.time(), rows[0][0]
    events = EventLog(paths.events, lambda: now - age, lambda: -age)
    for age, kind, *facts in rows:  # noqa: B007
        events.append(kind, **dict(*facts))
    events.close()


def test_last_line_counts_and_keeps_the_earlier_samples(paths):
    append_record(paths.incidents, record(samples=SAMPLES))
    append_record(paths.incidents, record(ended=BEGAN + 5, summary="over"))

    (found,) = read_records(paths.incidents)

    assert (found.incident["summary"], len(found.parsed_samples())) == ("over", 1)
    assert paths.incidents.stat().st_mode & 0o777 == 0o600


def test_corrupt_and_torn_lines_are_skipped(paths):
    line = msgspec.json.encode(record())
    lines = [b"\xff\0", b"[]", b"[" * 100_000, line.replace(b"2023-", b"x"), line[:40]]
    paths.incidents.write_bytes(b"\n".join(lines))

    append_record(paths.incidents, record(samples=msgspec.Raw(b"[7]")))

    assert [each.parsed_samples() for each in read_records(paths.incidents)] == [[]]


def test_files_are_bounded_and_keep_the_newest(paths):
    for number in range(100):
        append_record(paths.incidents, record(BEGAN + number, summary=f"{number:100000}"))

    assert sum(each.stat().st_size for each in paths.data.iterdir()) < 2.2 * FILE_BYTES_MAX
    assert read_records(paths.incidents)[-1].incident["summary"].strip() == "99"


def test_deleted_directory_is_not_created_again(tmp_path):
    assert not append_record(tmp_path / "gone" / "incidents.jsonl", record())
    assert not [*tmp_path.iterdir()]


def test_election_without_a_record_is_listed_from_the_events(paths):
    start = [(100, "cluster.starting"), (99, "health.healthy")]
    election = [
        (50, "leader.lost", {"node": "n1"}),
        (49, "leader.elected", {"node": "n2", "term": 3}),
    ]
    write_run(paths, *start, *election, (20, "cluster.stopping"))

    found = recorded_diagnosis(paths, "c", 60)

    assert [each["terms"] for each in found["incidents"]] == [[3]]
    assert [each["cause"] for each in found["causes"]] == ["undecided"]
    assert [each.partition(": ")[2] for each in found["not_seen"]] == ["the supervisor did not run"]
    assert recorded_diagnosis(paths, "c", 40)["incidents"] == []


def test_incident_of_a_killed_supervisor_is_listed_once_and_not_for_ever(paths):
    write_run(paths, (100, "cluster.starting"), (99, "health.healthy"), (80, "health.degraded"))
    write_run(paths, (30, "cluster.starting"), (29, "health.healthy"))
    append_record(paths.incidents, record(time.time() - 81))

    found = recorded_diagnosis(paths, "c", 90, is_running=True)

    assert [(each["summary"], each["ended"]) for each in found["incidents"]] == [("slow", None)]
    assert ["was killed" in each for each in found["not_seen"]] == [True]
    assert recorded_diagnosis(paths, "c", 60, is_running=True)["incidents"] == []


def test_record_of_an_earlier_release_gets_its_fault_from_the_events(paths):
    fault = {"fault": 1, "kind": "disk", "target": "n2", "text": "fsync 1s"}
    start = [(100, "cluster.starting"), (99, "node.starting", {"node": "n2"})]
    write_run(paths, *start, (80, "fault.set", fault), (70, "fault.cleared", fault))
    period = Period(time.time() - 79, time.time() - 69)
    append_record(
        paths.incidents, Record(incident=period.document([cause(details={"kind": "slow"})]))
    )

    (found,) = recorded_diagnosis(paths, "c", 90)["causes"]

    assert found["summary"] == "n2: its disk was slow (injected: fsync 1s on n2)"
    assert found["next"] == NOTHING_TO_DO


def test_time_without_records_or_syncs_is_in_the_headline(paths):
    write_run(paths, (100.5, "cluster.starting"), (99, "health.healthy"))

    whole, longer, idle = (
        recorded_diagnosis(paths, "c", since_s, is_running=True, idle=names)
        for since_s, names in ((60, []), (3_600, []), (60, ["n2"]))
    )

    assert [each["verdict"] for each in (whole, longer, idle)] == ["clear", *["incomplete"] * 2]
    assert "but not seen: the 58m" in longer["headline"]
    assert idle["headline"].endswith("but not seen: the disk of n2")

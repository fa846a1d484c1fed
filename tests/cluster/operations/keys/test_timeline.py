"""The record of revisions by time, its file, and the lookup of `--at`."""

from datetime import UTC, datetime

import pytest

from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.operations.keys import timeline_file
from conclave.cluster.operations.keys.moment import revision_at
from conclave.cluster.operations.keys.timeline import ENTRIES_MAX, Position, Timeline

START = 1_800_000_000.0


class Machine:
    """The clocks of a machine, and its supervisor's record."""

    def __init__(self):
        self.timeline, self.boot, self.uptime_s, self.wall_s = Timeline(), b"1", 5.0, START

    def wait(self, seconds):
        self.uptime_s += seconds
        self.wall_s += seconds
        return self.timeline.clock.now_s(self.boot, self.uptime_s, self.wall_s)

    def see(self, *revisions, applied=None):
        """One reading a second."""
        for revision in revisions:
            now_s = self.wait(1)
            self.timeline.add(Position(revision, 2, applied or revision + 100), now_s, now_s)

    def at(self, moment):
        found = revision_at(self.timeline, moment, self.wait(0))
        return found["revision"], found["uncertain_ms"]


@pytest.fixture
def machine():
    return Machine()


def after_start(seconds):
    return datetime.fromtimestamp(START + seconds, UTC)


def test_lookup_returns_no_revision_from_after_the_time(machine):
    machine.see(5, 5, 9, 12)

    assert machine.at(after_start(1.5)) == (5, 0)
    assert machine.at(after_start(2.75)) == (5, 750)
    assert machine.at(1.0) == (9, 0)


def test_times_outside_of_the_record_are_refused(machine):
    machine.see(5)
    machine.wait(100)
    machine.see(9)

    with pytest.raises(Conflict, match="the record begins"):
        machine.at(after_start(0))
    with pytest.raises(Conflict, match="did not observe"):
        machine.at(after_start(50))
    with pytest.raises(BadRequest, match="in the future"):
        machine.at(after_start(200))


def test_gap_without_a_write_is_covered(machine):
    machine.see(5)
    machine.wait(100)
    machine.see(5)

    assert machine.at(after_start(50)) == (5, 0)


@pytest.mark.parametrize("step_s", [3_600, -3_600])
def test_clock_step_leaves_durations_right_and_earlier_dates_ambiguous(machine, step_s):
    machine.see(5, 6, 7)
    machine.wall_s += step_s
    machine.see(8)

    assert machine.at(2.0) == (6, 0)
    with pytest.raises(Conflict, match="ambiguous"):
        machine.at(after_start(step_s + 2))


def test_lagging_member_is_ignored_but_a_rollback_ends_the_record(machine):
    machine.see(50, 49, 51)
    assert machine.at(2.0) == (50, 0)

    machine.see(60, 61, 62, applied=7)  # a restored etcd begins a new log

    with pytest.raises(Conflict, match="the record begins"):
        machine.at(4.0)
    assert machine.at(0.0) == (62, 0)


def test_record_is_bounded_and_loses_precision_with_age(machine):
    machine.see(*range(1, 30_001))

    assert len(machine.timeline.entries) <= ENTRIES_MAX
    for age_s in (10, 600, 29_000):
        revision, uncertain_ms = machine.at(float(age_s))
        assert 30_000 - age_s - revision == uncertain_ms / 1e3 <= age_s / 300


def test_file_outlasts_a_reboot(machine, tmp_path):
    for revision in (5, 5, 6, 6):
        machine.see(revision)
        timeline_file.save(tmp_path / "file", machine.timeline)
    machine.timeline = timeline_file.load(tmp_path / "file")
    machine.boot, machine.uptime_s, machine.wall_s = b"2", 1.0, machine.wall_s + 60
    machine.see(7)

    assert machine.at(after_start(2)) == (5, 0)
    assert machine.at(61.0) == (6, 0)


def test_damaged_file_only_covers_less(machine, tmp_path):
    machine.see(5, 6, 7)
    timeline_file.save(file := tmp_path / "file", machine.timeline)
    whole = file.read_bytes()

    for place in range(len(whole)):
        file.write_bytes(whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1 :])
        entries = timeline_file.load(file).entries
        assert entries == machine.timeline.entries[: min(2, len(entries))]

"""The record of revisions by time: what it takes from the members, its file, and its lookup."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.times import record_file
from conclave.cluster.times.entry import TOLERANCE_S, Entry
from conclave.cluster.times.lookup import (
    CLOCK_WAS_SET,
    NOT_OBSERVED,
    Exact,
    Moment,
    covers,
    moment_of,
    revision_at,
)
from conclave.cluster.times.record import ENTRIES_MAX, Record
from conclave.cluster.times.witness import Position, Reading, Report, Witness

START = 1_800_000_000.0


class Machine:
    """The clocks of a machine, and its supervisor's record."""

    def __init__(self):
        self.record, self.boot, self.uptime_s, self.wall_s = Record(), b"1", 5.0, START

    def wait(self, seconds):
        self.uptime_s += seconds
        self.wall_s += seconds
        return self.record.clock.take(self.boot, self.uptime_s, self.wall_s)

    def see(self, *revisions, applied=None, every_s=1, is_final=True):
        for revision in revisions:
            now_s, position = self.wait(every_s), Position(revision, 2, applied or revision + 100)
            self.record.add(Reading(position, now_s, is_final), now_s)

    def at(self, seconds):
        """The revision at a time after the start, or the reason and the nearby revisions."""
        return self._result(Moment(START + seconds))

    def ago(self, seconds):
        return self._result(Moment(self.wall_s - seconds, is_relative=True))

    def _result(self, moment):
        if isinstance(found := revision_at(self.record.entries, moment), Exact):
            return found.revision
        return found.reason, [each.revision for each in found.nearby]


@pytest.fixture
def machine():
    return Machine()


def test_lookup_returns_no_revision_from_after_the_time(machine):
    machine.see(5, 5, 9, 12)

    assert [machine.at(1.5), machine.at(2.75), machine.ago(1)] == [5, 5, 9]


def test_time_without_a_reading_is_refused_with_its_neighbors(machine):
    machine.see(5)
    machine.wait(100)
    machine.see(9)

    assert machine.at(0) == (NOT_OBSERVED, [5])
    assert machine.at(2.1) == machine.at(101.9) == (NOT_OBSERVED, [5, 9])
    assert machine.at(103.1) == (NOT_OBSERVED, [9])


def test_gap_without_a_write_is_covered(machine):
    machine.see(5)
    machine.wait(100)
    machine.see(5)

    assert machine.at(50) == 5


@pytest.mark.parametrize("step_s", [3_600, -60])
def test_brief_step_of_the_clock_changes_no_other_time(machine, step_s):
    machine.see(*range(1, 101))
    machine.wall_s += step_s
    machine.see(101, 102)
    machine.wall_s -= step_s
    machine.see(103, 104)

    assert [machine.at(each + 0.5) for each in (10, 99, 101, 103)] == [10, 99, 101, 103]


def test_time_that_the_clock_has_shown_twice_is_refused(machine):
    machine.see(*range(1, 101))
    machine.wall_s -= 60
    machine.see(101, 102)
    machine.wall_s += 60
    machine.see(103)

    reason, revisions = machine.at(41.5)

    assert (reason, revisions) == (CLOCK_WAS_SET, [41, 42, 101, 102])


def test_lasting_step_leaves_durations_right_and_earlier_dates_ambiguous(machine):
    machine.see(*range(1, 101))
    machine.wall_s += 20
    machine.see(101, 102)

    assert (machine.ago(50.5), machine.at(121.5)) == (51, 101)
    assert machine.at(50.5) == (CLOCK_WAS_SET, [30, 31, 50, 51])


def test_time_before_the_record_is_not_taken_for_a_later_one_after_a_step(machine):
    machine.see(*range(1, 21))
    machine.wall_s -= 6
    machine.see(21, 22)

    assert machine.at(-2) == (NOT_OBSERVED, [1])


def test_time_in_a_gap_with_a_step_is_not_taken_for_one_outside_of_it(machine):
    machine.see(*range(1, 21))
    machine.wait(30)
    machine.wall_s += 20
    machine.see(21, 22)

    assert machine.at(30)[0] == CLOCK_WAS_SET


def test_entries_that_contradict_each_other_prove_nothing():
    set_back = [Entry(5, 100, 119), Entry(6, 60), Entry(7, 122)]

    assert revision_at(set_back, Moment(110)).reason == CLOCK_WAS_SET


def test_lagging_member_is_ignored_but_a_rollback_ends_the_record(machine):
    machine.see(50)
    machine.see(49, 49, 49, 49, 49, is_final=False)
    machine.see(51)
    assert machine.ago(2) == 50

    machine.see(60, 61, 62, 63, applied=7)  # a restored etcd begins a new log

    assert (machine.ago(5), machine.ago(0)) == ((NOT_OBSERVED, [63]), 63)


def test_thinned_record_is_bounded_and_never_wrong(machine):
    last = 2 * ENTRIES_MAX
    machine.see(*range(1, last + 1))

    assert len(machine.record.entries) <= ENTRIES_MAX
    assert machine.ago(600) == last - 600
    assert machine.at(100.5)[0] == NOT_OBSERVED


def test_thinning_of_a_busy_record_refuses_no_time(machine):
    machine.see(*range(1, ENTRIES_MAX + 2), every_s=0.125)

    assert len(machine.record.entries) < ENTRIES_MAX / 2
    assert all(8 * (each - 1) <= machine.at(each) <= 8 * each for each in (100, 100.3, 100.6))


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(0, 6), st.integers(0, 6)), max_size=8))
def test_covered_period_has_a_revision_for_each_time(steps):
    entries = [Entry(1, 100, 100)]
    for writes, quarters, age in steps:
        seen_s = entries[-1].seen_s + quarters / 4
        entries.append(Entry(entries[-1].revision + writes, seen_s, seen_s - age / 4))
    end_s = entries[-1].seen_s + TOLERANCE_S / 2
    times = [100 + n / 8 for n in range(int(8 * (end_s - 100)) + 1)]

    is_exact = [isinstance(revision_at(entries, Moment(each)), Exact) for each in times]

    assert covers(reversed(entries), 100, end_s) == all(is_exact)


STEPS = st.lists(
    st.tuples(st.sampled_from([0, 0, -9, -3, 3, 9]), st.booleans(), st.booleans()), max_size=4
)


@settings(max_examples=300, deadline=None)
@given(STEPS, st.integers(-12, 70))
def test_revision_is_that_of_a_moment_at_which_the_clock_has_shown_the_time(steps, reading):
    """The revision N is written at the second N. A step may be in a gap, but each setting of the
    clock has readings: no record can know the others."""
    machine, offsets = Machine(), dict.fromkeys(range(-40, 2), 0)
    machine.see(1)
    parts = []
    for step_s, has_gap_before, has_gap_after in steps:
        parts += [(0, not has_gap_before), (step_s, not has_gap_after), (0, True)]
    for step_s, is_observed in parts:
        machine.wall_s += step_s
        for _ in range(4):
            second = len(offsets) - 40
            offsets[second] = machine.wall_s + 1 - START - second
            machine.see(second) if is_observed else machine.wait(1)
    moments = [second for second, offset in offsets.items() if second + offset == reading]

    found = machine.at(reading + 0.5)

    assert not isinstance(found, int) or not moments or found in moments


def report(time_s, applied, last_index=None, **facts):
    return Report(time_s, Position(applied, 2, applied), last_index or applied, **facts)


@pytest.mark.parametrize(
    ("reports", "confirmed_s"),
    [
        ([report(1, 5, leads=True), report(9, 5), report(8, 5)], 8),  # the leader is paused
        ([report(9, 5, leads=True), report(1, 5), report(2, 5)], 2),  # it may be cut off
        ([report(9, 5), report(8, 5, is_voter=False)], 0),
        ([report(9, 5, is_current=True)], 9),
        ([report(9, 5, last_index=6), report(8, 5)], 0),  # the leader may have acknowledged it
    ],
)
def test_majority_confirms_the_entries_that_it_has(reports, confirmed_s):
    assert Witness().read(reports, 2, Position()).confirmed_s == confirmed_s


def test_confirmation_waits_until_those_entries_are_applied():
    witness = Witness()
    witness.read([report(1, 5, 6), report(1, 5, 6)], 2, Position())

    reading = witness.read([report(2, 7, 9), report(2, 6, 9)], 2, Position())

    assert (reading.position.revision, reading.confirmed_s) == (7, 1)


def test_file_outlasts_a_reboot(machine, tmp_path):
    for revision in (5, 5, 6, 6):
        machine.see(revision)
        record_file.save(tmp_path / "file", machine.record)
    machine.record = record_file.load(tmp_path / "file")
    machine.boot, machine.uptime_s, machine.wall_s = b"2", 1.0, machine.wall_s + 60
    machine.see(7)

    assert (machine.at(2), machine.ago(61)) == (5, 6)
    assert [each.revision for each in record_file.load(tmp_path / "file", 1).entries] == [6]


def test_damaged_file_only_covers_less(machine, tmp_path):
    machine.see(5, 6, 7)
    record_file.save(file := tmp_path / "file", machine.record)
    whole = file.read_bytes()

    for place in range(len(whole)):
        file.write_bytes(whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1 :])
        entries = record_file.load(file).entries
        assert entries == machine.record.entries[: min(2, len(entries))]


def test_time_in_the_future_is_a_mistake():
    with pytest.raises(BadRequest, match="in the future"):
        moment_of("2027-01-15T08:00:01Z", START)

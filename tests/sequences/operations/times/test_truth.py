from math import inf

import pytest

from tests.sequences.operations.times import summary
from tests.sequences.operations.times.truth import (
    AMBIGUOUS,
    BACKUPS,
    DAMAGE,
    DIRECTORY,
    LIVE,
    OWN,
    RIVALS,
    Clock,
    Gap,
    Query,
    State,
    Truth,
    Write,
)


def write(revision, began_s, acknowledged_s, value=None):
    return Write(revision, began_s, acknowledged_s, {b"k": value or b"%d" % revision}, {b"k": 900})


def at(reading_s, source=DIRECTORY, **others):
    return Query(source, reading_s, 100, **others)


def right_revisions(truth, query):
    return [each for each in range(1, 9) if not truth.error_in(query, State(each))]


@pytest.fixture
def truth():
    """The outcome of the third write was unknown for 10 s."""
    return Truth([write(2, 10, 10.1), write(3, 20, 20.1), write(4, 30, 40), write(5, 50, 50.1)])


@pytest.mark.parametrize(
    ("reading_s", "right"),
    [(9, []), (19.9, [2]), (20, [2, 3]), (21, [2, 3]), (21.2, [3]), (35, [3, 4]), (None, [5])],
)
def test_state_has_each_write_of_a_second_ago_and_no_later_one(truth, reading_s, right):
    assert right_revisions(truth, at(reading_s)) == right


@pytest.mark.parametrize(
    "state",
    [
        State(3, {b"k": b"2"}),
        State(2, {b"k": b"3"}),
        State(None, {}),
        State(3, count=2),
        State(3, ttls={b"k": 60}),
        State(3, ttls={b"k": None}),
    ],
)
def test_each_part_of_a_state_is_compared(truth, state):
    assert truth.error_in(at(25), State(3, {b"k": b"3"}, 1, {b"k": 900})) is None
    assert truth.error_in(at(25), state)


def test_only_the_newest_state_may_have_a_write_during_the_query(truth):
    assert right_revisions(truth, Query(OWN, None, 49, took_s=2)) == [4, 5]
    assert right_revisions(truth, Query(OWN, 49, 49, took_s=2)) == [4]


def test_restored_state_may_have_the_revision_of_its_source(truth):
    truth.writes.append(write(8, 60, 62, b"2"))

    assert right_revisions(truth, at(70)) == [2, 8]


def test_state_of_a_rival_is_right_only_if_it_was_chosen(truth):
    truth.rivals.append([write(3, 22, 22.1, b"staging")])
    state = State(3, {b"k": b"staging"})

    assert truth.error_in(at(25), state)
    assert truth.error_in(at(25, history="a"), state) is None
    assert truth.error_in_candidate(3, state) is None


def test_candidate_gives_exactly_its_revision(truth):
    assert truth.error_in_candidate(3, State(4))
    assert truth.error_in_candidate(3, State(None, {b"k": b"4"}))


def test_contested_source_has_no_newest_state(truth):
    truth.contested = frozenset({DIRECTORY})

    assert (right_revisions(truth, at(None)), truth.gap_of(at(None))) == ([], RIVALS)
    assert (right_revisions(truth, at(None, OWN)), truth.gap_of(at(None, OWN))) == ([5], None)


def test_repeated_reading_means_either_moment(truth):
    truth.clock = Clock([(-inf, 0), (45, -30), (48, 0)])

    assert (right_revisions(truth, at(17)), truth.gap_of(at(17))) == ([2, 4], AMBIGUOUS)
    assert (right_revisions(truth, at(25)), truth.gap_of(at(25))) == ([3], None)


def test_lasting_step_shifts_the_later_readings(truth):
    truth.clock = Clock([(-inf, 0), (15, 3600)])

    assert (right_revisions(truth, at(3625)), truth.gap_of(at(3625))) == ([3], None)
    assert truth.gap_of(at(2000)) == AMBIGUOUS


def test_gap_of_the_backups_excuses_the_live_record_only_after_a_compaction(truth):
    truth.gaps.append(Gap("off", 20, 30, BACKUPS))
    assert [truth.gap_of(each) for each in (at(25), at(31), at(25, LIVE))] == ["off", None, None]

    truth.compacted_s = 50
    assert truth.gap_of(at(25, LIVE)) == "off"


def test_listed_time_is_excused_only_by_damage_or_rivals(truth):
    truth.gaps += [Gap("off", 20, 30), Gap(DAMAGE, 28, 40), Gap(RIVALS, 45, 50)]

    found = [truth.gap_of(at(each, is_listed=True)) for each in (25, 29, 46)]

    assert found == [None, DAMAGE, RIVALS]
    assert truth.gap_of(at(46, is_listed=True, history="a")) is None


@pytest.mark.parametrize(("refused", "is_too_often"), [(1, False), (2, True)])
def test_refusals_are_limited_to_one_percent_of_the_queries_outside_gaps(refused, is_too_often):
    first = summary.line_of({summary.QUERIES: 900, summary.IN_GAPS: 850})
    second = summary.line_of({summary.QUERIES: 50, summary.REFUSED: refused})

    assert summary.refuses_too_often(summary.tally_in(f"{first}\nls\n{second}")) == is_too_often

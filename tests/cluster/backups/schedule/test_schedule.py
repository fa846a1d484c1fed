"""When a backup is due, and when it is overdue."""

import pytest

from conclave.cluster.backups.catalogue import age_ms
from conclave.cluster.backups.schedule.schedule import Timetable

HOUR = 3_600.0


@pytest.mark.parametrize(("age_s", "due_s"), [(None, 0), (600, 3_000), (9 * HOUR, 0)])
def test_new_supervisor_continues_the_schedule(age_s, due_s):
    assert Timetable(0, age_s).due_s(HOUR) == due_s


def test_backup_from_the_future_has_no_age():
    assert age_ms("2999-01-01T00:00:00.000Z") is None


@pytest.mark.parametrize(("ended_s", "due_s"), [(100, HOUR), (2 * HOUR, 2.25 * HOUR)])
def test_interval_counts_from_the_start_and_leaves_a_pause(ended_s, due_s):
    times = Timetable(0, None)

    times.note(0, ended_s, is_confirmed=True)

    assert times.due_s(HOUR) == due_s


def test_failures_are_retried_ever_more_slowly():
    times, pauses = Timetable(0, None), []

    for _ in range(5):
        times.note(0, 0, is_confirmed=False)
        pauses.append(times.due_s(HOUR))

    assert (pauses, times.due_s(2)) == ([5, 15, 60, 300, 300], 2)


@pytest.mark.parametrize(
    ("age_s", "has_failed", "now_s", "is_overdue"),
    [
        (0, True, 2 * HOUR, False),
        (0, False, 2 * HOUR + 1, True),
        (None, True, 2 * HOUR + 1, True),
        (9 * HOUR, False, 30, False),
        (9 * HOUR, True, 30, True),
        (9 * HOUR, False, 61, True),
    ],
)
def test_backup_is_overdue_after_two_intervals(age_s, has_failed, now_s, is_overdue):
    times = Timetable(0, age_s)
    if has_failed:
        times.note(0, 1, is_confirmed=False)

    assert times.is_overdue(now_s, HOUR) == is_overdue


def test_first_backup_is_overdue_from_its_failure_to_its_success():
    times = Timetable(0, None)
    assert not times.is_overdue(1, HOUR)

    times.note(0, 1, is_confirmed=False)
    assert times.is_overdue(1, HOUR)

    times.note(6, 7, is_confirmed=True)
    assert not times.is_overdue(7, HOUR)

"""The spellings of `--at`: each is one moment, or is refused."""

import time
from datetime import UTC, datetime, timedelta, timezone

import pytest

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.moment import parse_moment, pinned, with_zone

BERLIN = "CET-1CEST,M3.5.0,M10.5.0/3"
MOMENT = datetime(2027, 1, 8, 13, 5, 30, tzinfo=UTC)


@pytest.fixture(autouse=True)
def set_zone():
    with pytest.MonkeyPatch.context() as patch:

        def set_zone(name):
            patch.setenv("TZ", name)
            time.tzset()

        set_zone(BERLIN)
        yield set_zone
    time.tzset()


@pytest.mark.parametrize(
    "text",
    [
        *("2027-01-08 14:05:30", " 2027-01-08T14:05:30\n", "2027-01-08 14:05:30+01:00"),
        *("2027-01-08T13:05:30Z", "2027-01-08t13:05:30z", "2027-01-08 13:05:30 UTC"),
        *("2027-01-08T14:05:30+0100", "2027-01-08T14:05:30+01", "2027-01-08T09:35:30-03:30"),
        *("2027-01-08 14:05:30 CET", "2027-01-08 08:05:30 -0500 EST", "2027/01/08 14:05:30"),
        *("20270108T130530Z", "20270108T130530.000Z", "2027-01-08T14:05:30,000000000+01:00"),
        *("Fri Jan  8 14:05:30 CET 2027", "Fri Jan  8 01:05:30 PM UTC 2027"),
        *("Fri 08 Jan 2027 02:05:30 PM CET", "Fri, 08 Jan 2027 13:05:30 +0000"),
        *("Fri Jan  8 16:05:30 +03 2027", "Fri, 08 Jan 2027 13:05:30 GMT"),
    ],
)
def test_spelling_is_its_moment(text):
    assert parse_moment(text) == parse_moment(with_zone(text)) == MOMENT


@pytest.mark.parametrize(
    ("fraction", "us"), [(".5", 500_000), (",012", 12_000), (".9999999", 999_999)]
)
def test_fraction_of_a_second_is_never_rounded_up(fraction, us):
    assert parse_moment(f"2027-01-08 14:05:30{fraction}") == MOMENT.replace(microsecond=us)


@pytest.mark.parametrize(("text", "seconds"), [("10m", 600), ("1h30m", 5_400), ("1.5h", 5_400)])
def test_duration_is_seconds_ago(text, seconds):
    before = datetime.now(UTC)
    moment = parse_moment(pinned(text))

    assert parse_moment(text) == seconds
    assert before <= moment + timedelta(seconds=seconds) <= datetime.now(UTC)


@pytest.mark.parametrize(
    "text",
    [
        *("", "0", "10", "1348", "13.48", "13,48", "20270101", "1799413530", "-5m", "+5m", "5M"),
        *("1,5h", "1h30", "999999d", "now", "1:30", "25:00", "24:00", "14:60", "14:05:60"),
        *("14:05.5", "14:05,30", "14:05:30.", "14:0530", "14:05:30:10", "١٤:٠٥", "14:05 pm"),
        *("2027-01-08", "2027-01-08Z", "2027-01-08+01:00", "2027-01-08-14:05", "2027-01-08T14"),
        *("2027-01-08 13.48", "2027-01-08T13:48.5", "2027-01-08T24:00", "2027-02-30 14:05"),
        *("2027-W01-5T14:05", "2027-008T14:05", "01/08/2027 14:05", "0001-01-01 00:00"),
        *("14:05+01:00:30", "14:05+01.5", "14:05+15:00", "14:05 UTC+1", "14:05+01:00Z"),
        *("2027-01-08 14:05 CEST", "2027-01-08 14:05 IST", "14:05 ago", "20270108T1405.5Z"),
        *("Sat Jan  8 14:05:30 CET 2027", "Fri Jan  8 14:05:30 EST 2027"),
    ],
)
def test_invalid_time_is_refused(text):
    with pytest.raises(BadRequest, match="is not a valid time"):
        parse_moment(text)


@pytest.mark.parametrize(("text", "hour"), [("12:05 am", 0), ("12:05PM", 12), ("23:05:00.000", 23)])
def test_time_without_a_date_is_of_today(text, hour):
    today = datetime.now().astimezone().date()

    found = parse_moment(text).astimezone()

    assert (found.hour, found.minute) == (hour, 5)
    assert found.date() in (today, datetime.now().astimezone().date())


@pytest.mark.parametrize("hours", [-12, 14])
def test_today_is_that_of_the_given_zone(hours):
    now = datetime.now(timezone(timedelta(hours=hours)))

    found = parse_moment(f"{now:%H:%M:%S.%f%z}")

    assert found == now or datetime.now(now.tzinfo).date() != now.date()


@pytest.mark.parametrize(("day", "verb"), [("2026-10-25", "repeats"), ("2026-03-29", "skips")])
def test_time_at_a_change_of_summer_time_is_refused_with_both_spellings(day, verb):
    with pytest.raises(BadRequest, match=f"is ambiguous: the local clock {verb}") as refused:
        parse_moment(f"{day} 02:30")

    assert refused.value.hint == f"use {day}T02:30:00+02:00 or {day}T02:30:00+01:00"


@pytest.mark.parametrize(("name", "utc"), [("CEST", "00:30"), ("CET", "01:30")])
def test_name_of_the_local_zone_decides_a_repeated_time(name, utc):
    assert parse_moment(f"Sun Oct 25 02:30:00 {name} 2026") == parse_moment(f"2026-10-25T{utc}Z")


def test_time_of_a_kubernetes_log_is_accepted_only_where_local_time_is_utc(set_zone):
    text = "I0108 13:05:30.000000"
    with pytest.raises(BadRequest, match="the log has no zone") as refused:
        parse_moment(text)
    set_zone("UTC")

    found = parse_moment(text)

    assert found == MOMENT.replace(year=datetime.now(UTC).year)
    assert refused.value.hint.endswith(f"+01:00 or {found.isoformat()}")

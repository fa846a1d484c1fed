"""Parses a time in the past, as `--at` takes it.

A text is accepted only if it has one meaning. `datetime.fromisoformat` accepts more: it reads
`13.48` as 13:00, and its grammar changes with the version of Python.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, timezone
from typing import Final

from conclave.cluster.model.errors import BadRequest
from conclave.duration import DURATION, parse_duration

FORMS: Final = "use 10m for ten minutes ago, 14:05, '2027-01-31 14:05:30' or 2027-01-31T14:05:30Z"
WEEKDAYS: Final = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
PARTS: Final = {
    "year": r"(?P<year>\d{4})",
    "month": r"(?P<month>\d\d)",
    "day": r"(?P<day>\d\d)",
    "weekday": rf"(?P<weekday>{'|'.join(WEEKDAYS)})",
    "month_name": rf"(?P<month>{'|'.join(MONTHS)})",
    "short_day": r"(?P<day>\d\d?)",
    "clock": r"(?P<hour>\d\d):(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?"
    r"(?: ?(?P<half>[ap]m))?",
    "digits": r"(?P<hour>\d\d)(?P<minute>\d\d)(?:(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?",
    "zone": r"(?: ?(?P<offset>[+-](?:0\d|1[0-4])(?::?[0-5]\d)?))?(?: ?(?P<name>z|[a-z]{3,5}))?",
}
SPELLINGS: Final = (
    "(?:{year}-{month}-{day}[t ])?{clock}{zone}",  # RFC 3339, `date -Ins`, etcd's log
    "{year}{month}{day}t{digits}{zone}",  # the names of backups
    "{year}/{month}/{day} {clock}{zone}",  # Go's package log
    "{weekday} {month_name} {short_day} {clock}{zone} {year}",  # `date`
    "{weekday},? {short_day} {month_name} {year} {clock}{zone}",  # `date -R`, `kubectl describe`
    "(?P<klog>[iwef]){month}{day} {clock}{zone}",  # the logs of Kubernetes
)
Fields = Mapping[str, str]


def parse_moment(text: str) -> float | datetime:
    """Seconds ago, or a time in UTC. The default zone is the local one of this process, and the
    default date is today's. The caller refuses a time in the future.

    Raises:
        BadRequest: the text is neither, or has two meanings.
    """
    text = " ".join(text.split())
    with suppress(ValueError, OverflowError, OSError):
        if re.fullmatch(DURATION, text):
            return parse_duration(text) / 1e3
        for spelling in SPELLINGS:
            if found := re.fullmatch(spelling.format(**PARTS), text.lower(), re.ASCII):
                return _moment(text, {name: it for name, it in found.groupdict().items() if it})
    raise BadRequest(f"{text!r} is not a valid time", hint=FORMS)


def with_zone(text: str) -> str:
    """The same moment for a process in another time zone. Raises like `parse_moment`."""
    return moment.isoformat() if isinstance(moment := parse_moment(text), datetime) else text


def pinned(text: str) -> str:
    """As `with_zone`, and also for a later reader: a duration counts from now."""
    if not isinstance(moment := parse_moment(text), datetime):
        moment = datetime.now(UTC) - timedelta(seconds=moment)
    return moment.isoformat()


def _moment(text: str, fields: Fields) -> datetime:
    """Raises `ValueError` if no calendar has it, and `BadRequest` if it has two meanings."""
    zone = _zone(fields)
    clock = _wall_clock(fields, datetime.now(zone).date())
    if zone is not None:
        return clock.replace(tzinfo=zone).astimezone(UTC)
    times = {datetime.fromtimestamp(clock.replace(fold=n).timestamp(), UTC) for n in (0, 1)}
    shown = {each for each in times if each.astimezone().replace(tzinfo=None) == clock}
    why = f"the local clock {'repeats' if shown else 'skips'} that time, because its offset changes"
    if name := fields.get("name"):
        times = {each for each in shown if str(each.astimezone().tzname()).lower() == name}
        if not times:  # CST and IST have several meanings
            raise BadRequest(
                f"{text!r} is not a valid time: {name.upper()} is not the local zone at that time",
                hint="give the offset from UTC instead, as in 2027-01-31T14:05:30+01:00",
            )
    elif "klog" in fields and len(times) == 1:
        times.add(clock.replace(tzinfo=UTC))
        why = "the log has no zone, and most containers use UTC"
    if len(times) == 1:
        return times.pop()
    zones = (timezone(clock.replace(tzinfo=UTC) - each) for each in sorted(times))
    spellings = " or ".join(clock.replace(tzinfo=each).isoformat() for each in zones)
    raise BadRequest(f"{text!r} is ambiguous: {why}", hint=f"use {spellings}")


def _zone(fields: Fields) -> timezone | None:
    """None = the local one. Go writes a name after the offset, which then decides."""
    is_utc = fields.get("name") in ("z", "utc", "gmt")
    if "offset" not in fields:
        return UTC if is_utc else None
    digits = fields["offset"][1:].replace(":", "")
    offset = timedelta(hours=int(digits[:2]), minutes=int(digits[2:] or 0))
    if offset and is_utc:
        raise ValueError("two zones")
    return timezone(-offset if fields["offset"][0] == "-" else offset)


def _wall_clock(fields: Fields, today: date) -> datetime:
    """The date and time without a zone."""
    month, hour = fields.get("month", str(today.month)), int(fields["hour"])
    day = date(
        int(fields.get("year", today.year)),
        MONTHS.index(month) + 1 if month in MONTHS else int(month),
        int(fields.get("day", today.day)),
    )
    if "half" in fields and 1 <= hour <= 12:
        hour = hour % 12 + (12 if fields["half"] == "pm" else 0)
    elif "half" in fields:
        raise ValueError("the hour contradicts AM or PM")
    if fields.get("weekday") not in (None, WEEKDAYS[day.weekday()]):
        raise ValueError("the weekday contradicts the date")
    second, microsecond = fields.get("second", 0), fields.get("fraction", "").ljust(6, "0")[:6]
    clock = time(hour, int(fields["minute"]), int(second), int(microsecond))
    return datetime.combine(day, clock)

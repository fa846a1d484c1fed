"""Parses a time in the past, as `--at` takes it."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, date, datetime, time
from typing import Final

from conclave.cluster.model.errors import BadRequest
from conclave.duration import BARE, DURATION, parse_duration

FORMS: Final = "use 10m for ten minutes ago, 14:05, '2027-01-31 14:05:30' or 2027-01-31T14:05:30Z"


def parse_moment(text: str) -> float | datetime:
    """Seconds ago, or a time with its zone. The default zone is the local one of this process.

    Raises:
        BadRequest: the text is neither.
    """
    text = text.strip()
    with suppress(ValueError, OverflowError, OSError):
        if re.fullmatch(DURATION, text):
            return parse_duration(text) / 1e3
        if re.match(r"\d\d:", text):
            return _in_utc(datetime.combine(date.today(), time.fromisoformat(text)))  # noqa: DTZ011
        if not re.fullmatch(BARE, text):
            return _in_utc(datetime.fromisoformat(text))
    raise BadRequest(f"{text!r} is not a valid time", hint=FORMS)


def with_zone(text: str) -> str:
    """The same moment for a process in another time zone. Raises like `parse_moment`."""
    return moment.isoformat() if isinstance(moment := parse_moment(text), datetime) else text


def _in_utc(moment: datetime) -> datetime:
    """A local time may have two meanings when summer time begins or ends. Take the earlier one."""
    return min(moment.replace(fold=fold).astimezone(UTC) for fold in (0, 1))
